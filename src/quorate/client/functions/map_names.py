"""Names the journal and the parts (jobs) of a `map`, so that an unfinished map finds them again, even after an upgrade.

A name is a digest of the user's code and data, without Quorate's own code.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.runtime_choice import in_oldest_edition
from quorate.client.functions.options import FunctionOptions
from quorate.crypto.digests import blob_digest
from quorate.execute.starter_packing import GUEST_PACKAGE, STARTER
from quorate.model.demands import SCRIPT_WORDS, UNSENT_STATE
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings
from quorate.model.runs.workspace import RunFile, RunInput, Workspace
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.scripts.languages.python.starter import starter_settings

_NAMED_SETTINGS = ("folder", "home", "empty", "environment", "script", "folders", "main", "needs", "parts", "patterns")
"""The settings of the starter that count in a name. The others describe Quorate's own code."""


def find_journal(folder: Path, sources: bytes, calls: Sequence[bytes], options: FunctionOptions) -> Path:
    """Return the path of the map's journal, which need not exist. `sources` is the input of a job without calls."""
    given = decode(sources, RunInput)
    name = _digest(_without_own_code(given.workspace), calls, _chosen_options(options))
    return folder / f"{name}.journal"


def name_detached_map(draft: Draft, calls: Sequence[bytes], options: FunctionOptions) -> str:
    """Return a digest of all that decides the map's values. `draft` has its runtime, and no calls.

    The budget does not count, so that a higher one continues the map. Neither do the times of small files.
    """
    workspace = _without_own_code(decode(in_oldest_edition(draft).input, RunInput).workspace)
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


def _chosen_options(options: FunctionOptions) -> dict[str, str]:
    """Return the options that differ from their defaults, so that new options in later releases change no name."""
    defaults = msgspec.structs.asdict(FunctionOptions())
    # These words only lift a stop, so a map that has stopped goes on under its name, and does not pay again.
    allowed = [word for word in options.allow if word not in (UNSENT_STATE, *SCRIPT_WORDS)]
    given = sorted((msgspec.structs.asdict(options) | {"allow": allowed}).items())
    return {name: ascii(value) for name, value in given if value != defaults[name]}


def _without_own_code(workspace: Workspace) -> Workspace:
    """Remove Quorate's own code, but keep its settings, because seed, time zone and directories affect results.

    The tree goes too, because stored names lack it.
    """
    files = []
    for file in workspace.files:
        if file.path == STARTER:
            settings = starter_settings(file.content)
            kept = [(name, settings[name]) for name in _NAMED_SETTINGS]
            files.append(RunFile(STARTER, ascii(kept).encode()))
        elif file.path == SETTINGS_FILE:  # the seed may be random; a user's seed counts as an option
            unseeded = msgspec.structs.replace(decode(file.content, RunSettings), seed=bytes(32))
            files.append(RunFile(SETTINGS_FILE, encode(unseeded)))
        elif not file.path.startswith(GUEST_PACKAGE):
            files.append(file)
    return msgspec.structs.replace(workspace, files=tuple(files), tree=None)


def _digest(*values: object) -> str:
    return blob_digest(msgspec.msgpack.encode(values)).hex()
