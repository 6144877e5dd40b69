"""Notes that need special handling. Any other note is a plain `str`, which a command may delay or leave out."""

from __future__ import annotations


class ProgressNote(str):
    """Says why the command is waiting, so it is printed at once."""

    __slots__ = ()


class ImportantNote(str):
    """Is about a changed version, a hash, or what leaves this machine, so it is never left out."""

    __slots__ = ()


class WaitingNote(str):
    """Is of use only to somebody who watches the command, so it is printed only on a terminal."""

    __slots__ = ()
