"""Decodes and verifies the entries (batches of transactions) that a consensus engine orders. Every validator must reach
the same result, so only the bytes and the keys in the ledger's state count, never a node's other knowledge."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from cachetools import FIFOCache

from quorate.crypto.digests import blob_digest, value_digest
from quorate.errors import BadSignature, MalformedBytes
from quorate.ledger.rule import AuthenticatedTx
from quorate.ledger.signature_checks import Signers
from quorate.ledger.state import State
from quorate.ledger.transactions import read_transaction
from quorate.model.networks.upgrade import Upgrade
from quorate.model.serialization.codec import decode, encode, reading_as
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed, quoted
from quorate.model.units import Digest, NodeId
from quorate.model.validators import BlockEntry

REMEMBERED_BYTES_MAX = 2 * BlockEntry.size_max


class CheckedEntry(NamedTuple):
    """A verified entry. `courier` is the node that submitted it, and `signers` has the keys that it was verified
    with."""

    courier: NodeId
    transactions: tuple[AuthenticatedTx, ...]
    stamps: dict[bytes, Stamp]
    size_bytes: int
    signers: dict[NodeId, KeyBundle | None]


def encode_entry(submitter: NodeId, transactions: Iterable[Signed], stamps: Iterable[Stamp]) -> bytes:
    """Encode transactions and their batch signatures as one entry. Raise MalformedBytes if it is too large."""
    return encode(BlockEntry(courier=submitter, transactions=tuple(transactions), stamps=tuple(stamps)))


class EntryReader:
    """Verifies entries, and caches them until their block. They stay valid while their signers keep their keys."""

    def __init__(self, network: Digest) -> None:
        self.signers = Signers(network)
        self._good: FIFOCache[Digest, CheckedEntry] = FIFOCache(REMEMBERED_BYTES_MAX, lambda entry: entry.size_bytes)

    def check(self, state: State, data: bytes) -> None:
        """Verify the signatures in an encoded entry, and cache the result for `take`. Raises PeerError."""
        self._good[blob_digest(data)] = self.take(state, data)

    def take(self, state: State, data: bytes) -> CheckedEntry:
        """Decode and verify `data`, a batch of transactions from the consensus engine. A cached result is used if its
        signers still have the same keys.

        Raise PeerError unless every transaction is signed and has the batch signatures of what it quotes. Otherwise a
        proposer could remove one, and so make the ledger refuse the transaction.
        """
        known = self._good.pop(blob_digest(data), None)
        if known and all(state.bundle(signer) == bundle for signer, bundle in known.signers.items()):
            return known
        with reading_as(state.protocol):
            entry = decode(data, BlockEntry)
            self.signers.check(state, entry.transactions, entry.stamps)
            transactions = tuple(map(read_transaction, entry.transactions))
        if len(transactions) > 1 and any(isinstance(tx.value, Upgrade) for tx in transactions):
            # Validators of release 0.2.0 drop such an entry whole, so the others must not apply the rest of it.
            raise MalformedBytes(
                "a transaction that upgrades the ledger's protocol was proposed together with others, but it must be "
                "alone in its consensus entry",
                field="transactions",
            )
        stamps: dict[bytes, Stamp] = {value_digest(stamp): stamp for stamp in entry.stamps}
        if any(signed.stamp not in stamps for tx in transactions for signed in quoted(tx.value)):
            raise BadSignature(
                "a ledger transaction quotes a signed statement, but the batch signature that covers the statement is "
                "missing",
                field="stamp",
            )
        signers = {tx.signer: state.bundle(tx.signer) for tx in transactions}
        return CheckedEntry(
            courier=entry.courier, transactions=transactions, stamps=stamps, size_bytes=len(data), signers=signers
        )
