"""The agreement, which binds a job to its terms and to a roster of offers, and the ledger's confirmation that the
escrow is open (protocol messages 3 and 4)."""

from typing import Annotated, Literal

import msgspec

from quorate.model.demands import Proof, Timeouts
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import (
    COHORT_MAX,
    DIGEST_BYTES,
    LEDGER_KEYS_MAX,
    ROSTER_MAX,
    ROUNDS_MAX,
    Bytes32,
    Count,
    Digest,
    Hash,
    Job32,
    Members,
    Micro,
    Ms,
    Node,
    Word,
)

NO_OFFER = Digest(bytes(DIGEST_BYTES))


class RosterEntry(Part, frozen=True):
    """One valid offer, with the operator and neighbourhood that the ledger records for its provider. `weight` is its
    weight in the draw, which is computed from load, reputation and price (`market.matching`). In a check, an `offer`
    of zeros marks a provider that counts in the pool, but cannot be asked."""

    offer: Hash
    provider: Node
    operator: Word
    neighbourhood: Word  # a group of related operators
    weight: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]

    @property
    def can_be_asked(self) -> bool:
        return self.offer != NO_OFFER


class Roster(Value, frozen=True, tag="roster"):
    """The providers that may be drawn, sorted. Agreements name the roster by its digest, so many jobs can share one."""

    network: Hash
    entries: Annotated[tuple[RosterEntry, ...], msgspec.Meta(max_length=ROSTER_MAX)]


class LedgerTrust(Part, frozen=True):
    """Who orders the ledger: one sequencer, or the validators of the genesis and those to whom they hand over."""

    kind: Literal["sequencer", "validators"]
    signers: Annotated[tuple[Node, ...], msgspec.Meta(min_length=1, max_length=LEDGER_KEYS_MAX)]


class Agreement(Value, frozen=True, tag="agreement"):
    """The signed terms of one job.

    - `price_max_micro` is the most that one agreeing member is paid. The escrow covers this price for each member and
      the attempt fees of all rounds. A member or the requester's side loses `bond_micro` for proven misbehaviour.
    - `proof` always states how many members must agree, even if the job leaves this to the network.
    - `audit_commitment` fixes whether the job will be rerun, before any claim is made (R13).
    - `engine` is empty if the members may use different engines (`execute.kinds`).
    - `roster` is the digest of the roster. For a contract call it is the contract's id; the ledger picks the members.
    - `results` is the number of agreeing members whose results must be delivered.
    - `by_neighbourhood` draws at most one member per neighbourhood. If `attested`, each claim names enclave evidence.
    - `channel` is the payment channel, whose payee is then the only provider in the roster. It is empty for an escrow.
    - With `pays_split_vote`, members whose votes differ are paid even without a quorum (`verify.split_votes`).
    - With `clears_honest_votes`, a vote for the accepted result in an earlier round is not listed as dissent.
    """

    network: Hash
    job: Job32
    requester: Node
    node: Node
    roster: Hash
    proof: Proof
    rounds: Annotated[int, msgspec.Meta(ge=1, le=ROUNDS_MAX)]
    reserves: Annotated[int, msgspec.Meta(ge=0, le=ROSTER_MAX)]  # how many substitutes may replace members that fail
    results: Annotated[int, msgspec.Meta(ge=1, le=COHORT_MAX)]
    by_neighbourhood: bool
    attested: bool
    timeouts: Timeouts
    price_max_micro: Micro
    attempt_max_micro: Micro
    bond_micro: Micro
    engine: Word
    ledger_trust: LedgerTrust
    audit_commitment: Hash
    channel: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    settle_by_ms: Ms
    pays_split_vote: Annotated[bool, Since(10)] = False
    clears_honest_votes: Annotated[bool, Since(12)] = False

    @property
    def is_joint(self) -> bool:
        """Whether the members compute together, so that no member has the whole result or can be replaced."""
        return self.results > 1


class PanelMembers(Part, frozen=True):
    """The members that the ledger chose for a contract call or a jury. `roster` lists them. `beacon` seeds the order of
    the draw among `operators` operators. `passed_over` lists the providers that came earlier in this order, but had no
    valid offer."""

    roster: Roster
    passed_over: Members
    beacon: Bytes32
    operators: Count
    drawn_ms: Ms


class EscrowOpened(Value, frozen=True, tag="escrow_opened"):
    """Ledger event: the escrow of `agreement` holds `escrow_micro`. `beacon` is the seed of the draw; nobody knew it
    when the agreement was signed. For a contract call, `panel` has the members."""

    network: Hash
    agreement: Hash
    job: Job32
    beacon: Bytes32
    panel: PanelMembers | None
    escrow_micro: Micro
    height: Count
    time_ms: Ms
