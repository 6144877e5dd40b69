"""The log of a service: a line for each message (a request that may change its state), with what the app printed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from quorate.model.services.service_reads import ReadNote
from quorate.model.services.service_slot import SlotEntry
from quorate.products.services.rules.read_notes import identify_note

DATE_MS_MAX = 2**46
"""Later timestamps are ignored, because a malicious member could send one that cannot be formatted as a date."""


class MessageLine(msgspec.Struct, frozen=True):
    """`log` is what the app wrote to standard error. A read, which changes no state, is no message and has no
    `number`."""

    number: int | None
    time_ms: int
    origin: str
    request: str
    status: int
    log: str

    @property
    def is_quiet_tick(self) -> bool:
        return self.origin == "timer" and self.status < 400 and not self.log


def lines_of_reads(notes: Iterable[ReadNote]) -> list[MessageLine]:
    """Return one line for each distinct read problem that members have recorded, with its latest occurrence."""
    dated = sorted((note for note in notes if note.time_ms < DATE_MS_MAX), key=lambda note: note.time_ms)
    latest = {identify_note(note.text, note.log): note for note in dated}
    return [
        MessageLine(None, note.time_ms, "visitor", note.text, note.status, note.log.decode(errors="replace"))
        for note in latest.values()
    ]


def lines_of(entry: SlotEntry) -> Iterator[MessageLine]:
    """Yield a line for each message. The log of an owner's command ends with Quorate's own reply to it."""
    for message, outcome in zip(entry.slot.messages, entry.outcomes, strict=True):
        request = f"{message.request.method} {message.request.target}"
        log = outcome.log.decode(errors="replace")
        if message.origin == "owner":
            log = "".join(f"{line}\n" for line in log.splitlines()) + outcome.reply.body.decode(errors="replace")
        yield MessageLine(
            outcome.answered.number, entry.slot.time_ms, message.origin, request, outcome.reply.status, log
        )
