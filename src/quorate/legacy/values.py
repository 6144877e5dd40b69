"""The job and receipt types of release 0.1.0. Their fields, bounds and type tags must never change."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final, Literal

import msgspec

from quorate.crypto.digests import value_digest
from quorate.errors import InvalidField
from quorate.model.job_parts.media_types import Media, require_media
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing import identity
from quorate.model.signing.identity import Suite
from quorate.model.signing.signature import Stamp
from quorate.model.units import (
    AMOUNT_MAX,
    COHORT_MAX,
    MIB,
    ROSTER_MAX,
    ROUNDS_MAX,
    Bytes32,
    Count,
    Fuel,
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

ID_BYTES: Final = 16
BALANCES_MAX: Final = 16
Id = Annotated[bytes, msgspec.Meta(min_length=ID_BYTES, max_length=ID_BYTES)]


class Balance(Part, frozen=True):
    account: Id
    amount_micro: Micro


class ContractCall(Part, frozen=True):
    contract: Hash
    state: Hash
    version: Count
    epoch: Count
    deposit_micro: Micro
    balances: Annotated[tuple[Balance, ...], msgspec.Meta(min_length=1, max_length=BALANCES_MAX)]

    def __post_init__(self) -> None:
        accounts = [balance.account for balance in self.balances]
        if accounts != sorted(set(accounts)):
            raise InvalidField("not in order, or one account twice", field="balances")
        own = self.balance(self.self_id)
        if own is None:
            raise InvalidField("without the contract's own", field="balances")
        if own < self.deposit_micro:
            raise InvalidField("more than the contract would then have", field="deposit_micro")
        if sum(balance.amount_micro for balance in self.balances) > AMOUNT_MAX:
            raise InvalidField("more than there can be", field="balances", limit=str(AMOUNT_MAX))

    @property
    def self_id(self) -> bytes:
        """The shortened id under which the contract sees its own account."""
        return bytes(self.contract[:ID_BYTES])

    def balance(self, account: bytes) -> int | None:
        """Return the balance of `account` that is passed to the call, or None if it is not passed."""
        return next((known.amount_micro for known in self.balances if known.account == account), None)


DEPENDENCIES_MAX = 16


class Program(Value, frozen=True, tag="program"):
    kind: Literal["bytecode", "wasm", "function", "container"]
    digest: Hash
    size_bytes: Count
    profile: Literal["pure", "command", "contract"]
    entry: Word
    wasm_tier: Literal["none", "light", "full"]
    dependencies: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=DEPENDENCIES_MAX)]

    def __post_init__(self) -> None:
        if not self.entry:
            raise InvalidField("empty", field="entry")
        if self.kind == "bytecode" and self.profile != "contract":
            raise InvalidField(self.profile, field="profile", limit="contract, for bytecode")
        if tuple(sorted(set(self.dependencies))) != self.dependencies:
            raise InvalidField("not a sorted set", field="dependencies")
        if self.digest in self.dependencies:
            raise InvalidField("the program is listed among them", field="dependencies")
        if self.dependencies and self.profile == "contract":
            raise InvalidField("given to a contract", field="dependencies")


CPU_CORES_MAX = 4096
GPU_UNITS_MAX = 4096


class Resources(Part, frozen=True):
    cpu_cores: Annotated[int, msgspec.Meta(ge=1, le=CPU_CORES_MAX)]
    storage_bytes: Count
    bandwidth_bytes_per_s: Count
    gpu_units: Annotated[int, msgspec.Meta(ge=0, le=GPU_UNITS_MAX)]


PLAIN = Resources(cpu_cores=1, storage_bytes=0, bandwidth_bytes_per_s=0, gpu_units=0)  # a job without special needs
ProofMethod = Literal["trust", "rerun", "quorum"]
Level = Literal["public", "private"]


class Proof(Part, frozen=True):
    method: ProofMethod
    replicas: Annotated[int, msgspec.Meta(ge=1, le=COHORT_MAX)]
    threshold: Annotated[int, msgspec.Meta(ge=0, le=COHORT_MAX)]
    one_in: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]  # one claim in this many is rerun

    def __post_init__(self) -> None:
        if self.method != "quorum" and self.replicas != 1:
            raise InvalidField(f"{self.replicas} with proof {self.method}", field="replicas", limit="1")
        if self.threshold > self.replicas:
            raise InvalidField(str(self.threshold), field="threshold", limit=f"at most replicas = {self.replicas}")
        if self.threshold and 2 * self.threshold <= self.replicas:
            raise InvalidField(str(self.threshold), field="threshold", limit=f"more than half of {self.replicas}")


class Timeouts(Part, frozen=True):
    match_ms: Ms
    transfer_ms: Ms
    run_ms: Ms
    verify_ms: Ms

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            if getattr(self, name) < 1:
                raise InvalidField("zero", field=name, limit="at least 1 ms")


class Policy(Part, frozen=True):
    require_post_quantum: bool
    jail_layers_min: Annotated[tuple[Word, ...], msgspec.Meta(max_length=8)]
    allow: Annotated[tuple[Word, ...], msgspec.Meta(max_length=8)]
    reputation_min: Annotated[int, msgspec.Meta(ge=0, le=10_000)]


ELEMENTS_MAX = 4096
ELEMENT_FUEL_MIN = 100_000
ARRAY_FUEL_MAX = 1 << 62
ARRAY_OUTPUT_BYTES_MAX = 64 * MIB


class ResourceLimits(Part, frozen=True):
    memory_bytes: Count
    fuel: FuelAmount
    run_ms: Ms
    output_bytes: Count

    def __post_init__(self) -> None:
        for name in self.__struct_fields__:
            if getattr(self, name) < 1:
                raise InvalidField(str(getattr(self, name)), field=name, limit="at least 1")


def array_fuel(limits: ResourceLimits, elements: int) -> Fuel:
    """Return the most fuel that an array job can be billed for."""
    return Fuel(elements * max(limits.fuel, ELEMENT_FUEL_MIN))


def require_bounded_sums(limits: ResourceLimits, elements: int) -> None:
    """Raise InvalidField if the limits of all elements together exceed the limits for an array."""
    for name, total, limit in (
        ("fuel", array_fuel(limits, elements), ARRAY_FUEL_MAX),
        ("output_bytes", elements * limits.output_bytes, ARRAY_OUTPUT_BYTES_MAX),
    ):
        if total > limit:
            raise InvalidField(f"{total} for {elements} elements", field=name, limit=f"{limit} in all")


class JobCore(Value, frozen=True, tag="job_core"):
    network: Hash
    requester: Node
    node: Node
    program: Program
    call: ContractCall | None
    arguments: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=4096)], ...], msgspec.Meta(max_length=64)]
    input_media: Media
    output_media: Media
    limits: ResourceLimits
    resources: Resources
    elements: Annotated[int, msgspec.Meta(ge=1, le=ELEMENTS_MAX)]
    result_key: KeyBytes
    ownership_key: KeyBytes
    privacy: Annotated[tuple[Literal["enclave", "shares", "split"], ...], msgspec.Meta(max_length=3)]
    privacy_level: Level
    proof: Proof
    budget_micro: Micro
    timeouts: Timeouts
    expires_ms: Ms
    regions: Annotated[tuple[Word, ...], msgspec.Meta(max_length=16)]
    priority: Annotated[int, msgspec.Meta(ge=0, le=9)]
    policy: Policy
    wrap_authority: Literal["client", "node"]
    dispute_disclosure: Literal["none", "jury"]
    nonce: Bytes32

    def __post_init__(self) -> None:
        require_media(self.input_media, "input_media")
        require_media(self.output_media, "output_media")
        if tuple(sorted(set(self.privacy))) != self.privacy:
            raise InvalidField("not a sorted set", field="privacy")
        if bool(self.result_key) != (self.privacy_level == "private"):
            raise InvalidField("needed by a private job and by no other", field="result_key")
        if bool(self.ownership_key) != (self.privacy_level == "private"):
            raise InvalidField("needed by a private job and by no other", field="ownership_key")
        if (self.call is not None) != (self.program.profile == "contract"):
            raise InvalidField("given by a call of a contract and by nothing else", field="call")
        if self.call is not None:
            self._require_plain_call()
        if self.is_array:
            require_bounded_sums(self.limits, self.elements)

    def _require_plain_call(self) -> None:
        """Raise InvalidField unless the contract call is public, is not an array, and has no arguments.

        A contract's state is public, and its calls run one after the other.
        """
        if self.privacy_level != "public" or self.privacy:
            raise InvalidField(self.privacy_level, field="privacy_level", limit="public, for a call of a contract")
        if self.elements != 1:
            raise InvalidField(str(self.elements), field="elements", limit="1, for a call of a contract")
        if self.arguments:
            raise InvalidField("given to a contract", field="arguments")

    @property
    def is_array(self) -> bool:
        return self.elements > 1

    @property
    def fuel_most(self) -> Fuel:
        """The most fuel that the whole job can be billed for."""
        return array_fuel(self.limits, self.elements) if self.is_array else self.limits.fuel


class Job(Value, frozen=True, tag="job"):
    core: JobCore
    input_digest: Hash
    input_bytes: Count
    pedersen: KeyBytes  # a Pedersen commitment to the input
    salted: KeyBytes  # a salted digest of the input
    key_commitment: KeyBytes
    out_key_commitment: KeyBytes
    ownership_proof: KeyBytes

    @property
    def private(self) -> bool:
        return self.core.privacy_level == "private"

    def __post_init__(self) -> None:
        for name in ("pedersen", "salted", "key_commitment", "out_key_commitment", "ownership_proof"):
            if bool(getattr(self, name)) != self.private:
                raise InvalidField("missing" if self.private else "given for a public job", field=name)


ExitCode = Annotated[int, msgspec.Meta(ge=-(1 << 31), lt=1 << 32)]


class Output(Value, frozen=True, tag="output"):
    size_max = 65 * MIB

    status: Word
    exit_code: ExitCode
    stdout: bytes


Each = msgspec.Meta(max_length=ELEMENTS_MAX)


class ElementOutcome(Part, frozen=True):
    status: Word
    exit_code: ExitCode
    output: bytes


class ArrayOutcome(Value, frozen=True, tag="array_outcome"):
    size_max = 65 * MIB

    outcomes: Annotated[tuple[ElementOutcome, ...], Each]


# What the parties signed ----------------------------------------------------------------------------------------------


class KeyBundle(Value, frozen=True, tag="key_bundle"):
    size_max = 4096

    suite: Suite
    ed25519: KeyBytes
    ml_dsa: KeyBytes

    def __post_init__(self) -> None:
        self.today()  # Validates the key sizes.

    def today(self) -> identity.KeyBundle:
        """Return the same keys as a current key bundle, with the same id."""
        return identity.KeyBundle(self.suite, Millis(0), self.ed25519, self.ml_dsa, dateless=True)


def node_id(bundle: KeyBundle) -> NodeId:
    return NodeId(value_digest(bundle))


Path = Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=40)]
Body = Annotated[bytes, msgspec.Meta(max_length=4 * MIB)]


class Signed(Value, frozen=True, tag="signed"):
    noun: Word  # the type tag of `body`
    body: Body
    signer: Node
    stamp: Hash  # the digest of the batch signature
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
        """Describe the first insufficient resource, as in `2 cores, the job asks for 4`, or return "" if none is."""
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
    """The providers that may be drawn for a job."""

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
    reserves: Annotated[int, msgspec.Meta(ge=0, le=ROSTER_MAX)]  # spare members in the draw, beyond those of all rounds
    timeouts: Timeouts
    price_max_micro: Micro
    attempt_max_micro: Micro
    bond_micro: Micro
    engine: Word
    ledger_trust: LedgerTrust
    audit_commitment: Hash  # the digest of `RoundClose.audit_seed`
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
    wrap: KeyBytes  # the input key, encrypted for the member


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
    fuel_bucket: FuelAmount  # the fuel used, rounded up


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
    audit_seed: Bytes32  # decides with the first commitment whether a result is rerun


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
    silent: Members  # the members that did not open their commitments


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
    """Always None, as release 0.1.0 had no proofs of runs. Code for current receipts reads this attribute."""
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
    stamps: Annotated[tuple[Stamp, ...], Many]  # batch signatures
