"""Puts `matplotlib_backend` in the place of each backend that needs a screen. A script that chooses Agg shows
nothing anywhere."""

import logging
import os
from importlib import import_module
from typing import Any

from . import IS_NATIVE

WINDOWS = f"module://{__package__}.matplotlib_backend"


def adapt(matplotlib: Any) -> None:
    registry = matplotlib.backends.backend_registry
    load = registry.load_backend_module
    on_screen = registry.list_builtin(matplotlib.backends.BackendFilter.INTERACTIVE)
    on_screen += ["inline", "module://matplotlib_inline.backend_inline", "module://backend_interagg"]
    registry.load_backend_module = lambda name: load(WINDOWS if name.lower() in on_screen else name)
    if not os.environ.get("MPLBACKEND"):
        for settings in (matplotlib.rcParams, matplotlib.rcParamsDefault, matplotlib.rcParamsOrig):
            settings["backend"] = WINDOWS
    if IS_NATIVE:
        _list_fonts()


def _list_fonts() -> None:
    """A job has no cache of this list. It needs only the headers of the AFM files, and their rest would take 0.2 s."""
    afm = vars(import_module("matplotlib._afm"))
    parsers: dict[str, Any] = {name: afm[name] for name in ("_parse_char_metrics", "_parse_optional") if name in afm}
    log = logging.getLogger("matplotlib.font_manager")
    afm.update(dict.fromkeys(parsers, lambda file: ({}, {})))
    log.disabled = True  # only a slow provider would warn that it takes a moment
    import_module("matplotlib.font_manager")
    log.disabled = False
    afm.update(parsers)
