"""Which files of a home are in a backup: all but those that are listed here. So a new feature's files are kept."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.errors import InvalidField
from quorate.node.deployment.migration import COPY

_PROCESS = r"(node|validator|agents/[^/]+)"
DISPOSABLE = (
    # of running processes
    r"localnet\.json|supervisor\.json|warm|node/(door\.url|gateway\.port|containers|results)",
    rf"{_PROCESS}/error\.json",
    r".*(\.db|\.sqlite|\.jsonl|/start)\.lock|node/blobs/lock|client/(.+/)?issuer/lock|client/(.+/)?locks/[0-9a-f]{64}",
    # logs
    rf"supervisor\.log(\.1)?|{_PROCESS}/(log\.txt(\.1)?|wire\.log|cometbft\.(log|old))",
    # made again when they are needed; an agent writes its audit log again from its store, which has every entry
    r"artefacts|node/measured\.json|agents/[^/]+/(log|index\.db)",
    # unfinished; what a journal of SQLite has is in the copy of its database
    r"node/blobs/(partial|staging)|node/data/[^/]+/unfinished|.*\.new|.*/\.[^/]+\.[0-9a-f]{16}",
    r".*\.(db|sqlite)-(wal|shm|journal)|(.*/)?\.(backup|restore)-[^/]+|\.migrating|\.carried|node/restored",
    # earlier states of the same home
    rf"backups|{COPY}[0-9][^/]*",
)
KEPT_APART = (
    r"authority\.key|sequencer|validator/(store\.db|blobs)|(node|validator)/(consensus\.signed|cometbft)",
    # the same in a copy of the home that the user has renamed; an agent may have any name
    r"(?!agents/).+/(authority\.key|(sequencer|validator)/(store\.db|blobs)|consensus\.signed)",
)
"""Restoring an older copy of these would do harm, or they must not travel (docs/adr/networks.md). The user is told."""
KEPT = re.compile(rf"(?!({'|'.join((*DISPOSABLE, *KEPT_APART))})(/|\Z))(?!(.*/)?\.{{0,2}}(/|\Z))[^\0]+", re.DOTALL)
"""Matches the path of a kept file or folder. No part of such a path is empty, `.` or `..`."""


def kept_files(home: Path, inside: str = "", above: tuple[str, ...] = ()) -> Iterator[str]:
    """Their paths in the home. Links are followed, because a folder may be on another disk. Sockets are left out."""
    if (real := os.path.realpath(home / inside)) in above:
        return
    with contextlib.suppress(FileNotFoundError), os.scandir(home / inside) as found:  # a node removes folders
        for entry in found:
            if not KEPT.fullmatch(name := inside + entry.name):
                continue
            if not name.isprintable():
                raise InvalidField(
                    f"the file name {name!a} contains characters that a backup cannot store",
                    field="QUORATE_HOME",
                    fix="rename the file",
                )
            if entry.is_dir():
                yield from kept_files(home, f"{name}/", (*above, real))
            elif entry.is_file():
                yield name


def is_database(home: Path, name: str) -> bool:
    """It goes by names. A node that opened and closed its own store to look would lose SQLite's locks on it."""
    is_ours = name.endswith("/store.db") or (name.startswith("here/") and name.endswith(".sqlite"))
    return is_ours or (name.endswith((".db", ".sqlite")) and (home / f"{name}-wal").exists())


def kept_bytes(home: Path) -> int:
    size = 0
    for name in kept_files(home):
        for part in (name, f"{name}-wal") if is_database(home, name) else (name,):
            with contextlib.suppress(FileNotFoundError):
                size += (home / part).stat().st_size
    return size
