"""Puts `windows` in the place of each backend that needs a screen. A script that chooses Agg shows nothing anywhere."""

import os
from typing import Any

WINDOWS = f"module://{__package__}.windows"


def adapt(matplotlib: Any) -> None:
    registry = matplotlib.backends.backend_registry
    load = registry.load_backend_module
    on_screen = registry.list_builtin(matplotlib.backends.BackendFilter.INTERACTIVE)
    on_screen += ["inline", "module://matplotlib_inline.backend_inline", "module://backend_interagg"]
    registry.load_backend_module = lambda name: load(WINDOWS if name.lower() in on_screen else name)
    if not os.environ.get("MPLBACKEND"):
        for settings in (matplotlib.rcParams, matplotlib.rcParamsDefault, matplotlib.rcParamsOrig):
            settings["backend"] = WINDOWS
