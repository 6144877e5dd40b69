"""The name under which a node lists a job, and the filter for listing jobs."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import InvalidField
from quorate.model.outcome import ENDINGS

NAME_CHARACTERS_MAX = 80
COPY_MARK = "(copy)"
"""Release 0.8.0 confirmed a run with several unchecked jobs, whose names end with this."""
OPEN_STATES = ("pending", "assigned", "running")
STATE_WORDS = ("open", *OPEN_STATES, *sorted(ENDINGS))
SHORT_BYTES = 8
"""The length to which requester ids and job ids are cut in the index. Each job's index row is kept for a year."""
BACKWARDS = bytes(reversed(range(256)))
"""A translation table that inverts each byte, so that the store's ascending scan finds the newest job first."""


def compute_list_position(time_ms: int, job: bytes) -> bytes:
    """Return where a job stands in a node's list, which has the newest first. In hexadecimal, this is a cursor."""
    return (time_ms.to_bytes(6) + job[:SHORT_BYTES]).translate(BACKWARDS)


def checked_name(name: str, field: str = "name") -> str:
    if len(name) > NAME_CHARACTERS_MAX or not name.isprintable():
        limit = f"{NAME_CHARACTERS_MAX} printable characters"
        raise InvalidField(
            f"the name {name[:20]!a} is too long or not printable, so a job cannot be listed under it",
            field=field,
            limit=limit,
            fix="write one short line",
        )
    return name


class JobFilter(NamedTuple):
    """The conditions that a listed job must meet. An empty field matches every job."""

    states: frozenset[str]
    text: str
    since_ms: int

    @classmethod
    def of(cls, state: str, text: str, since_ms: int) -> JobFilter:
        """Build a filter from `state`, a comma-separated list of states. Raise InvalidField for invalid input."""
        states = set(state.split(",") if state else ())
        if unknown := states.difference(STATE_WORDS):
            limit, fix = ", ".join(STATE_WORDS), "pass states such as failed,timed_out"
            raise InvalidField(f"{min(unknown)[:20]!a} is not a state of a job", field="state", limit=limit, fix=fix)
        states.update(OPEN_STATES if "open" in states else ())
        return cls(frozenset(states), checked_name(text, "text").casefold(), since_ms)

    def admits(self, state: str, name: str, job: bytes) -> bool:
        """Return whether a job matches. `job` is its id, or a prefix of it. The filter's text matches a part of the
        name or the start of the id; for the id it needs four digits, because fewer would match by chance."""
        is_named = len(self.text) >= 4 and job.hex().startswith(self.text[: 2 * len(job)])
        return (not self.states or state in self.states) and (is_named or self.text in name.casefold())
