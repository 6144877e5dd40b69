"""The files that are stored with an audit log, each named by its SHA-256.

A private file never leaves the agent unless its owner discloses it. A private value is salted, so that no one can guess
it from its name in the log. Salt and value are one file, so deleting that file deletes both.
"""

from __future__ import annotations

import re

from quorate.errors import BrokenLog, InvalidField
from quorate.ports import Folder
from quorate.products.clauses.rules.log_entries import FileName, file_name

SALT_BYTES = 32
_PUBLIC, _PRIVATE = "public", "private"


def salted(salt: bytes, value: bytes) -> bytes:
    """Return the file content for a private value: the salt followed by the value."""
    if len(salt) != SALT_BYTES:
        raise InvalidField(
            f"the salt (the random bytes that are hashed with a private file) has the wrong length of {len(salt)} "
            "bytes",
            field="salt",
            limit=f"{SALT_BYTES} bytes",
        )
    return salt + value


def unsalted(content: bytes) -> bytes:
    return content[SALT_BYTES:]


class LogFiles:
    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self.fresh: set[FileName] = set()
        """The files that were stored since the last retention sweep cleared this set."""

    def put(self, content: bytes, *, private: bool = False) -> FileName:
        """Store a file durably. Call this before saving the entry that refers to it."""
        name = file_name(content)
        self.fresh.add(name)
        path = _path(_PRIVATE if private else _PUBLIC, name)
        if self._folder.read(path) != content:
            self._folder.write({path: content})
        return name

    def get(self, name: str) -> bytes | None:
        """Return a public or private file, or None. Raise BrokenLog if its content was changed."""
        content = self.public(name)
        return self._read_verified(_PRIVATE, name) if content is None else content

    def public(self, name: str) -> bytes | None:
        """Like `get`, but for outsiders: a private file appears not to exist."""
        return self._read_verified(_PUBLIC, name)

    def has(self, name: str) -> bool:
        return any(self._folder.read(_path(part, name)) is not None for part in (_PUBLIC, _PRIVATE))

    def is_private(self, name: str) -> bool:
        return self._folder.read(_path(_PRIVATE, name)) is not None

    def delete(self, name: str) -> None:
        """Remove a file permanently. Call this only after the entry that records the deletion is durable."""
        for part in (_PUBLIC, _PRIVATE):
            self._folder.remove(_path(part, name))
            self._folder.sync(part)

    def names(self) -> set[FileName]:
        return {*self._folder.names(_PUBLIC), *self._folder.names(_PRIVATE)}

    def _read_verified(self, part: str, name: str) -> bytes | None:
        content = self._folder.read(_path(part, name))
        if content is not None and file_name(content) != name:
            raise BrokenLog(
                "a file that the audit log refers to was changed, and no longer matches its SHA-256",
                field=f"file {name}",
                fix="restore the file from a backup",
            )
        return content


def _path(part: str, name: str) -> str:
    if not re.fullmatch("[0-9a-f]{64}", name):
        raise InvalidField(
            "the audit log's files are named by their hashes, but this file name is not a SHA-256 digest",
            field="file",
            limit="64 hex digits in lower case",
        )
    return f"{part}/{name}"
