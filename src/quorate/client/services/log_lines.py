"""The log of a service: one line for each message, with what the app has printed."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from quorate.model.slot import SlotEntry


class MessageLine(msgspec.Struct, frozen=True):
    """`log` is what the app wrote to standard error. A read has no `number`, and only `serve --here` shows it."""

    number: int | None
    time_ms: int
    origin: str
    request: str
    status: int
    log: str

    @property
    def is_quiet_tick(self) -> bool:
        return self.origin == "timer" and self.status < 400 and not self.log


def lines_of(entry: SlotEntry) -> Iterator[MessageLine]:
    """Quorate itself answers an order of the owner, and the log of the order is that answer."""
    for message, outcome in zip(entry.slot.messages, entry.outcomes, strict=True):
        request = f"{message.request.method} {message.request.target}"
        log = (outcome.reply.body if message.origin == "owner" else outcome.log).decode(errors="replace")
        yield MessageLine(
            outcome.answered.number, entry.slot.time_ms, message.origin, request, outcome.reply.status, log
        )
