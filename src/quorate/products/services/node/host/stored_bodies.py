"""Tracks upload bodies on a member's disk. Those in the agreed history ("ordered") stay; others are soon deleted."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from quorate.hosting.chunked_bodies import build_body_branch
from quorate.hosting.merkle_dag import Branch
from quorate.model.services.service_slot import MessageSlot
from quorate.model.services.web import ChunkedBody
from quorate.model.units import MIB
from quorate.node.loop.rows import pack, unpack
from quorate.products.services.node.host.rows import OWN, ServiceRows

UNORDERED_MS = 120_000
"""A body that is not in the history is dropped when no message has needed it for this long."""
UNORDERED_BYTES_MAX = 1024 * MIB
_PREFIX = b"body "


class _BodyRow(msgspec.Struct, frozen=True):
    body: ChunkedBody
    is_stored: bool
    is_ordered: bool


def list_bodies(slot: MessageSlot | None) -> list[ChunkedBody]:
    return [one.request.chunked for one in (slot.messages if slot else ()) if one.request.chunked]


class StoredBodies:
    """The index of stored bodies. `missing` lists the bodies in the history that this member has yet to fetch."""

    def __init__(self, rows: ServiceRows) -> None:
        self._rows = rows
        saved = (rows.load(OWN, name) for name in rows.saved_names(OWN) if name.startswith(_PREFIX))
        known = [unpack(row, _BodyRow) for row in saved if row]
        self.missing = dict.fromkeys(row.body for row in known if not row.is_stored)
        self._ordered = dict.fromkeys(row.body for row in known if row.is_stored and row.is_ordered)
        # The time at which each was last needed, or None if it was needed since the last call of `drop_unused`.
        self._unordered: dict[ChunkedBody, int | None] = dict.fromkeys(row.body for row in known if not row.is_ordered)

    @property
    def roots(self) -> list[Branch]:
        return [build_body_branch(body) for body in (*self._ordered, *self._unordered)]

    @property
    def unordered_bytes(self) -> int:
        return sum(body.size_bytes for body in self._unordered)

    def has(self, body: ChunkedBody) -> bool:
        """Return whether all chunks of the body are stored."""
        return body in self._ordered or body in self._unordered

    def renew(self, bodies: Iterable[ChunkedBody]) -> None:
        self._unordered.update((body, None) for body in bodies if body in self._unordered)

    def add(self, body: ChunkedBody) -> None:
        """Register a body whose verified chunks are written to disk with the same save."""
        if body in self.missing:
            del self.missing[body]
            self._ordered[body] = None
        elif body not in self._ordered:
            self._unordered[body] = None
        self._save(body)

    def keep_ordered(self, slot: MessageSlot) -> None:
        """Keep the bodies of an agreed block for as long as the history."""
        for body in list_bodies(slot):
            (self._ordered if self.has(body) else self.missing)[body] = None
            self._unordered.pop(body, None)
            self._save(body)

    def drop_unused(self, now_ms: int) -> bool:
        """Forget the bodies that have not been needed for a while. Return whether any were dropped."""
        count = len(self._unordered)
        for body, needed_ms in list(self._unordered.items()):
            if needed_ms is None:
                self._unordered[body] = now_ms
            elif now_ms - needed_ms > UNORDERED_MS:
                del self._unordered[body]
                self._rows.put(OWN, self._name(body), None)
        return len(self._unordered) < count

    def _save(self, body: ChunkedBody) -> None:
        self._rows.put(OWN, self._name(body), pack(_BodyRow(body, self.has(body), body not in self._unordered)))

    def _name(self, body: ChunkedBody) -> bytes:
        return _PREFIX + self._rows.key.keyed("body name", body.root, body.size_bytes.to_bytes(8, "big"))
