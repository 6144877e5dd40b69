"""The validator set in the ledger's state. `ledger.membership.validator_changes` has the rules that change it."""

from __future__ import annotations

from hashlib import sha256

import msgspec

from quorate.crypto.checkpoints import first_validators
from quorate.crypto.signing import node_id
from quorate.errors import InvalidField
from quorate.model.network import Genesis
from quorate.model.nodes.consensus_port_types import Voter
from quorate.model.units import NodeId
from quorate.model.validators import Endorsement, Handover, SeatKeys, ValidatorSet

VALIDATOR = "validator"
"""The role of an account that may become a validator."""


class Council(msgspec.Struct, frozen=True):
    """The history of the validators. An *era* is the period of one validator set, and a *seat* a position in that set.

    `keys` has every account that has ever been a validator, in order. `chosen` is the next era's set while it still
    lacks `endorsements`. `banned` validators have cheated. `burnt_micro` is destroyed money, such as their stakes.
    """

    first: ValidatorSet
    keys: tuple[tuple[NodeId, SeatKeys], ...]
    handovers: tuple[Handover, ...] = ()
    chosen: ValidatorSet | None = None
    endorsements: tuple[Endorsement, ...] = ()
    banned: tuple[NodeId, ...] = ()
    burnt_micro: int = 0

    @property
    def era(self) -> int:
        """The number of the current validator set: 0 at the start, and one more with each change."""
        return len(self.handovers)

    @property
    def sitting(self) -> ValidatorSet:
        """The current validator set."""
        return self.of(self.era)

    def of(self, era: int) -> ValidatorSet:
        """Return the validator set with the number `era`; the network's first one is 0."""
        return self.handovers[era - 1].validators if era else self.first

    def keys_of(self, account: NodeId) -> SeatKeys | None:
        """Return the consensus keys that `account` registered as a validator, or None."""
        return dict(self.keys).get(account)

    def account_at(self, address: bytes) -> NodeId | None:
        """Return the account behind an address of the consensus engine, or None."""
        return next((account for account, keys in self.keys if vote_address(keys.vote) == address), None)

    def voters(self, era: int) -> tuple[Voter, ...]:
        """Return the voting keys and powers of the validator set with the number `era`, for the consensus engine."""
        keys = dict(self.keys)
        return tuple(Voter(keys[seat.account].vote, seat.power) for seat in self.of(era).seats)

    def changes_since(self, era: int) -> tuple[Voter, ...]:
        """Return the updates that bring the consensus engine from the validator set with the number `era` to the
        current one. Power 0 removes a validator.
        """
        before = dict(self.voters(era))
        after = dict(self.voters(self.era))
        return tuple(
            Voter(key, after.get(key, 0)) for key in sorted(before | after) if before.get(key) != after.get(key)
        )


def vote_address(key: bytes) -> bytes:
    """Return the 20-byte address by which the consensus engine names the validator with this public voting key."""
    return sha256(key).digest()[:20]


def first_validator_set(genesis: Genesis) -> Council:
    """Return the record of the validators, or the single sequencer, with which a network starts.

    Raise InvalidField unless the genesis names one sequencer, or a valid set of validators.
    """
    first = first_validators(genesis)
    wanted = len(genesis.validators) or 1
    if len(genesis.ledger) != wanted:
        raise InvalidField(
            f"the genesis lists {len(genesis.ledger)} ledger key(s), but needs {wanted}",
            field="ledger",
            limit="one, or one for each validator",
        )
    if genesis.validators and not genesis.draw_blocks:
        raise InvalidField(
            "a network with validators must select a job's providers in the next ledger block, but its genesis sets "
            "draw_blocks to 0",
            field="draw_blocks",
            limit="1 under validators",
        )
    if genesis.validators and len({seat.operator for seat in first.seats} - {""}) != wanted:
        raise InvalidField(
            "the validators of the genesis belong to too few operators",
            field="validators",
            fix="give each validator an account with its own operator",
        )
    return Council(first, tuple(zip(map(node_id, genesis.ledger), genesis.validators, strict=False)))
