"""Builds the starter, Quorate's startup code that sets up Python inside a job and then runs the script.

Only WebAssembly jobs and jobs of the first native edition carry the starter among their files.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from quorate.execute.runtimes.known_starters import KnownStarter, prefer_stored
from quorate.execute.starter_packing import join_starter, packed_sources
from quorate.model.runs.workspace import PACKAGES, RunFile

BARE_SEED = "seed"
"""Among the parts of a WebAssembly job: a seed for which no module starts. The job's random bytes follow from its whole
input, so the seed only has to be in it. It goes into `needs`, which nothing reads there, because the readers of bundles
accept no further setting."""
_PATTERN = rb"""(?<=["'])[\w./=-]*\*[\w./=*?-]*(?=\\?["'])"""  # a string literal with a wildcard
_BRINGS_NUMPY = rb"numpy|pandas|scipy|sklearn|matplotlib|pylab|seaborn|statsmodels|patsy|networkx|joblib|pickle"
_MENTIONS = {"numpy": _BRINGS_NUMPY, "pandas": _BRINGS_NUMPY, "sys": rb"maxsize\b(?! ?=[^=])"}
"""Patterns for code that may use a module. Other libraries also return numpy and pandas objects. In `sys`, the starter
patches only `maxsize`."""


class Start(NamedTuple):
    """How a script starts.

    `script` becomes `argv[0]`, and `folders` are searched for imports. If `main` is empty, the script runs. Otherwise
    the `main` function of the module `main[0]` is called with the other items. `needs` lists modules that no source
    imports.
    """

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
    """Build the starter file of a job, with its settings.

    `place` holds the settings of the working directory. `parts` maps each starter module, in order, to the literal that
    its `begin` function receives. `files` are the job's files. The `adapted` modules are those that the starter
    patches.
    """
    core, sources, adapted = packed_sources(is_native)
    texts = [file.content for file in files if file.path == start.script or _is_source(file.path)]
    texts.append(" ".join(start.needs).encode())
    started = {name: value for name, value in parts.items() if name != BARE_SEED}
    seeds = [f"{BARE_SEED} {parts[BARE_SEED]}"] if BARE_SEED in parts else []
    settings = {
        **place,
        "script": start.script,
        "folders": start.folders,
        "main": start.main,
        "needs": (*start.needs, *seeds),
        "parts": {**started, "lookups": None},
        "adapted": adapted,
        "mentioned": [name for name in adapted if _is_mentioned(name, texts)],
        "sources": sources if is_native else prefer_stored(sources),
        "patterns": file_patterns(texts) if is_native else [],
    }
    return join_starter(core, settings)


def describe_current_starter() -> KnownStarter:
    """Return the starter of WebAssembly jobs, in the form in which `scripts/known_starter.py` stores it."""
    core, sources, adapted = packed_sources(False)
    head = join_starter(core, {}).content.decode().removesuffix("{})")
    return KnownStarter(head, ascii(prefer_stored(sources)), adapted)


def starter_settings(starter: bytes, bytes_max: int | None = None) -> Any:
    """Parse the settings that `starter_file` wrote into the last line of `starter`, without running any code.

    Raises the errors of `ast.literal_eval` if `starter` is no starter, or its settings are longer than `bytes_max`.
    """
    return ast.literal_eval(starter.rpartition(b"\n")[2].partition(b".start")[2][:bytes_max].decode())


def file_patterns(texts: Iterable[bytes]) -> list[str]:
    """Return the string literals with wildcards in these sources."""
    return sorted({found.decode() for text in texts for found in re.findall(_PATTERN, text)})


def _is_source(path: str) -> bool:
    return path.lower().endswith((".py", ".ipynb", ".value")) and not path.startswith(PACKAGES + "quorate/")


def _is_mentioned(module: str, texts: list[bytes]) -> bool:
    return any(re.search(mention_of(module), text) for text in texts)


def mention_of(module: str) -> bytes:
    """Return a regular expression that matches the sources that may use the module."""
    top = module.partition(".")[0]
    return _MENTIONS.get(top, top.encode())
