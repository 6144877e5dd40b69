"""Checks one event of the ledger offline, with nothing but the genesis."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from quorate.crypto import merkle
from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import ValidatorHistory, agreed_checkpoint, last_era
from quorate.crypto.digests import value_digest
from quorate.errors import BadSignature
from quorate.ledger.storage.event_log import event_leaf
from quorate.model.network import Checkpoint, Genesis
from quorate.model.protocols import require_supported_protocol
from quorate.model.serialization.codec import V, decode
from quorate.model.services.service_receipt import RecordProof
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed


def verify_event_inclusion(proven: Proven, history: ValidatorHistory, check: Callable[[Signed], None]) -> Checkpoint:
    """Verify that an event is in the ledger's log, and return the signed checkpoint that proves it.

    `proven` has the event and its Merkle proof. `history` says which validators may sign checkpoints, and `check`
    verifies one signature. Raises PeerError, or OtherVersion for a newer protocol.
    """
    checkpoint = agreed_checkpoint(proven.checkpoints, history, check)
    if checkpoint.protocol < history.first_protocol:
        raise BadSignature(
            f"the ledger checkpoint uses protocol {checkpoint.protocol}, which is below that of its genesis, the "
            "version with which the network began",
            field="checkpoint",
        )
    require_supported_protocol(checkpoint.protocol)
    merkle.verify(checkpoint.root, event_leaf(proven.event), proven.index, checkpoint.size, proven.path)
    return checkpoint


def verify_event(proven: Proven, kind: type[V], history: ValidatorHistory, stamps: Iterable[Stamp]) -> V:
    """Verify that an event is in the ledger's log, and return it decoded as `kind`.

    `proven` has the event, its Merkle proof and the signed checkpoints. `history` says which validators may sign those,
    and `stamps` are their batch signatures. Raises PeerError.
    """
    verifier = Verifier(history.keys, history.network)
    by_digest = {value_digest(stamp): stamp for stamp in stamps}

    def check(signed: Signed) -> None:
        """Verify the signature of one checkpoint with its batch signature. Raises PeerError."""
        if signed.stamp not in by_digest:
            raise BadSignature(
                "a checkpoint cannot be verified, because its stamp (batch signature) is missing", field="stamp"
            )
        verifier.check_signed(signed, by_digest[signed.stamp])

    verify_event_inclusion(proven, history, check)
    return decode(proven.event, kind)


def verify_recorded_event(genesis: Genesis, proof: RecordProof, kind: type[V]) -> V:
    """Verify that the ledger of `genesis` recorded the event in `proof`, and return it as `kind`. Raises PeerError."""
    event = verify_event(proof.proven, kind, ValidatorHistory(genesis, proof.handovers), proof.stamps)
    needed = last_era([proof.proven])
    # Reject surplus handovers (changes of the validator set), except in a network that began with validators. Earlier
    # releases accept them there, and a proof that was once valid must stay valid.
    if not genesis.validators and len(proof.handovers) != needed:
        raise BadSignature(
            f"the proof has surplus handovers: its checkpoint needs {needed} handover(s)", field="handovers"
        )
    return event
