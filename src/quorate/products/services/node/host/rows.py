"""The rows of one service in the node's store. All but the record are encrypted with the service's key."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import takewhile

from quorate.errors import BadSeal
from quorate.hosting.keys import ServiceKey
from quorate.model.units import Digest
from quorate.node.loop.rows import SideRows
from quorate.ports import Store

RECORD = "kept_service"
OWN, ENTRY, NAME, UNSENT, PIECE, PIECE_NAME = SEALED_KINDS = (
    "service_own",
    "service_entry",
    "service_name",
    "service_unsent",
    "service_piece",
    "service_piece_name",
)
"""The kinds of encrypted rows: the member's own state, history entries, their index by message id, unsent messages to
other services, and chunks. A chunk also has an empty `PIECE_NAME` row, so that garbage collection need not read it."""
SCAN_ROWS = 256


class ServiceRows:
    """A service's rows. A write is visible at once, and reaches the disk with the node's next save."""

    def __init__(self, rows: SideRows, service: Digest, key: ServiceKey) -> None:
        self.key = key
        self._rows, self._service = rows, service

    def put(self, kind: str, name: bytes, value: bytes | None) -> None:
        sealed = self.key.seal(kind.encode() + name, value) if value else value
        self._rows.put(kind, self._service + name, sealed)

    def has(self, kind: str, name: bytes) -> bool:
        return self._rows.load(kind, self._service + name) is not None

    def load(self, kind: str, name: bytes) -> bytes | None:
        """Return a row's decrypted value. A damaged row counts as missing, since other members have its content."""
        sealed = self._rows.load(kind, self._service + name)
        try:
            return self.key.open(kind.encode() + name, sealed) if sealed else sealed
        except BadSeal:
            return None

    def saved_names(self, kind: str) -> Iterator[bytes]:
        return (key[len(self._service) :] for key in keys_of(self._rows.store, kind, self._service))


def keys_of(store: Store, kind: str, service: Digest) -> Iterator[bytes]:
    after: bytes = service
    while rows := list(
        takewhile(lambda row: row[0].startswith(service), store.scan(kind, after=after, limit=SCAN_ROWS))
    ):
        after = rows[-1][0]
        yield from (key for key, _ in rows)
