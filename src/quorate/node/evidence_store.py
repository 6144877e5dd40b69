"""Stores batch signatures (stamps) and keys, so that a restarted node can verify the statements in its saved states."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.evidence_verifier import Directory
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId
from quorate.node.loop.rows import decode_stored
from quorate.node.retention.expiry_index import ExpiryIndex, Thing

REMEMBERED_MAX = 2_000  # how many stamps are remembered as already stored in this hour


class EvidenceStore:
    """The stamps and keys of one node. New ones are written with the next save, but never trigger a save."""

    def __init__(self, expiry_index: ExpiryIndex, pinned: Iterable[KeyBundle]) -> None:
        self._expiry_index = expiry_index
        self._rows = expiry_index.rows
        self.directory = Directory(pinned, self._load_bundle)
        self.stamps = BatchSignatures(self._load_stamp)
        self._kept_hours: dict[Digest, int] = {}

    def keep(self, statements: Iterable[Signed]) -> None:
        """Store the stamps and signers' keys of statements that a saved state quotes. They expire after the expiry
        index's usual period, unless a caller retains the rows that `things` returns."""
        hour = self._expiry_index.hour()
        for statement in statements:
            if self._kept_hours.get(statement.stamp) == hour:
                continue
            if len(self._kept_hours) > REMEMBERED_MAX:
                self._kept_hours.clear()
            self._rows.put("stamp", statement.stamp, encode(self.stamps.get(statement.stamp)))
            self._kept_hours[statement.stamp] = hour
            signer = statement.signer
            if not self.directory.is_pinned(signer) and signer in self.directory:
                self._rows.put("bundle", signer, encode(self.directory[signer]))
            self._expiry_index.use(self.things((statement,)), self._expiry_index.usual_days)

    def things(self, statements: Iterable[Signed]) -> Iterator[Thing]:
        """Yield the kind and key of each row that is needed to verify these statements."""
        for statement in statements:
            yield "stamp", statement.stamp
            if not self.directory.is_pinned(statement.signer):
                yield "bundle", statement.signer

    def _load_stamp(self, key: Digest) -> Stamp | None:
        row = self._rows.load("stamp", key)
        return decode_stored(lambda: decode(row, Stamp)) if row is not None else None

    def _load_bundle(self, signer: NodeId) -> KeyBundle | None:
        row = self._rows.load("bundle", signer)
        return decode_stored(lambda: decode(row, KeyBundle)) if row is not None else None
