"""The receipt of release 0.1.0, and what its parties signed. Fields and type tags are those of that release, for
ever."""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

import msgspec

from quorate.crypto.digests import value_digest
from quorate.legacy.job_values import (
    Proof,
    ResourceLimits,
    Resources,
    Timeouts,
)
from quorate.model import identity
from quorate.model.codec import Part, Value
from quorate.model.identity import Suite
from quorate.model.signature import Stamp
from quorate.model.units import (
    COHORT_MAX,
    MIB,
    ROSTER_MAX,
    ROUNDS_MAX,
    Bytes32,
    Count,
    FuelAmount,
    Hash,
    Job32,
    KeyBytes,
    Members,
    Micro,
    Millis,
    Ms,
    Node,
    NodeId,
    Word,
)


class KeyBundle(Value, frozen=True, tag="key_bundle"):
    size_max = 4096

    suite: Suite
    ed25519: KeyBytes
    ml_dsa: KeyBytes

    def __post_init__(self) -> None:
        self.today()  # checks the sizes

    def today(self) -> identity.KeyBundle:
        """The same keys in today's form, with the same id."""
        return identity.KeyBundle(self.suite, Millis(0), self.ed25519, self.ml_dsa, dateless=True)


def node_id(bundle: KeyBundle) -> NodeId:
    return NodeId(value_digest(bundle))


Path = Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=40)]
Body = Annotated[bytes, msgspec.Meta(max_length=4 * MIB)]


class Signed(Value, frozen=True, tag="signed"):
    noun: Word
    body: Body
    signer: Node
    stamp: Hash
    index: Count
    salt: bytes
    path: Path


class Proven(Value, frozen=True, tag="proven"):
    event: Body
    index: Count
    path: Path
    checkpoint: Signed


class Account(Part, frozen=True):
    bundle: KeyBundle
    role: Word
    balance_micro: Micro
    stake_micro: Micro


class Caps(Part, frozen=True):
    limits: ResourceLimits
    input_bytes: Count
    program_bytes: Count
    replicas: Count


class Windows(Part, frozen=True):
    commit_ms: Ms
    reveal_ms: Ms
    cancel_ms: Ms


class Genesis(Value, frozen=True, tag="genesis"):
    name: Word
    ledger: Annotated[tuple[KeyBundle, ...], msgspec.Meta(min_length=1, max_length=64)]
    suites: Annotated[tuple[Word, ...], msgspec.Meta(min_length=1, max_length=8)]
    caps: Caps
    windows: Windows
    bond_micro: Micro
    threshold: tuple[Count, Count]
    reputation_gate: Annotated[int, msgspec.Meta(ge=0, le=10_000)]
    accounts: Annotated[tuple[Account, ...], msgspec.Meta(max_length=4096)]
    epoch_ms: Annotated[int, msgspec.Meta(ge=1, le=31_536_000_000)]
    created_ms: Ms
    seed: Bytes32


class Checkpoint(Value, frozen=True, tag="checkpoint"):
    network: Hash
    height: Count
    size: Count
    root: Hash
    state: Hash
    time_ms: Ms
    sequencer: Node


DeviceClass = Literal["Minimal", "Community", "Gateway", "Backbone", "Inference"]
Words = Annotated[tuple[Word, ...], msgspec.Meta(max_length=32)]


class Prices(Part, frozen=True):
    base_micro: Micro
    per_mega_fuel_micro: Micro
    attempt_micro: Micro


class Offer(Value, frozen=True, tag="offer"):
    network: Hash
    provider: Node
    operator: Word
    prices: Prices
    seal_key: KeyBytes
    engine: Word
    capabilities: Words
    isolation: Words
    simulated: Words
    device_class: DeviceClass
    region: Word
    memory_bytes_max: Count
    fuel_max: FuelAmount
    cpu_cores: Count
    storage_bytes: Count
    stated_bandwidth_bytes_per_s: Count
    gpu_units: Count
    slots: Count
    issued_ms: Ms
    expires_ms: Ms

    def lacks(self, asked: Resources) -> str:
        """The first resource of which the machine has less than is asked, as `2 cores, the job asks for 4`; empty if it
        has enough of all."""
        for unit, has, wanted in (
            ("cores", self.cpu_cores, asked.cpu_cores),
            ("bytes of storage", self.storage_bytes, asked.storage_bytes),
            ("bytes per second as stated", self.stated_bandwidth_bytes_per_s, asked.bandwidth_bytes_per_s),
            ("GPUs", self.gpu_units, asked.gpu_units),
        ):
            if has < wanted:
                return f"{has} {unit}, the job asks for {wanted}"
        return ""


class RosterEntry(Part, frozen=True):
    offer: Hash
    provider: Node
    operator: Word
    weight: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]


class Roster(Value, frozen=True, tag="roster"):
    network: Hash
    entries: Annotated[tuple[RosterEntry, ...], msgspec.Meta(max_length=ROSTER_MAX)]


class LedgerTrust(Part, frozen=True):
    kind: Word
    sequencer: Node


