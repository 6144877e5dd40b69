"""Puts `matplotlib_backend` in the place of each backend that needs a screen, or IPython's inline backend in a
notebook. A script that chooses Agg shows nothing anywhere."""

import logging
import os
import sys
import warnings
from importlib import import_module
from typing import Any

from . import IS_NATIVE, figures

WINDOWS = f"module://{__package__}.matplotlib_backend"
_OF_EDITORS = (
    "inline",
    "module://matplotlib_inline.backend_inline",
    "module://ipykernel.pylab.backend_inline",
    "module://backend_interagg",
)


def adapt(matplotlib: Any) -> None:
    backend = f"module://{figures.inline_backend}" if figures.inline_backend else WINDOWS
    if "matplotlib.backends.registry" in sys.modules:  # since matplotlib 3.9
        _redirect_loading(matplotlib.backends, backend)
    else:
        _redirect_choosing(matplotlib, backend)
    if not os.environ.get("MPLBACKEND"):
        for settings in (matplotlib.rcParams, matplotlib.rcParamsDefault, matplotlib.rcParamsOrig):
            settings["backend"] = backend
    if IS_NATIVE:
        _list_fonts(matplotlib)


def _redirect_loading(backends: Any, backend: str) -> None:
    registry = backends.backend_registry
    load = registry.load_backend_module
    on_screen = [*registry.list_builtin(backends.BackendFilter.INTERACTIVE), *_OF_EDITORS]
    registry.load_backend_module = lambda name: load(backend if name.lower() in on_screen else name)


def _redirect_choosing(matplotlib: Any, backend: str) -> None:
    on_screen = [*(name.lower() for name in matplotlib.rcsetup.interactive_bk), *_OF_EDITORS]
    validators, use = matplotlib.rcParams.validate, matplotlib.use
    validate = validators["backend"]

    def redirect(name: Any) -> Any:
        return backend if str(name).lower() in on_screen else name

    def use_redirected(*names: Any, **options: Any) -> Any:
        return use(*map(redirect, names), **{key: redirect(value) for key, value in options.items()})

    validators["backend"] = lambda name: validate(redirect(name))
    matplotlib.use = use_redirected
    if os.environ.get("MPLBACKEND"):
        matplotlib.rcParams["backend"] = os.environ["MPLBACKEND"]


def _list_fonts(matplotlib: Any) -> None:
    """A job has no cache of this list. It needs only the headers of the AFM files, and their rest would take 0.2 s."""
    is_new = getattr(matplotlib, "__version_info__", ()) >= (3, 6)
    afm = vars(import_module("matplotlib._afm")) if is_new else {}
    parsers: dict[str, Any] = {name: afm[name] for name in ("_parse_char_metrics", "_parse_optional") if name in afm}
    log = logging.getLogger("matplotlib.font_manager")
    afm.update(dict.fromkeys(parsers, lambda file: ({}, {})))
    log.disabled = True  # only a slow provider would warn that it takes a moment
    if not is_new:
        warnings.filterwarnings("ignore", "Matplotlib is building the font cache")
    import_module("matplotlib.font_manager")
    log.disabled = False
    afm.update(parsers)
