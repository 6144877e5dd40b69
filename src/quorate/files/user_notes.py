"""Defines the notes that need special handling. Any other is a plain `str`, which a command may delay or omit."""

from __future__ import annotations


class ProgressNote(str):
    """A note that says why the command is waiting. It is printed at once."""

    __slots__ = ()


class ImportantNote(str):
    """A note about a changed version, a hash, or what leaves this machine. It is never left out."""

    __slots__ = ()


class WaitingNote(str):
    """A note for somebody who watches the command. It is printed only on a terminal."""

    __slots__ = ()
