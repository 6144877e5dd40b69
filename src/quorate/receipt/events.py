"""Checks one event of the ledger offline, with nothing but the genesis."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from quorate.crypto import merkle
from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import ValidatorHistory, agreed_checkpoint
from quorate.crypto.digests import value_digest
from quorate.errors import BadSignature
from quorate.ledger.event_log import event_leaf
from quorate.model.codec import V, decode
from quorate.model.network import Checkpoint, Genesis
from quorate.model.protocols import require_spoken
from quorate.model.service_receipt import RecordProof
from quorate.model.signature import Stamp
from quorate.model.signed_statements import Proven, Signed


def proving_checkpoint(proven: Proven, history: ValidatorHistory, check: Callable[[Signed], None]) -> Checkpoint:
    """The checkpoint under which the event is in the log. Raises PeerError, or OtherVersion for a newer protocol."""
    checkpoint = agreed_checkpoint(proven.checkpoints, history, check)
    if checkpoint.protocol < history.first_protocol:
        raise BadSignature(f"of protocol {checkpoint.protocol}, below that of its genesis", field="checkpoint")
    require_spoken(checkpoint.protocol)
    merkle.verify(checkpoint.root, event_leaf(proven.event), proven.index, checkpoint.size, proven.path)
    return checkpoint


def event_in(proven: Proven, kind: type[V], history: ValidatorHistory, stamps: Iterable[Stamp]) -> V:
    """Raises PeerError unless the event is in the log, under a checkpoint that this ledger has signed."""
    verifier = Verifier(history.keys, history.network)
    by_digest = {value_digest(stamp): stamp for stamp in stamps}

    def check(signed: Signed) -> None:
        if signed.stamp not in by_digest:
            raise BadSignature("its stamp is missing", field="stamp")
        verifier.check_signed(signed, by_digest[signed.stamp])

    proving_checkpoint(proven, history, check)
    return decode(proven.event, kind)


def recorded(genesis: Genesis, proof: RecordProof, kind: type[V]) -> V:
    """Raises PeerError unless the ledger of this genesis has recorded the event."""
    return event_in(proof.proven, kind, ValidatorHistory(genesis, proof.handovers), proof.stamps)
