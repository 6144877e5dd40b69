"""The state that validators agree on after each block of the consensus engine, and its app hash."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger.beacon import DealtCoin
from quorate.model.units import Digest, NodeId
from quorate.node.loop.rows import pack, unpack
from quorate.ports import Row, Store

_ROW = ("standpoint", b"newest")  # the table and key of the saved `CommittedState`


class Offered(msgspec.Struct, frozen=True):
    """A snapshot for new validators. `index` is the digest of its first chunk, which lists the other digests."""

    height: int = 0
    time_ms: int = 0
    chunks: int = 0
    index: bytes = b""


class CommittedState(msgspec.Struct, frozen=True):
    """The agreed state after a block. It has no height, so an empty block changes nothing and the engine can idle.

    `ledger` is the ledger's running digest. `eras` numbers the validator sets that vote for this block and the next
    two. `block` is this block's hash if the next block must include its votes. `coin` is the validators' shared
    randomness key. The `accused` validators are slashed in the next block that the ledger applies.
    """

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
