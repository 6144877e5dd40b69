"""Saves and restores the state of a WASI session: its files, descriptors, streams, clocks and meter."""

from __future__ import annotations

from typing import Any

from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode
from quorate.execute.wasm.wasi.meter import NAME_FUEL
from quorate.execute.wasm.wasi.session import WasiSession


class SessionSnapshot:
    """A session's saved state. Restoring it costs `fuel`, and reuses the objects, so it works during a WASI call."""

    def __init__(self, session: WasiSession) -> None:
        opened = list(session.descriptors)
        inodes = _find_changeable([session.tree.root, *(file.inode for file in opened)])
        parts = (session, session.meter, session.streams, session.tree, session.descriptors, *opened, *inodes)
        self._fields = [(part, _copy_fields(vars(part))) for part in parts]
        self.fuel = sum(NAME_FUEL + inode.held_bytes for inode in inodes) + len(session.streams.output)

    def restore(self) -> None:
        for part, fields in self._fields:
            if part.__dict__ != fields:
                part.__dict__ = _copy_fields(fields)


def _find_changeable(pending: list[Inode]) -> set[Inode]:
    found: set[Inode] = set()
    while pending:
        inode = pending.pop()
        if inode in found or (inode.fixed and isinstance(inode, FileInode)):
            continue
        found.add(inode)
        if isinstance(inode, FolderInode):
            pending += inode.entries.values()
    return found


def _copy_fields(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value.copy() if type(value) in (dict, list, bytearray) else value for name, value in fields.items()}
