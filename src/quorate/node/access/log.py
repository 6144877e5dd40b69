"""The access log: one line for each call of an endpoint, stored in pages. Responses do not wait for their line to be
saved, so a node that is killed loses the lines of its last `SAVE_MS`."""

from __future__ import annotations

import zlib
from typing import TypeAlias

import msgspec

from quorate.access.caller import Caller
from quorate.model.responses.access_views import AccessLine, AccessPage, Via
from quorate.model.units import HOUR_MS, Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import unpack
from quorate.node.node import Node

KEPT_DAYS = 30
SAVE_MS = 10_000
PAGE_LINES = 256
PAGES_MAX = 40_000
"""Beyond this many pages, the oldest is removed early, so that no caller can fill the disk."""
STRANGERS_LINES_MAX = 200
"""The limit per minute for all anonymous callers together, so that they cannot push other lines out of the log."""
READ_PAGES_MAX = 16
_KIND = "access_log"
_COUNT = ("access_pages", b"count")  # the row with the number of the next page
_Line: TypeAlias = tuple[bytes, int, str, str, Via, str, str, str]
"""The id of the tenant (`Caller.space`), then the fields of an `AccessLine`."""


class AccessLog:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._rows = node.expiry_index.rows
        self._page = int.from_bytes(self._rows.load(*_COUNT) or b"")
        self._lines: list[_Line] = []
        self._put_lines = 0
        self._strangers = (0, 0)
        self._alarm = node.alarm(_KIND, lambda key, turn: self.save(turn))

    def write(self, caller: Caller, endpoint: str, about: str, outcome: str) -> None:
        now_ms = self._node.ports.clock.now_ms()
        if caller.via == "stranger" and self._count_stranger(now_ms // 60_000) > STRANGERS_LINES_MAX:
            return
        if self._lines and self._lines[0][1] // HOUR_MS != now_ms // HOUR_MS:
            self._start_new_page()  # one hour per page, because a page expires with its newest line
        self._lines.append((caller.space, now_ms, caller.tenant, caller.name, caller.via, endpoint, about, outcome))
        if len(self._lines) == PAGE_LINES:
            self._start_new_page()
        if not self._alarm.is_set:
            self._alarm.set(Millis(self._node.now() + SAVE_MS))

    def _count_stranger(self, minute: int) -> int:
        self._strangers = (minute, self._strangers[1] + 1 if self._strangers[0] == minute else 1)
        return self._strangers[1]

    def save(self, turn: Turn) -> None:
        self._put()
        turn.saves_side_rows = True

    def _put(self) -> None:
        if len(self._lines) == self._put_lines:
            return
        key = self._page.to_bytes(8)
        self._put_lines = len(self._lines)
        self._rows.put(_KIND, key, zlib.compress(msgspec.msgpack.encode(self._lines), 1))
        self._rows.put(*_COUNT, (self._page + 1).to_bytes(8))
        self._node.expiry_index.use([(_KIND, key)], KEPT_DAYS)
        if self._page >= PAGES_MAX:
            self._rows.put(_KIND, (self._page - PAGES_MAX).to_bytes(8), None)

    def _start_new_page(self) -> None:
        self._put()
        self._page, self._lines, self._put_lines = self._page + 1, [], 0

    def read(self, caller: Caller, limit: int, before: int) -> AccessPage:
        """Return the caller's lines before the position `before`, or the newest if it is 0. Read only a few pages."""
        end = self._page * PAGE_LINES + len(self._lines)
        position, found = min(before or end, end), list[AccessLine]()
        for _ in range(READ_PAGES_MAX):
            page = (position - 1) // PAGE_LINES
            lines = self._lines_of(page) if position else []
            first = page * PAGE_LINES
            if not lines:
                return AccessPage(tuple(found), 0)
            for at in reversed(range(min(len(lines), position - first))):
                if caller.shares(lines[at][0]):
                    found.append(AccessLine(*lines[at][1:]))
                if len(found) == limit:
                    return AccessPage(tuple(found), first + at)
            position = first
        return AccessPage(tuple(found), position)

    def _lines_of(self, page: int) -> list[_Line]:
        if page == self._page:
            return self._lines
        row = self._rows.load(_KIND, page.to_bytes(8))
        return unpack(zlib.decompress(row), list[_Line]) if row else []
