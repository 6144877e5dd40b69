"""The validators of a ledger: their keys, the handover from one set (an era) to the next, and their block entries."""

from __future__ import annotations

from collections.abc import Container
from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes, Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import KIB, LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, KeyBytes, Micro, Ms, Node, Word

ERAS_MAX = 4096
ENTRY_TRANSACTIONS_MAX = 4096
DRAW_SHARE_BYTES_MAX = 32 * KIB
_EACH = msgspec.Meta(max_length=LEDGER_KEYS_MAX)  # at most one entry for each validator
HANDED_OVER_VOTE_KEY_BYTES = 32
"""The validators that replace a sequencer vote with Ed25519 keys, which have this size."""
EVM_KEY_BYTES = 64
EvmPublicKey = Annotated[bytes, msgspec.Meta(min_length=EVM_KEY_BYTES, max_length=EVM_KEY_BYTES)]
"""The coordinates x and y of a point on secp256k1."""


class SeatKeys(Part, frozen=True):
    """The public keys of a validator. Its consensus engine votes with `vote`. Its shares of the threshold coin, the
    source of random beacons, are encrypted to `draw`. It signs receipts for EVM contracts with `evm`."""

    vote: KeyBytes
    draw: Bytes32
    evm: EvmPublicKey


class ValidatorSeat(Part, frozen=True):
    """One validator. Its voting `power` depends on its stake. `evm` repeats its key, so that a handover proves it."""

    account: Node
    operator: Word
    power: Count
    evm: EvmPublicKey


class ValidatorSet(Value, frozen=True, tag="validator_set"):
    """The validators of one era, sorted by account, with their stakes as of `time_ms`. The genesis defines era 0."""

    era: Count
    seats: Annotated[tuple[ValidatorSeat, ...], msgspec.Meta(min_length=1, max_length=LEDGER_KEYS_MAX)]
    time_ms: Ms

    @property
    def accounts(self) -> tuple[Node, ...]:
        return tuple(seat.account for seat in self.seats)

    def vouched_by(self, accounts: Container[bytes]) -> bool:
        """Return whether `accounts` have more than a third of the power, so that at least one is honest."""
        return self._exceeds(accounts, thirds=1)

    def carried_by(self, accounts: Container[bytes]) -> bool:
        """Return whether `accounts` have more than two thirds of the power, so that they can decide a block."""
        return self._exceeds(accounts, thirds=2)

    def _exceeds(self, accounts: Container[bytes], thirds: int) -> bool:
        theirs = sum(seat.power for seat in self.seats if seat.account in accounts)
        return 3 * theirs > thirds * sum(seat.power for seat in self.seats)


class Endorsement(Part, frozen=True):
    """A validator's signature over the validator set of the next era."""

    account: Node
    signature: SignatureBytes


class Handover(Value, frozen=True, tag="handover"):
    """Proves the set `validators` to anyone who trusts the previous era's. `bundles` has the new validators' keys."""

    validators: ValidatorSet
    bundles: Annotated[tuple[KeyBundle, ...], _EACH]
    endorsements: Annotated[tuple[Endorsement, ...], _EACH]


Handovers = Annotated[tuple[Handover, ...], msgspec.Meta(max_length=ERAS_MAX)]


class TakeSeat(Value, frozen=True, tag="take_seat"):
    """Transaction: an account that was admitted as a validator has all blocks, and is ready to vote."""

    network: Hash
    keys: SeatKeys


class Endorse(Value, frozen=True, tag="endorse"):
    """Transaction: a validator signs the validators that the ledger has chosen for `era`."""

    network: Hash
    era: Count
    signature: SignatureBytes


class RetireSequencer(Value, frozen=True, tag="retire_sequencer"):
    """Transaction: the sequencer hands the ledger over, and becomes the only validator of era 1, with these `keys`.
    `signature` endorses that validator set. The governors must have approved it."""

    first_protocol = 11

    network: Hash
    keys: SeatKeys
    signature: SignatureBytes


class ValidatorSlashed(Value, frozen=True, tag="validator_slashed"):
    """Ledger event: `offender` has voted for two blocks at once, or dealt an invalid share of the threshold coin. Its
    stake is burnt, and it is no longer a validator."""

    network: Hash
    offender: Node
    burnt_micro: Micro
    height: Count
    time_ms: Ms


class ValidatorPulse(Value, frozen=True, tag="validator_pulse"):
    """A validator's heartbeat to a node: its era, and whether it has long been without blocks or a quorum of peers."""

    era: Count
    stalled: bool


class AskHandovers(Value, frozen=True, tag="ask_handovers"):
    """A node asks a validator for the handovers after `era`."""

    era: Count


class BlockEntry(Value, frozen=True, tag="block_entry"):
    """An entry that consensus orders: transactions with all their batch signatures. Responses go to `courier`, the node
    that submitted them."""

    courier: Node
    transactions: Annotated[tuple[Signed, ...], msgspec.Meta(min_length=1, max_length=ENTRY_TRANSACTIONS_MAX)]
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=4096)]


class DrawShares(Value, frozen=True, tag="draw_shares"):
    """The first entry of a block that draws a beacon or creates a threshold coin. `proofs` has the data that each
    validator attached to its vote for the previous block, which may be empty."""

    size_max = 3 * MIB
    proofs: Annotated[tuple[Annotated[bytes, msgspec.Meta(max_length=DRAW_SHARE_BYTES_MAX)], ...], _EACH]


class AskEngine(Value, frozen=True, tag="ask_engine"):
    """A request from one validator's consensus engine to another's, in the engine's own format."""

    nonce: Bytes32
    question: Annotated[bytes, msgspec.Meta(max_length=1024)]


class EngineAnswer(Value, frozen=True, tag="engine_answer"):
    """The response to `AskEngine`. `answer` is empty if the engine has no response."""

    nonce: Bytes32
    answer: Annotated[bytes, msgspec.Meta(max_length=1 << 19)]