class Agreement(Value, frozen=True, tag="agreement"):
    network: Hash
    job: Job32
    requester: Node
    node: Node
    roster: Hash
    proof: Proof
    rounds: Annotated[int, msgspec.Meta(ge=1, le=ROUNDS_MAX)]
    reserves: Annotated[int, msgspec.Meta(ge=0, le=ROSTER_MAX)]
    timeouts: Timeouts
    price_max_micro: Micro
    attempt_max_micro: Micro
    bond_micro: Micro
    engine: Word
    ledger_trust: LedgerTrust
    audit_commitment: Hash
    settle_by_ms: Ms


class EscrowOpened(Value, frozen=True, tag="escrow_opened"):
    network: Hash
    agreement: Hash
    job: Job32
    beacon: Bytes32
    escrow_micro: Micro
    height: Count
    time_ms: Ms


class Assignment(Value, frozen=True, tag="assignment"):
    network: Hash
    agreement: Hash
    round: Count
    member: Node
    cohort: Hash
    wrap: KeyBytes


class Ack(Value, frozen=True, tag="ack"):
    network: Hash
    agreement: Hash
    round: Count
    member: Node
    assignment: Hash
    refusal: Word


class Vote(Part, frozen=True):
    status: Word
    tag: Bytes32
    log_tag: Bytes32
    fuel_bucket: FuelAmount


class ClaimBody(Value, frozen=True, tag="claim_body"):
    vote: Vote
    result_digest: Hash
    result_bytes: Count
    log_digest: Hash
    log_bytes: Count
    memory_bucket_bytes: Count
    cpu_bucket_ms: Count
    in_bucket_bytes: Count
    out_bucket_bytes: Count
    isolation: Annotated[tuple[Word, ...], msgspec.Meta(max_length=16)]


class Commit(Value, frozen=True, tag="commit"):
    network: Hash
    agreement: Hash
    round: Count
    assignment: Hash
    member: Node
    commit: Hash


class RoundClose(Value, frozen=True, tag="round_close"):
    network: Hash
    agreement: Hash
    round: Count
    members: Members
    commits: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=COHORT_MAX)]
    salt: Bytes32
    audit_seed: Bytes32


class RoundAbort(Value, frozen=True, tag="round_abort"):
    network: Hash
    agreement: Hash
    round: Count
    reason: Word


class Opening(Value, frozen=True, tag="opening"):
    network: Hash
    agreement: Hash
    round: Count
    assignment: Hash
    member: Node
    body: ClaimBody
    nonce: Bytes32


class DeliveryAck(Value, frozen=True, tag="delivery_ack"):
    network: Hash
    agreement: Hash
    round: Count
    result_digest: Hash


class Tally(Part, frozen=True):
    round: Count
    outcome: Literal["accepted", "split", "short"]
    agreed: Members
    dissented: Members
    failed: Members
    silent: Members


class Verdict(Value, frozen=True, tag="verdict"):
    network: Hash
    agreement: Hash
    accepted: bool
    vote: Vote | None
    rule: Word
    reason: Word
    reexecuted: bool
    rounds: tuple[Tally, ...]


Reason = Literal["price", "attempt", "refund", "slash", "deposit", "transfer"]


class Payment(Part, frozen=True):
    source: Node
    account: Node
    amount_micro: Micro
    reason: Reason


class ReputationEvent(Part, frozen=True):
    account: Node
    kind: Literal["agreed", "attempted", "dissented", "withheld", "equivocated"]


class CallSettled(Part, frozen=True):
    contract: Hash
    result: Literal["applied", "read", "failed", "conflict", "unpayable", "unseen", "void"]
    state: Hash
    version: Count


class Settlement(Value, frozen=True, tag="settlement"):
    network: Hash
    agreement: Hash
    job: Job32
    cause: Literal["settle", "cancel", "expire", "force"]
    verdict: Hash
    accepted: bool
    call: CallSettled | None
    payments: Annotated[tuple[Payment, ...], msgspec.Meta(max_length=1024)]
    reputation: Annotated[tuple[ReputationEvent, ...], msgspec.Meta(max_length=1024)]
    height: Count
    time_ms: Ms
    note: Word


POSTED_RESULT_BYTES_MAX = 256 << 10
Many = msgspec.Meta(max_length=4096)


class RoundRecord(Part, frozen=True):
    round: Count
    assignments: Annotated[tuple[Signed, ...], Many]
    acks: Annotated[tuple[Signed, ...], Many]
    commits: Annotated[tuple[Signed, ...], Many]
    close: Signed | None
    abort: Signed | None
    openings: Annotated[tuple[Opening, ...], Many]


class Receipt(Value, frozen=True, tag="receipt"):
    size_max = 16 * MIB
    proved: ClassVar[None] = None
    """Readers of today's receipts ask this. Release 0.1.0 had no proofs of runs."""
    simulated: Annotated[tuple[Word, ...], Many]
    trust: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=512)], ...], Many]
    genesis: Genesis
    job: Signed
    offers: Annotated[tuple[Signed, ...], Many]
    roster: Roster
    agreement: Signed
    escrow: Proven
    rounds: Annotated[tuple[RoundRecord, ...], Many]
    delivery: Signed | None
    verdict: Verdict
    outcome: Annotated[bytes, msgspec.Meta(max_length=POSTED_RESULT_BYTES_MAX)]
    settlement: Proven | None
    bundles: Annotated[tuple[KeyBundle, ...], Many]
    stamps: Annotated[tuple[Stamp, ...], Many]
