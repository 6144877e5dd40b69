"""The backend of matplotlib for inline figures, for IPython before 7.23.

Those releases take it from ipykernel, whose old dependencies have no wheels. The settings are those of that time.
"""
# mypy: disable-error-code="import-not-found,misc"

from typing import Any

import matplotlib
from IPython import get_ipython
from IPython.core import pylabtools
from IPython.display import display
from traitlets import Bool, Dict, Set, Unicode, observe
from traitlets.config import SingletonConfigurable

_SETTINGS = {
    "figure.figsize": (6.0, 4.0),
    "figure.facecolor": (1, 1, 1, 0),
    "figure.edgecolor": (1, 1, 1, 0),
    "figure.dpi": 72,
    "figure.subplot.bottom": 0.125,
    "font.size": 10,
}


class InlineBackend(SingletonConfigurable):
    """`%config InlineBackend.NAME` sets these."""

    rc = Dict(_SETTINGS).tag(config=True)
    figure_formats = Set({"png"}).tag(config=True)
    figure_format = Unicode().tag(config=True)
    print_figure_kwargs = Dict({"bbox_inches": "tight"}).tag(config=True)
    close_figures = Bool(True).tag(config=True)
    shell = None

    def select_formats(self, change: Any) -> None:
        if change["name"] == "figure_format":
            self.figure_formats = {change["new"]}
        elif self.shell:
            pylabtools.select_figure_formats(self.shell, self.figure_formats, **self.print_figure_kwargs)

    _on_change = observe("figure_format", "figure_formats", "print_figure_kwargs")(select_formats)


def fill(module: Any) -> None:
    """Make `module` the backend, or the module with its settings."""
    module.InlineBackend = InlineBackend
    if module.__name__.endswith(".config"):
        return
    from matplotlib.backends import backend_agg

    vars(module).update(
        FigureCanvas=backend_agg.FigureCanvasAgg,
        new_figure_manager=backend_agg.new_figure_manager,
        new_figure_manager_given_figure=backend_agg.new_figure_manager_given_figure,
        draw_if_interactive=lambda: None,
        show=show,
        flush_figures=show,
    )
    name = f"module://{module.__name__}"
    if dict.get(matplotlib.rcParams, "backend") == name:  # figures are inline without `%matplotlib inline` too
        matplotlib.interactive(True)
        pylabtools.configure_inline_support(get_ipython(), name)


def show(close: "bool | None" = None, block: "bool | None" = None) -> None:
    from matplotlib._pylab_helpers import Gcf

    try:
        for manager in Gcf.get_all_fig_managers():
            display(manager.canvas.figure)
    finally:
        if InlineBackend.instance().close_figures if close is None else close:
            Gcf.destroy_all()
