"""Names the journal and the parts (jobs) of a `map`, so that an unfinished map finds them again, even after an upgrade.

A name is a digest of the user's code and data, without Quorate's own code. In release 0.3.0 ("released" below) it also
covered the starter (the job's startup script), the package `quorate` inside jobs, and all options.
`release_0_3_0.json.xz` stores these, so that the old names can still be computed. That file must never change.
"""

from __future__ import annotations

import base64
import lzma
import zlib
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

import msgspec

from quorate.client.draft import Draft
from quorate.client.functions.options import FunctionOptions
from quorate.crypto.digests import blob_digest
from quorate.execute.starter_packing import GUEST_PACKAGE, STARTER, join_starter
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings
from quorate.model.runs.workspace import RunFile, RunInput, Workspace
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.scripts.languages.python.starter import starter_settings

JOURNAL_SUFFIX = ".journal"
"""The journals of release 0.3.0 have no suffix."""
_SETTINGS_OF_THE_RELEASE = ("adapted", "mentioned", "sources")
_RELEASED_SETTINGS = (
    *("folder", "home", "empty", "environment", "script", "folders", "main", "needs", "parts"),
    *_SETTINGS_OF_THE_RELEASE,
    "patterns",
)


class _ReleasedStarter(msgspec.Struct):
    core: str
    modules: dict[str, str]
    adapted: list[str]


class _Release(msgspec.Struct):
    """Data of release 0.3.0: `guest` has the job's `quorate` package, and `options` the `FunctionOptions` fields."""

    webassembly: _ReleasedStarter
    native: _ReleasedStarter
    guest: dict[str, str]
    options: list[str]


def find_journal(folder: Path, sources: bytes, calls: Sequence[bytes], options: FunctionOptions) -> Path:
    """Return the path of the map's journal, which need not exist. `sources` is the input of a job without calls."""
    given = decode(sources, RunInput)
    name = _digest(_without_own_code(given.workspace), calls, _chosen_options(options))
    path = folder / (name + JOURNAL_SUFFIX)
    if path.exists() or not (released := {other.name for other in folder.glob("*") if not other.suffix}):
        return path
    names = _released_journal_names(given, calls, options)
    return next((folder / name for name in names if name in released), path)


def name_detached_map(draft: Draft, calls: Sequence[bytes], options: FunctionOptions) -> str:
    """Return a digest of all that decides the map's values. `draft` has its runtime, and no calls.

    The budget does not count, so that a higher one continues the map. Neither do the times of small files.
    """
    workspace = _without_own_code(decode(draft.input, RunInput).workspace)
    files = [_without_times(file) if file.path == SETTINGS_FILE else file for file in workspace.files]
    large = [(file.path, file.size_bytes, file.modified_ns) for file in draft.local_files]
    packages = sorted((draft.origin.packages or {}).items()) if draft.origin else []
    chosen = _chosen_options(msgspec.structs.replace(options, budget=None, out=None, receipts=None, home=None))
    return _digest(msgspec.structs.replace(workspace, files=tuple(files)), large, packages, calls, chosen)


def _without_times(settings: RunFile) -> RunFile:
    timeless = msgspec.structs.replace(decode(settings.content, RunSettings), file_times=())
    return RunFile(settings.path, encode(timeless))


def name_part(program: Digest, workspace: Workspace, places: Sequence[int], chunks_min: int) -> str:
    return _digest(program, _without_own_code(workspace), list(places), chunks_min)


def released_part_names(program: Digest, workspace: Workspace, places: Sequence[int], chunks_min: int) -> Iterator[str]:
    """Yield the names that release 0.3.0 may have given to the same part."""
    for released in released_workspaces(workspace):
        yield _digest(blob_digest(msgspec.msgpack.encode((program, released))), list(places), chunks_min)


def released_workspaces(workspace: Workspace) -> Iterator[Workspace]:
    """Yield the workspace with the starter and the package `quorate` of release 0.3.0, once for each compressed form of
    that starter. A workspace whose runtime is not chosen yet has neither, and is yielded unchanged."""
    files = {file.path: file.content for file in workspace.files if not file.path.startswith(GUEST_PACKAGE)}
    if STARTER not in files:
        yield workspace
        return
    release, settings = _read_release(), starter_settings(files[STARTER])
    files |= {GUEST_PACKAGE + name: text.encode() for name, text in release.guest.items()}
    starter = release.native if "static_findings" in settings["parts"] else release.webassembly
    mentioned = [name for name in starter.adapted if name in settings["mentioned"]]
    for packed in _compressed_forms(starter.modules[""]):
        settings |= {"adapted": starter.adapted, "mentioned": mentioned, "sources": starter.modules | {"": packed}}
        files[STARTER] = join_starter(starter.core, {name: settings[name] for name in _RELEASED_SETTINGS}).content
        yield msgspec.structs.replace(workspace, files=tuple(RunFile(*file) for file in sorted(files.items())))


def _released_journal_names(given: RunInput, calls: Sequence[bytes], options: FunctionOptions) -> Iterator[str]:
    fields = _read_release().options
    if _chosen_options(options).keys() - fields:
        return
    listed = ", ".join(f"{name}={getattr(options, name)!a}" for name in fields)
    for workspace in released_workspaces(given.workspace):
        yield _digest(encode(msgspec.structs.replace(given, workspace=workspace)), calls, f"FunctionOptions({listed})")


def _chosen_options(options: FunctionOptions) -> dict[str, str]:
    """Return the options that differ from their defaults, so that new options in later releases change no name."""
    defaults = msgspec.structs.asdict(FunctionOptions())
    given = sorted(msgspec.structs.asdict(options).items())
    return {name: ascii(value) for name, value in given if value != defaults[name]}


def _without_own_code(workspace: Workspace) -> Workspace:
    """Remove Quorate's own code, but keep its settings, because seed, time zone and directories affect results."""
    files = []
    for file in workspace.files:
        if file.path == STARTER:
            settings = starter_settings(file.content)
            kept = [(name, settings[name]) for name in _RELEASED_SETTINGS if name not in _SETTINGS_OF_THE_RELEASE]
            files.append(RunFile(STARTER, ascii(kept).encode()))
        elif file.path == SETTINGS_FILE:  # the seed may be random; a user's seed counts as an option
            unseeded = msgspec.structs.replace(decode(file.content, RunSettings), seed=bytes(32))
            files.append(RunFile(SETTINGS_FILE, encode(unseeded)))
        elif not file.path.startswith(GUEST_PACKAGE):
            files.append(file)
    return msgspec.structs.replace(workspace, files=tuple(files))


@cache
def _compressed_forms(packed: str) -> tuple[str, ...]:
    """Return `packed` as stored, and as the local zlib compresses it. Release 0.3.0 used the zlib of the user's
    machine, and variants such as zlib-ng write different bytes."""
    local = base64.b64encode(zlib.compress(zlib.decompress(base64.b64decode(packed)))).decode()
    return tuple(dict.fromkeys((packed, local)))


@cache
def _read_release() -> _Release:
    content = Path(__file__).with_name("release_0_3_0.json.xz").read_bytes()
    return msgspec.json.decode(lzma.decompress(content), type=_Release)


def _digest(*values: object) -> str:
    return blob_digest(msgspec.msgpack.encode(values)).hex()
