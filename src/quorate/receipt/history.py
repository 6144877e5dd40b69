"""Lists what a proof claims about the history of a ledger. Signatures alone cannot confirm such claims."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.digests import value_digest
from quorate.model.history.history_pin import HistoryClaim, SequencerClaim
from quorate.model.network import Checkpoint, Genesis
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Proven
from quorate.model.validators import Handover


def list_history_claims(genesis: Genesis, handovers: Sequence[Handover], *proofs: Proven | None) -> list[HistoryClaim]:
    """Return the validator sets and the log root on which each proof of a ledger event relies.

    A node can compare them with its own history, to detect a forgery by former validators. Each of the `handovers` is a
    signed change of the validator set, and begins an *era*. Proofs that are None are skipped. A sequencer's checkpoints
    are listed too, because it could go on signing them after it has handed the ledger over to validators.
    """
    eras = tuple(value_digest(handover.validators).hex() for handover in handovers)
    checkpoints = (decode(proven.checkpoints[0].body, Checkpoint) for proven in proofs if proven)
    return [
        (HistoryClaim if genesis.validators or checkpoint.era else SequencerClaim)(
            network=checkpoint.network.hex(),
            eras=eras[: checkpoint.era],
            size=checkpoint.size,
            root=checkpoint.root.hex(),
        )
        for checkpoint in checkpoints
    ]


def names_validators(claims: Sequence[HistoryClaim]) -> bool:
    """Return whether validators have signed any of the checkpoints behind these claims."""
    return not all(isinstance(claim, SequencerClaim) for claim in claims)


def list_receipt_history_claims(receipt: Receipt) -> list[HistoryClaim]:
    """Return the validator sets and log roots on which a verified receipt relies, to compare with a node's ledger."""
    if not isinstance(receipt, Receipt):  # release 0.1.0 had no validators
        return []
    return list_history_claims(receipt.genesis, receipt.handovers, receipt.escrow, receipt.settlement, receipt.replaced)
