"""The committed state that validators agree on after a block of their engine, and its app hash."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger.beacon import DealtCoin
from quorate.model.units import Digest, NodeId
from quorate.node.loop.rows import pack, unpack
from quorate.ports import Row, Store

_ROW = ("standpoint", b"newest")


class Offered(msgspec.Struct, frozen=True):
    """A snapshot for newcomers. `index` is the digest of its first chunk, which has the digests of the others."""

    height: int = 0
    time_ms: int = 0
    chunks: int = 0
    index: bytes = b""


class CommittedState(msgspec.Struct, frozen=True):
    """`ledger` is the running digest of the ledger. `eras` vote for this block and the next two. `block` is the hash of
    this block if the next one must show its votes. `accused` are slashed when the ledger goes on. The height is left
    out, so that an empty block changes nothing and the engine can rest."""

    ledger: bytes
    eras: tuple[int, int, int] = (0, 0, 0)
    block: bytes = b""
    offered: Offered = Offered()
    coin: DealtCoin = DealtCoin()
    accused: tuple[NodeId, ...] = ()

    def row(self, height: int) -> Row:
        return Row(*_ROW, height.to_bytes(8, "big") + pack(self))


def agreed_hash(packed: bytes) -> Digest:
    return digest("validators' standpoint", packed)


def saved_state(store: Store) -> tuple[int, CommittedState] | None:
    row = store.load(*_ROW)
    return (int.from_bytes(row[:8], "big"), unpack(row[8:], CommittedState)) if row else None
