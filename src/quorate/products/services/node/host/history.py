"""A member's history of one service: entries (agreed batches of messages with outcomes), indexed by message id."""

from __future__ import annotations

import msgspec

from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service_admin_calls import CALL_BYTES_MAX, CALL_PIECES_MAX, AskHistory, HistoryPart
from quorate.model.services.service_slot import SLOT_MESSAGES_MAX, ServiceHead, ServiceLetter, SlotEntry
from quorate.model.units import AMOUNT_MAX, DAY_MS, Digest
from quorate.node.loop.rows import pack, unpack
from quorate.products.services.node.host.rows import ENTRY, NAME, OWN, UNSENT, ServiceRows
from quorate.products.services.node.host.stored_bodies import StoredBodies

_OUTLINE = b"history"  # the key of the row that stores the gaps and the releases


class HistoryGap(msgspec.Struct, frozen=True):
    """The missing messages in `range(start, end)`. They lead to `head`, and are no newer than `time_ms`."""

    start: int
    end: int
    head: Digest
    time_ms: int


class _Outline(msgspec.Struct, frozen=True):
    gaps: tuple[HistoryGap, ...] = ()
    releases: tuple[Digest, ...] = ()


class ServiceHistory:
    """The stored history. `releases` lists every release that a replay needs. `gaps` is sorted by message number."""

    def __init__(self, rows: ServiceRows) -> None:
        self._rows = rows
        saved = rows.load(OWN, _OUTLINE)
        self.gaps, self.releases = msgspec.structs.astuple(unpack(saved, _Outline) if saved else _Outline())
        self.bodies = StoredBodies(rows)
        self._last: SlotEntry | None = None

    def knows_last_day(self, head: ServiceHead) -> bool:
        """Return whether the last day's history is complete, which is needed to detect duplicate messages."""
        return not self.gaps or self.gaps[-1].time_ms < head.time_ms - DAY_MS

    def add(self, entry: SlotEntry, releases: tuple[Digest, ...] = ()) -> None:
        first = _name(entry.slot.number)
        self._rows.put(ENTRY, first, encode(entry))
        for message, outcome in zip(entry.slot.messages, entry.outcomes, strict=True):
            if message.origin != "timer":
                self._rows.put(NAME, self._row_name(outcome.answered.message), first)
        for row in self.letter_rows(entry):
            self._rows.put(UNSENT, row, b"")
        self.bodies.keep_ordered(entry.slot)
        self._last = entry
        if new := tuple(one for one in releases if one not in self.releases):
            self.releases += new
            self.set_gaps(self.gaps)

    def letter_rows(self, entry: SlotEntry) -> list[bytes]:
        """Return the row names that track the entry's letters (messages to other services) until they are delivered."""
        return [_name(one.answered.number) + bytes([at]) for one in entry.outcomes for at in range(len(one.letters))]

    def letter_of(self, row: bytes) -> tuple[ServiceLetter, int] | None:
        """Return the letter for a row name from `letter_rows`, and the time at which it was written."""
        entry = self.entry_of(number := int.from_bytes(row[:-1], "big"))
        if entry is None:
            return None
        return entry.outcomes[number - entry.slot.number].letters[row[-1]], entry.slot.time_ms

    def set_gaps(self, gaps: tuple[HistoryGap, ...]) -> None:
        self.gaps = tuple(gap for gap in gaps if gap.start < gap.end)
        self._rows.put(OWN, _OUTLINE, pack(_Outline(self.gaps, self.releases)))

    def has_message(self, message: Digest) -> bool:
        return self._rows.has(NAME, self._row_name(message))

    def entry_of_message(self, message: Digest) -> SlotEntry | None:
        first = self._rows.load(NAME, self._row_name(message))
        return self.entry_from(int.from_bytes(first, "big")) if first else None

    def entry_from(self, number: int) -> SlotEntry | None:
        """Return the entry whose first message has this number."""
        if self._last is None or self._last.slot.number != number:
            body = self._rows.load(ENTRY, _name(number))
            if body is None:
                return None
            self._last = decode(body, SlotEntry)
        return self._last

    def entry_of(self, number: int) -> SlotEntry | None:
        """Return the entry that contains the message with this number."""
        firsts = range(number, max(-1, number - SLOT_MESSAGES_MAX), -1) if number <= AMOUNT_MAX else ()
        entry = next(filter(None, map(self.entry_from, firsts)), None)
        return entry if entry and number < entry.head.count else None

    def part(self, ask: AskHistory) -> HistoryPart:
        bodies = list[bytes]()
        size_bytes = 0
        number = ask.number
        while len(bodies) < CALL_PIECES_MAX // 4 and (entry := self.entry_of(number)):
            body = encode(entry)
            if not bodies and (ask.offset or len(body) > CALL_BYTES_MAX):
                return HistoryPart((body[ask.offset : ask.offset + CALL_BYTES_MAX],), len(body))
            if (size_bytes := size_bytes + len(body)) > CALL_BYTES_MAX:
                break
            bodies.append(body)
            number = entry.slot.number - 1 if ask.backwards else entry.head.count
        return HistoryPart(tuple(bodies), len(bodies[0]) if bodies else 0)

    def _row_name(self, message: Digest) -> bytes:
        return self._rows.key.keyed("message name", message)


def _name(number: int) -> bytes:
    return number.to_bytes(8, "big")
