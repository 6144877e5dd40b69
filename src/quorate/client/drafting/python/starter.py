"""Packs `quorate.guest.starter` and its settings into the one file that a runtime runs in the script's place."""

from __future__ import annotations

import base64
import re
import zlib
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorate.guest import starter
from quorate.model.workspace import PACKAGES, RunFile

STARTER = PACKAGES + "start.py"
_NAME = "_starter"
_IN_EACH_RUN = ("working_folder", "lookups")
_IN_BOTH = (
    *(
        "unseeded_random",
        "figures",
        "file_times",
        "notebook",
        "notebook_display",
        "processor_count",
        "project",
        "system_files",
    ),
    *(
        "variables",
        "matplotlib_backend",
        "for_PIL_ImageShow",
        "for_locale",
        "for_matplotlib",
        "for_numpy_random",
        "for_random",
    ),
    "for_plotly_io",
)
_NATIVE = (
    *("native", "native_zone", "data_links", "static_findings", "journal", "programs", "root_names"),
    *("chunk", "chunk_template", "saved_files"),
    *("for_cv2", "for_multiprocessing_connection", "for_webbrowser"),
)
"""All other modules imitate what WebAssembly lacks."""
_PATTERN = rb"""(?<=["'])[\w./=-]*\*[\w./=*?-]*(?=\\?["'])"""
_BRINGS_NUMPY = rb"numpy|pandas|scipy|sklearn|matplotlib|pylab|seaborn|statsmodels|patsy|networkx|joblib|pickle"
_MENTIONS = {"numpy": _BRINGS_NUMPY, "pandas": _BRINGS_NUMPY, "sys": rb"maxsize\b(?! ?=[^=])"}
"""A script gets the values of numpy and pandas from others too. Of `sys`, only one name is adapted."""


class Start(NamedTuple):
    """How a script starts. `script` is its first argument, and imports are looked for in `folders`. `main` names a
    module, whose `main` is called with the other words; without it, the script is run. `needs` has modules that no
    source names."""

    script: str
    folders: tuple[str, ...]
    main: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()


def starter_file(
    start: Start,
    place: Mapping[str, object],
    parts: Mapping[str, object],
    files: Iterable[RunFile],
    *,
    is_native: bool = False,
) -> RunFile:
    """`place` has the settings of the working folder, and `parts` a plain value for the `begin` of each part, in their
    order. `files` are those of the job."""
    core, sources, adapted = packed_sources(is_native)
    texts = [file.content for file in files if file.path == start.script or _is_source(file.path)]
    texts.append(" ".join(start.needs).encode())
    settings = {
        **place,
        "script": start.script,
        "folders": start.folders,
        "main": start.main,
        "needs": start.needs,
        "parts": {**parts, "lookups": None},
        "adapted": adapted,
        "mentioned": [name for name in adapted if _is_mentioned(name, texts)],
        "sources": sources,
        "patterns": sorted({found.decode() for text in texts if is_native for found in re.findall(_PATTERN, text)}),
    }
    # The script will run in this namespace, so nothing may be left in it.
    module = f"__import__('sys').modules.setdefault({_NAME!a}, type(__import__('sys'))({_NAME!a}))"
    lines = (
        f"exec(compile({core!a}, {starter.OWN_FILE!a}, 'exec'), vars({module}))",
        f"{module}.__path__ = []",
        f"{module}.start({settings!a})",
    )
    return RunFile(STARTER, "\n".join(lines).encode())


@cache
def packed_sources(is_native: bool) -> tuple[str, dict[str, str], list[str]]:
    """The text of the first module, the starter's `sources`, and the modules that have an adapter."""
    texts = {path.stem: path.read_text("utf-8") for path in sorted(Path(starter.__file__).parent.glob("*.py"))}
    core, plain = texts.pop("__init__"), {name: texts.pop(name) for name in _IN_EACH_RUN}
    texts = {name: text for name, text in texts.items() if name in _IN_BOTH or (name in _NATIVE) == is_native}
    packed = zlib.compress("\0".join(text for pair in texts.items() for text in pair).encode())
    adapted = [name.removeprefix("for_").replace("_", ".") for name in texts if name.startswith("for_")]
    return core, {**plain, "": base64.b64encode(packed).decode()}, adapted


def _is_source(path: str) -> bool:
    return path.lower().endswith((".py", ".ipynb", ".value")) and not path.startswith(PACKAGES + "quorate/")


def _is_mentioned(module: str, texts: list[bytes]) -> bool:
    return any(re.search(mention_of(module), text) for text in texts)


def mention_of(module: str) -> bytes:
    """A pattern for the sources that may use the module."""
    top = module.partition(".")[0]
    return _MENTIONS.get(top, top.encode())
