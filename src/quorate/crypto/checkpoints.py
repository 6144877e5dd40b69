"""Decides whether a checkpoint of the ledger has enough signatures, for receipts, clients, nodes and the ledger.

A sequencer's signature is enough. With validators, those with more than a third of the voting power must have signed
the same checkpoint. An era is a period with one set of validators. The validators of each era, or a retiring sequencer,
sign the next set in a handover (docs/adr/ledger.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from quorate.crypto.digests import remembered_digest, value_digest
from quorate.crypto.signing import check_bundle, node_id, verify
from quorate.errors import BadSignature
from quorate.model.agreement import LedgerTrust
from quorate.model.network import Checkpoint, Genesis
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import NodeId
from quorate.model.validators import EVM_KEY_BYTES, Handover, RetireSequencer, ValidatorSeat, ValidatorSet

HANDOVER_DOMAIN = "validator handover"
POWER_MICRO = 1_000
"""The stake for one unit of voting power. It keeps the total below CometBFT's limit of 2^60 units."""


def trust_of(genesis: Genesis) -> LedgerTrust:
    """Return the kind and the signers of the genesis's ledger. Agreements must name these, even after a handover."""
    return LedgerTrust(kind=genesis.ledger_kind, signers=tuple(sorted(node_id(bundle) for bundle in genesis.ledger)))


def seat_of(account: NodeId, operator: str, stake_micro: int, evm: bytes) -> ValidatorSeat:
    """Return a validator's entry in a set. `evm` identifies its key for signatures that Ethereum can verify."""
    return ValidatorSeat(account=account, operator=operator, power=max(1, stake_micro // POWER_MICRO), evm=evm)


def first_validators(genesis: Genesis) -> ValidatorSet:
    """Return the validators of era 0. A sequencer counts as the only validator."""
    stakes = {item.bundle: (item.operator, item.stake_micro) for item in genesis.accounts}
    evm_keys = [keys.evm for keys in genesis.validators] or [genesis.sequencer_evm or bytes(EVM_KEY_BYTES)]
    founders = sorted(zip(genesis.ledger, evm_keys, strict=False), key=lambda founder: node_id(founder[0]))
    seats = tuple(seat_of(node_id(bundle), *stakes.get(bundle, ("", 0)), evm) for bundle, evm in founders)
    return ValidatorSet(era=0, seats=seats, time_ms=genesis.created_ms)


def faults_tolerated(validators: ValidatorSet) -> int:
    """Return how many validators can fail or cheat without harm, even if they have the most voting power. The rest must
    still have more than two thirds of it (`carried_by`)."""
    strongest = [seat.account for seat in sorted(validators.seats, key=lambda seat: -seat.power)]
    return sum(validators.carried_by(strongest[gone:]) for gone in range(1, len(strongest)))


def tolerance(validators: ValidatorSet, wording: Wording = SHOWN) -> str:
    """Return a sentence that says how many faulty validators this set tolerates."""
    count, faults = len(validators.seats), faults_tolerated(validators)
    plural = "s" if count > 1 else ""
    return wording.say("tolerates" if faults else "tolerates_none", faults=faults, count=count, s=plural)


def last_era(proofs: Iterable[Proven | None]) -> int:
    """Return the latest era of these proofs, which is the number of handovers needed to verify them."""
    bodies = {proven.checkpoints[0].body for proven in proofs if proven}
    return max((decode(body, Checkpoint).era for body in bodies), default=0)


class ValidatorHistory:
    """The validators of each era, verified through handovers from the genesis. `keys` has their key bundles."""

    def __init__(self, genesis: Genesis, handovers: Iterable[Handover] = ()) -> None:
        self.network = remembered_digest(genesis)
        self.first_protocol = genesis.version
        self.keys = {node_id(bundle): bundle for bundle in genesis.ledger}
        self.handovers: list[Handover] = []
        self._eras = [first_validators(genesis)]
        self.began_with_sequencer = not genesis.validators
        for handover in handovers:
            self.add(handover)

    @property
    def newest(self) -> ValidatorSet:
        return self._eras[-1]

    @property
    def has_validators(self) -> bool:
        """Whether validators order the ledger, either from the genesis or since a sequencer's handover."""
        return not self.began_with_sequencer or bool(self.handovers)

    def of(self, era: int) -> ValidatorSet:
        if era > self.newest.era:
            raise BadSignature(
                f"the ledger checkpoint is of era {era}, whose validators are not known, because a validator handover "
                "is missing",
                field="checkpoint",
                limit=f"handovers up to era {self.newest.era}",
            )
        return self._eras[era]

    def add(self, handover: Handover) -> None:
        """Begin the next era. Raises PeerError unless enough of the current validators have signed the handover."""
        before, after = self.newest, handover.validators
        if after.era != before.era + 1:
            raise BadSignature(
                f"the validator handover is out of sequence: era {after.era} does not follow the last known era of "
                "validators",
                field="handover",
            )
        _require_enough([item.account for item in handover.endorsements], before, "handover")
        signed = value_digest(after)
        for item in handover.endorsements:
            verify(item.account, self.keys[item.account], HANDOVER_DOMAIN, self.network, signed, item.signature)
        new = [account for account in after.accounts if account not in before.accounts]
        if new != [node_id(bundle) for bundle in handover.bundles]:
            raise BadSignature("the keys in the handover are not the keys of the new validators", field="handover")
        for bundle in handover.bundles:
            check_bundle(bundle)
        self.keys.update(zip(new, handover.bundles, strict=True))
        self.handovers.append(handover)
        self._eras.append(after)


def agreed_checkpoint(
    checkpoints: Sequence[Signed], history: ValidatorHistory, check: Callable[[Signed], None]
) -> Checkpoint:
    """Return the checkpoint if enough validators of its era signed it, else raise PeerError. `check` verifies each."""
    if {(signed.noun, signed.body) for signed in checkpoints} != {("checkpoint", checkpoints[0].body)}:
        raise BadSignature(
            "the validators' signatures are not over one checkpoint of the ledger, but over different statements",
            field="checkpoint",
        )
    checkpoint = decode(checkpoints[0].body, Checkpoint)
    _require_enough([signed.signer for signed in checkpoints], history.of(checkpoint.era), "checkpoint")
    for signed in checkpoints:
        check(signed)
    if checkpoint.network != history.network:
        raise BadSignature("the checkpoint is of another network", field="checkpoint")
    if checkpoint.era and history.began_with_sequencer and checkpoint.protocol < RetireSequencer.first_protocol:
        raise BadSignature(
            f"the checkpoint follows a sequencer's handover, which protocol {checkpoint.protocol} does not allow",
            field="checkpoint",
        )
    return checkpoint


def _require_enough(signers: Sequence[NodeId], validators: ValidatorSet, field: str) -> None:
    if not set(signers) <= set(validators.accounts):
        raise BadSignature(f"the {field} is not signed by a key of the ledger", field=field)
    if len(set(signers)) != len(signers):
        raise BadSignature(f"the {field} is signed twice by one key", field=field, fix="count each key once")
    if not validators.vouched_by(signers):
        raise BadSignature(
            f"the {field} has {len(signers)} signature(s), which is not enough",
            field=field,
            limit="more than a third of the power",
        )
