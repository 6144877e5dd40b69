"""Notes which files an import uses through compiled code or other programs, which raise no audit events.

The supervisor reports the files that were opened. The shim's journal (`execute/determinism/c/journal.c`) has the
folders that were listed, and the paths that were looked for in vain."""

from __future__ import annotations

import os

from ....guest.paths import PROJECT
from .file_use import FileUse
from .wire import READ

_JOURNAL, _OPENED = "/tmp/.journal", "/call/opened"


class NativeReads:
    """Keeps the journal from its construction until `finish`."""

    def __init__(self) -> None:
        os.close(os.open(_JOURNAL, os.O_WRONLY | os.O_CREAT))

    def finish(self, use: FileUse) -> None:
        """Add the journal to `use`."""
        with open(_JOURNAL, "rb") as file:
            fields = file.read().split(b"\0")
        os.unlink(_JOURNAL)
        for kind, name in zip(fields[::2], fields[1::2]):
            path = os.path.normpath(os.fsdecode(name))
            if kind in (b"R", b"L"):
                use.opened.add(PROJECT if path + "/" == PROJECT else path)
            elif kind in (b"S", b"M", b"D"):
                use.probed.add(path)


def find_opened(written: set[str]) -> set[str]:
    """Return the files that the import may have read. The supervisor names them only once the template is ready."""
    with open(_OPENED, "rb", buffering=0) as file:
        entries = [(entry[:1], PROJECT + os.fsdecode(entry[1:])) for entry in file.readall().split(b"\0")[:-1]]
    return {path for kind, path in entries if kind == READ or path not in written}
