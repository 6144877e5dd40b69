"""The kinds of notes (messages to the user) with special handling. A plain `str` note may be delayed or omitted."""

from __future__ import annotations

import re
from collections.abc import Sequence

from quorate.files.file_formatting import plural, some

VARIABLES_SHOWN = 8
SECRET_VARIABLE = re.compile(
    r"(?i)SECRET|PASSW|PASSPHRASE|CREDENTIAL|(TOKEN|(API|ACCESS|PRIVATE)KEY)(_|$)|(^|_)(KEY|PASS|PWD|PAT|AUTH)(_|$)"
)
"""Finds the names of variables that may hold a secret. Readers should not learn which of those an author has."""
LACKED_BY_JOB = "which the job lacked but the machine that made the bundle has"
"""Ends a warning for readers. That machine is not the author's own if the bundle was made with `--on`."""


class ProgressNote(str):
    """A note that explains why the command is waiting. It is printed at once."""

    __slots__ = ()


class ImportantNote(str):
    """A note about a changed version, a hash, or data that leaves this machine. It is never omitted."""

    __slots__ = ()


class VersionNote(ImportantNote):
    """A note that the job's packages differ from those that its project specifies. A bundle records it too, as the
    `public` text (by default the note itself) and the `details`, which list the items that the note only counts."""

    __slots__ = ("details", "public")
    public: str
    details: tuple[str, ...]

    def __new__(cls, text: str, public: str = "", details: tuple[str, ...] = ()) -> VersionNote:
        note = super().__new__(cls, text)
        note.public, note.details = public or str(text), details
        return note


class ReaderNote(ImportantNote):
    """A note for the author and for the readers, about something that may make the result differ from the author's own.

    A bundle has the `public` text of each such note about its run among its warnings. That text is for strangers, so
    it must have no value of a variable, no private name and no advice for the author. If the bundle withholds data, it
    has the `nameless` text instead (by default the same), because any name may come from that data.
    """

    __slots__ = ("nameless", "public")
    public: str
    nameless: str

    def __new__(cls, text: str, public: str, nameless: str = "") -> ReaderNote:
        note = super().__new__(cls, text)
        note.public = public
        note.nameless = nameless or public
        return note


def note_unsent_variables(lead: str, names: Sequence[str], option: str) -> ReaderNote:
    """Return the note on variables that only this machine has. `lead` begins it, and `option` would send them."""
    public = [name for name in names if not SECRET_VARIABLE.search(name)]
    subjects = [f"the variable {some(public, VARIABLES_SHOWN)}"] if public else []
    if count := len(names) - len(public):
        subjects.append(plural(count, "other variable" if public else "variable"))
    return ReaderNote(
        f"{lead} the variable {some(names, VARIABLES_SHOWN)}, which is set here only; {option} sends it",
        f"{lead} {' and '.join(subjects)}, {LACKED_BY_JOB}",
        f"{lead} {plural(len(names), 'variable')}, {LACKED_BY_JOB}",
    )


class DateNote(str):
    """A note that suggests taking the packages as of an earlier date. It is repeated if the run fails."""

    __slots__ = ()


class RiskyQuestion(str):
    """A question for `RunRequest.ask` to which only an explicit answer means yes."""

    __slots__ = ()


class StatusNote(str):
    """A status line that replaces the previous one, on a terminal only. An empty note clears the line."""

    __slots__ = ()


class WaitingNote(str):
    """A note for somebody who watches the command. It is printed only on a terminal."""

    __slots__ = ()
