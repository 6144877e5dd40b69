"""Records when each row and blob (a *thing*) of a node expires. A thing that is not recorded here is never deleted.

    row kind   key               value
    calendar   days, hour, ...   the things recorded in this hour with a lifetime of so many days
    last_use   thing, days       the last hour in which a shared thing was recorded with this lifetime
    holding    holder            the blobs that are kept until this holder replaces them
    holders    blob              the number of its holders

Hour and days are stored separately, so that a changed `keep_days` also applies to earlier entries. Recording a thing
reads nothing from the store and triggers no save.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import TypeAlias

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.model.units import DIGEST_BYTES, HOUR_MS, Digest
from quorate.node.loop.rows import SideRows, key_prefixes, pack, unpack
from quorate.ports import Clock

Thing: TypeAlias = tuple[str, bytes]
"""Identifies a row by its kind and key, or a blob by `BLOB` and its digest."""

BLOB = "blob"
YEAR_DAYS = 365
PAGE_THINGS_MAX = 128
REMEMBERED_MAX = 4_096  # the size of the cache of things that were already recorded this hour
CATCH_UP = 12
"""The index's time advances at most this many times faster than the monotonic clock. A wall clock that is wrongly set
years ahead thus deletes only half a day of old results per hour. And a year of index time always lasts longer than the
30 days for which an agreement can be valid."""


class CalendarPage(msgspec.Struct, array_like=True):
    """Things that expire together. `own` things are always deleted, and `shared` things unless they were used again."""

    own: list[Thing] = []
    shared: list[Thing] = []


class ExpiryIndex:
    """The expiry index of one node. `usual_days` is the default lifetime. `believed_ms` is the index's own time,
    against which expiry is checked; it never decreases."""

    def __init__(self, rows: SideRows, clock: Clock, founded_ms: int) -> None:
        self.rows = rows
        self.usual_days = YEAR_DAYS
        self._clock = clock
        saved = rows.load("believed", b"time")
        self._set_time(int.from_bytes(saved) if saved else max(founded_ms, clock.now_ms()))
        self._spans = {int.from_bytes(days) for days in key_prefixes(rows.store, "calendar", 2)}
        self._pages: defaultdict[tuple[int, int], CalendarPage] = defaultdict(CalendarPage)
        self._noted: dict[Thing, int] = {}
        self._noted_hour = 0

    # Time

    def hour(self) -> int:
        """Return the next full hour. It is never before the index's time, in case the wall clock was set back."""
        return max(self._clock.now_ms(), self.believed_ms) // HOUR_MS + 1

    def catch_up(self) -> None:
        max_ms = self.believed_ms + CATCH_UP * (self._clock.monotonic_ms() - self._looked_ms)
        self._set_time(max(self.believed_ms, min(self._clock.now_ms(), max_ms)))

    def _set_time(self, time_ms: int) -> None:
        self.believed_ms = time_ms
        self._looked_ms = self._clock.monotonic_ms()
        self.rows.put("believed", b"time", time_ms.to_bytes(8))

    # Recording

    def plan(self, things: Iterable[Thing], days: int, hour: int) -> None:
        """Schedule rows that have a single owner for deletion `days` after `hour`."""
        self._spans.add(days)
        self._pages[days, hour].own += things

    def use(self, things: Iterable[Thing], days: int) -> None:
        """Keep shared things for at least `days` from now."""
        hour = self.hour() + 1  # an hour later than the rows that refer to them, which must expire first
        if hour != self._noted_hour or len(self._noted) > REMEMBERED_MAX:
            self._noted = {}
            self._noted_hour = hour
        for thing in things:
            if self._noted.get(thing, 0) < days:
                self._noted[thing] = days
                self._spans.add(days)
                self._pages[days, hour].shared.append(thing)
                self.rows.put("last_use", _use_key(thing, days), hour.to_bytes(4))

    def hold(self, holder: bytes, blobs: Iterable[Digest]) -> None:
        """Keep `blobs` without a time limit, replacing those that `holder` held before."""
        row = self.rows.load("holding", holder) or b""
        before = {row[start : start + DIGEST_BYTES] for start in range(0, len(row), DIGEST_BYTES)}
        after = set[bytes](blobs)
        for digest in sorted(before ^ after):
            count = int.from_bytes(self.rows.load("holders", digest) or b"") + (1 if digest in after else -1)
            self.rows.put("holders", digest, count.to_bytes(8) if count else None)
        self.use(blob_things(sorted(before - after)), self.usual_days)
        if before != after:
            self.rows.put("holding", holder, b"".join(sorted(after)) or None)

    def is_held(self, blob: Digest) -> bool:
        return self.rows.load("holders", blob) is not None

    def write_pages(self) -> None:
        """Write the entries that were recorded since the last save as calendar rows."""
        for (days, hour), page in self._pages.items():
            when = days.to_bytes(2) + hour.to_bytes(4) + self._clock.now_ms().to_bytes(8)
            for start in range(0, max(len(page.own), len(page.shared)), PAGE_THINGS_MAX):
                part = slice(start, start + PAGE_THINGS_MAX)
                row = pack(CalendarPage(page.own[part], page.shared[part]))
                self.rows.put("calendar", when + blob_digest(row)[:8], row)
        self._pages.clear()

    # Expiry

    def take_due(self, keep_days: int) -> tuple[int, CalendarPage] | None:
        """Remove a few expired pages of one hour from the index. Return that hour and the things to delete, or None if
        nothing has expired. Call this again only after the next save."""
        for days in sorted(self._spans):
            for key, _ in self.rows.store.scan("calendar", after=days.to_bytes(2), limit=1):
                hour = int.from_bytes(key[2:6])
                if key[:2] == days.to_bytes(2) and (hour + 24 * max(days, keep_days)) * HOUR_MS <= self.believed_ms:
                    due = self._take_pages(key[:6])
                    return hour, CalendarPage(due.own, [one for one in due.shared if self._end_use(one, days, hour)])
        return None

    def _take_pages(self, when: bytes) -> CalendarPage:
        due = CalendarPage()
        for key, row in self.rows.store.scan("calendar", after=when, limit=PAGE_THINGS_MAX):
            if not key.startswith(when) or len(due.own) + len(due.shared) >= PAGE_THINGS_MAX:
                break
            page = unpack(row, CalendarPage)
            due.own += page.own
            due.shared += page.shared
            self.rows.put("calendar", key, None)
        return due

    def _end_use(self, thing: Thing, days: int, hour: int) -> bool:
        """End one use of a shared thing, and return whether it can now be deleted."""
        if self.rows.load("last_use", _use_key(thing, days)) != hour.to_bytes(4):
            return False
        self.rows.put("last_use", _use_key(thing, days), None)
        is_used = any(self.rows.load("last_use", _use_key(thing, other)) for other in self._spans)
        return not is_used and not self.rows.load("holders", thing[1])


def blob_things(digests: Iterable[bytes]) -> list[Thing]:
    return [(BLOB, digest) for digest in digests]


def _use_key(thing: Thing, days: int) -> bytes:
    return thing[1] + thing[0].encode() + days.to_bytes(2)
