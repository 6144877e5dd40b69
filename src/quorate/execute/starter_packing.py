"""Packs the modules of `quorate.guest.starter` and their settings into one file, which a job runs to start a script."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorate.guest import starter
from quorate.model.runs.workspace import PACKAGES, RunFile

STARTER = PACKAGES + "start.py"
GUEST_PACKAGE = PACKAGES + "quorate/"
"""The directory of the package `quorate` inside a job."""
_NAME = "_starter"
_IN_EACH_RUN = ("working_folder", "lookups")  # always needed, so never compressed
_IN_BOTH = (
    *("downloads", "for_socket", "for_urllib_request", "for_requests_adapters", "for_httpx"),
    *("unseeded_random", "figures", "file_times", "processor_count", "project", "system_files", "variables"),
    *("matplotlib_backend", "for_PIL_ImageShow", "for_locale", "for_matplotlib", "for_plotly_io"),
    *("for_numpy_random", "for_random", "secret_libraries"),
)
_NATIVE = (
    *("native", "native_zone", "data_links", "static_findings", "journal", "programs", "root_names"),
    *("interpreter", "older_pythons", "handover", "compilers", "package_build", "python2", "tool_state"),
    *("ipython_notebook", "ipython_shell", "ipython_outputs", "ipython_commands", "ipython_inline"),
    *("chunk", "chunk_template", "chunk_tree", "saved_files", "call_clock", "orphans"),
    *("for_multiprocessing_context", "for_loky_backend_utils", "for_joblib_externals_loky_backend_utils"),
    *("for_cv2", "for_multiprocessing_connection", "for_numba_core_fastmathpass", "for_webbrowser"),
    *("for_multiprocessing_process", "listed_patterns", "missed_packages", "r_startup", "step_failures"),
    *("commands", "denied_network", "r_notebook", "environment_links", "environment_tools"),
    *("for_jupyter__core", "for_jupyter__client_manager", "jupyter_kernel", "jupyter_messages"),
    *("matplotlib_files", "for_matplotlib_font__manager", "for_matplotlib_style", "package_lookups", "latex"),
    *("for_matplotlib_backends_backend__pdf", "durations", "for_cProfile", "for_optuna"),
    "for_sklearn_model__selection",
)
"""The modules for native scripts only; `_IN_BOTH` are also for WebAssembly. Unlisted ones emulate what that lacks."""


class StarterSources(NamedTuple):
    """The starter's source code. `core` is the text of its `__init__.py`, and `modules` holds the other modules by
    name. `adapted` lists the Python and library modules that have an adapter (a module named `for_...`)."""

    core: str
    modules: dict[str, str]
    adapted: list[str]


@cache
def plain_sources(is_native: bool) -> StarterSources:
    paths = sorted(Path(starter.__file__).parent.glob("*.py"), key=str)  # paths of Windows compare without case
    texts = {path.stem: path.read_text("utf-8") for path in paths}
    core = texts.pop("__init__")
    shared = (*_IN_EACH_RUN, *_IN_BOTH)
    modules = {name: text for name, text in texts.items() if name in shared or (name in _NATIVE) == is_native}
    adapted = [_adapted_module(name) for name in modules if name.startswith("for_")]
    return StarterSources(core, modules, adapted)


def _adapted_module(adapter: str) -> str:
    return adapter.removeprefix("for_").replace("_", ".").replace("..", "_")


@cache
def packed_sources(is_native: bool) -> StarterSources:
    """Return the sources to embed in a job, with the rarely needed modules compressed under the key ""."""
    core, modules, adapted = plain_sources(is_native)
    rare = (text for pair in modules.items() if pair[0] not in _IN_EACH_RUN for text in pair)
    packed = base64.b64encode(zlib.compress("\0".join(rare).encode())).decode()
    return StarterSources(core, {**{name: modules[name] for name in _IN_EACH_RUN}, "": packed}, adapted)


def join_starter(core: str, settings: Mapping[str, object]) -> RunFile:
    """Return the file that runs `core`, and then calls its function `start` with the settings."""
    return join_loader(f"compile({core!a}, {starter.OWN_FILE!a}, 'exec')", settings)


def join_loader(code: str, settings: Mapping[str, object]) -> RunFile:
    """Build the same file as `join_starter` from `code`, an expression that evaluates to the core module's code."""
    # The script will run in this namespace, so nothing may be left in it.
    module = f"__import__('sys').modules.setdefault({_NAME!a}, type(__import__('sys'))({_NAME!a}))"
    lines = (
        f"exec({code}, vars({module}))",
        f"{module}.__path__ = []",
        f"{module}.start({settings!a})",
    )
    return RunFile(STARTER, "\n".join(lines).encode())
