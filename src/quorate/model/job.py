"""The job that a requester submits. It is sealed and signed before anyone else sees it (message 2, R2, R3, R10).

A job with several elements is an array: it runs one program over several inputs, with one agreement, one vote and one
settlement. The job's limits apply to each element, and their sum over all elements is limited too.
"""

from typing import Annotated, Literal

import msgspec

from quorate.errors import Fix, InvalidField, Options
from quorate.model.buying import Buy
from quorate.model.contracts.contract_call import ContractCall
from quorate.model.demands import Demands, Level, Proof, Timeouts
from quorate.model.dispute import Dispute
from quorate.model.job_parts.dataset import JOB_SETS_MAX, DataUse, stored_bytes
from quorate.model.job_parts.job_labels import Cause, JobLabels, require_labels
from quorate.model.job_parts.media_types import Media, require_media
from quorate.model.job_parts.model_split import SplitTerms
from quorate.model.job_parts.resources import PLAIN, Resources
from quorate.model.program import DEPENDENCIES_MAX, Program
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import (
    LOG_BYTES_MAX,
    MIB,
    Bytes32,
    Count,
    Digest,
    Fuel,
    FuelAmount,
    Hash,
    KeyBytes,
    Micro,
    Millis,
    Ms,
    Node,
    NodeId,
    Word,
)

PrivacyWord = Literal["enclave", "padded", "shares", "split"]
INPUT_BYTES_MAX = 64 * MIB
PARTS = 3  # the inputs of a job on secret shares, one for each member
ELEMENTS_MAX = 4096
ELEMENT_FUEL_MIN = 100_000
"""The minimum fuel billed for an element of an array. It pays for the new WebAssembly store that each element needs."""
ARRAY_FUEL_MAX = 1 << 62
"""The maximum fuel of a whole array, chosen so that the sum still fits into a `FuelAmount` after rounding up."""
ARRAY_OUTPUT_BYTES_MAX = 64 * MIB
ARRAY_LOG_BYTES_MAX = 4 * MIB


class JobLimits(Part, frozen=True):
    """Hard limits of one run. Defaults of the network: 64 MiB, 10^10 fuel, 30 s, 1 MiB of output."""

    memory_bytes: Count
    fuel: FuelAmount
    run_ms: Ms
    output_bytes: Count

    def __post_init__(self) -> None:
        """Every field is at least 1."""
        for name in self.__struct_fields__:
            if getattr(self, name) < 1:
                raise InvalidField(
                    f"a job's limit cannot be {getattr(self, name)}",
                    field=name,
                    limit="at least 1",
                    fix=Fix("set ", Options(name), " to a positive number"),
                )


DEFAULT_LIMITS = JobLimits(memory_bytes=64 * MIB, fuel=10**10, run_ms=30_000, output_bytes=MIB)  # type: ignore[arg-type]
ELEMENT_FUEL_DEFAULT = 10**9
"""The default for elements of an array is lower, so that the default budget covers thousands of them."""


def array_fuel(limits: JobLimits, elements: int) -> Fuel:
    """Return the most fuel that an array can be billed for."""
    return Fuel(elements * max(limits.fuel, ELEMENT_FUEL_MIN))


def require_bounded_sums(limits: JobLimits, elements: int) -> None:
    """Raise InvalidField if the limits of all elements add up to more than an array may use."""
    for name, unit, total, limit in (
        ("fuel", "units", array_fuel(limits, elements), ARRAY_FUEL_MAX),
        ("output_bytes", "bytes", elements * limits.output_bytes, ARRAY_OUTPUT_BYTES_MAX),
    ):
        if total > limit:
            raise InvalidField(
                f"the limit adds up to {total} for {elements} elements, which is too much for one job",
                field=name,
                limit=f"{limit} in all",
                fix=Fix("lower ", Options(name), f" to {limit // elements} {unit} or submit fewer elements"),
            )


NO_PRIORITY = 0
"""The only valid priority, because no provider gives one job priority over another."""


def demand_on_members(regions: tuple[str, ...], resources: Resources, demands: Demands) -> str:
    """Return the name of the first field that restricts who may run the job, or an empty string. A contract call must
    have no such field: the caller may not choose the members, whose result affects other people's money and state."""
    asked = {
        "regions": bool(regions),
        "operators": bool(demands.operators or demands.shunned),
        "resources": resources != PLAIN,
        "jail_layers_min": bool(demands.jail_layers_min),
        "reputation_min": bool(demands.reputation_min),
        "no_ray": demands.no_ray,
        "bond": bool(demands.bond_micro),
        "require_post_quantum": demands.require_post_quantum,
    }
    return next((name for name, given in asked.items() if given), "")


class JobCore(Value, frozen=True, tag="job_core"):
    """The part of a job that all seals and proofs refer to.

    - `requester` owns and pays for the job. `node` signs the agreement, the assignments and the closing of rounds.
    - `elements` is 1 for an ordinary job. If it is higher, the input is an `ArrayInput`. A public job has empty keys.
    - With a `call`, the program is a deployed contract, the input is a `CallArguments`, and the job is public.
    - The guest's clock begins at `started_ms`. `data` names the data sets of the sealed input, in their order.
    - A job that `disputes` another job is a copy of it, for a jury. A job with a `cause` is a step of a clause's case.
    - Without `buy`, the job buys at the providers' posted prices.
    - If the program is sealed, `sealed_modules` has the digests of the ciphertexts that replace the last entries of
      `program.modules` (the program, then its dependencies).
    - With `scratch_bytes`, the files that the run writes are on the provider's disk, and may take that many bytes. They
      then do not count as memory.
    - With `votes_on_files`, the vote covers only the exit code and the files that the input's `vote_on` names.
    - `segment` is the job's number in a chain, counted from 1, or 0 if it is not part of one.
    """

    network: Hash
    requester: Node
    node: Node
    program: Program
    call: ContractCall | None
    disputes: Dispute | None
    cause: Cause | None
    labels: JobLabels
    arguments: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=4096)], ...], msgspec.Meta(max_length=64)]
    input_media: Media
    output_media: Media
    data: Annotated[tuple[DataUse, ...], msgspec.Meta(max_length=JOB_SETS_MAX)]
    limits: JobLimits
    resources: Resources
    elements: Annotated[int, msgspec.Meta(ge=1, le=ELEMENTS_MAX)]
    result_key: KeyBytes  # the public key to which members encrypt the result and the log
    ownership_key: KeyBytes  # the public key for `Job.ownership_proof`
    privacy: Annotated[tuple[PrivacyWord, ...], msgspec.Meta(max_length=3)]
    privacy_level: Level
    split: SplitTerms | None
    proof: Proof
    budget_micro: Micro
    buy: Buy | None
    timeouts: Timeouts
    started_ms: Ms
    expires_ms: Ms
    regions: Annotated[tuple[Word, ...], msgspec.Meta(max_length=16)]
    priority: Annotated[int, msgspec.Meta(ge=0, le=9)]
    demands: Demands
    wrap_authority: Literal["client", "node"]  # who encrypts the input's key for the members
    dispute_disclosure: Literal["none", "jury"]  # whether a jury may read a private job
    nonce: Bytes32
    sealed_modules: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=1 + DEPENDENCIES_MAX), Since(12)] = ()
    scratch_bytes: Annotated[Count, Since(14)] = 0
    votes_on_files: Annotated[bool, Since(14)] = False
    segment: Annotated[Count, Since(14)] = 0

    def __post_init__(self) -> None:
        """A media type is empty, or `type/subtype` in lower case. `privacy` is a sorted set. A private job has
        `result_key` and `ownership_key`; no other job has either. `call` is given for the profile `contract`, and only
        then. A call is public, with one element and without `privacy` or `arguments`. The limits of all elements of an
        array add up to at most 2^62 fuel and 64 MiB of output. `split` is given if `privacy` has that word, and only
        then. A job with a `cause` has every label."""
        require_labels(self.cause, self.labels)
        require_media(self.input_media, "input_media")
        require_media(self.output_media, "output_media")
        if tuple(sorted(set(self.privacy))) != self.privacy:
            raise InvalidField(
                "the job's privacy tiers are not a sorted set: they are out of order, or one appears twice",
                field="privacy",
            )
        if (self.split is not None) != ("split" in self.privacy):
            raise InvalidField(
                "this field is required for a job with privacy split, and not allowed for any other", field="split"
            )
        if bool(self.result_key) != (self.privacy_level == "private"):
            raise InvalidField(
                "this field is required for a private job, and not allowed for any other", field="result_key"
            )
        if bool(self.ownership_key) != (self.privacy_level == "private"):
            raise InvalidField(
                "this field is required for a private job, and not allowed for any other", field="ownership_key"
            )
        if (self.call is not None) != (self.program.profile == "contract"):
            raise InvalidField(
                "this field is required for a call of a contract, and not allowed for any other job", field="call"
            )
        if self.call is not None:
            self._require_plain_call()
        if self.is_array:
            require_bounded_sums(self.limits, self.elements)

    def _require_plain_call(self) -> None:
        """Require a contract call to be public and have one element: contract state is public, and calls are serial."""
        if self.privacy_level != "public" or self.privacy:
            raise InvalidField(
                f"a call of a contract cannot be {self.privacy_level} or have a privacy tier",
                field="privacy_level",
                limit="public, for a call of a contract",
            )
        if self.elements != 1:
            raise InvalidField(
                f"a call of a contract cannot be an array of {self.elements} elements",
                field="elements",
                limit="1, for a call of a contract",
            )
        if self.arguments:
            raise InvalidField(
                "a call of a contract accepts no command-line arguments",
                field="arguments",
                fix="pass them as the input of the call",
            )

    @property
    def module_blobs(self) -> tuple[Digest, ...]:
        """The digest of the blob that is stored and sent for each of `program.modules`."""
        modules = self.program.modules
        sealed = self.sealed_modules[: len(modules)]
        return modules[: len(modules) - len(sealed)] + sealed

    @property
    def is_drawn_by_ledger(self) -> bool:
        """Whether the ledger chooses the members, so that the job has no roster and one round."""
        return self.call is not None or self.disputes is not None

    @property
    def effective_call(self) -> ContractCall | None:
        """The contract call, or None for a jury's job, which repeats the call without changing the contract."""
        return None if self.disputes else self.call

    @property
    def sender(self) -> NodeId:
        """The account that a contract sees as its caller."""
        return self.disputes.sender if self.disputes else self.requester

    @property
    def is_array(self) -> bool:
        return self.elements > 1

    @property
    def data_stored_bytes(self) -> int:
        """The disk space that the data sets take on a member's machine."""
        return sum(stored_bytes(use.size_bytes) for use in self.data)

    @property
    def fuel_most(self) -> Fuel:
        """The most fuel that the whole job can be billed for."""
        return array_fuel(self.limits, self.elements) if self.is_array else self.limits.fuel

    @property
    def fuel_least(self) -> Fuel:
        """The least fuel that the whole job is billed for."""
        return Fuel(self.elements * ELEMENT_FUEL_MIN if self.is_array else 1)

    @property
    def run_ms_most(self) -> Millis:
        """The longest that a member may run the job. For an array, this is the time for all elements together."""
        if not self.is_array:
            return self.limits.run_ms
        return Millis(min(self.timeouts.run_ms, self.elements * self.limits.run_ms))

    @property
    def log_bytes(self) -> int:
        """How many bytes are kept of the log of each element."""
        return min(LOG_BYTES_MAX, ARRAY_LOG_BYTES_MAX // self.elements)


class InputPart(Part, frozen=True):
    """One member's input, in a job whose members get different inputs: the sealed blob, the salted commitment to the
    plain bytes, and the commitment to its key."""

    digest: Hash
    size_bytes: Count
    salted: Hash
    key_commitment: Hash


class Job(Value, frozen=True, tag="job"):
    """The job's core, and everything that depends on the core's digest: the input blob, both commitments to the input,
    the key commitments and the ownership proof. For a public job, only `input_digest` and `input_bytes` are set. The
    job id is the digest of this value. With `parts`, `input_digest` is the digest of their list and names no blob, and
    `input_bytes` is the size of the largest part. `module_keys` has the keys of the core's `sealed_modules`, encrypted
    for the holders of the content key."""

    core: JobCore
    input_digest: Hash
    input_bytes: Count
    parts: Annotated[tuple[InputPart, ...], msgspec.Meta(max_length=PARTS)]
    pedersen: KeyBytes  # the Pedersen commitment to the input
    salted: KeyBytes  # the other commitment to the input, a salted digest
    key_commitment: KeyBytes  # the commitment to the input's key
    out_key_commitment: KeyBytes
    ownership_proof: KeyBytes  # proves knowledge of the commitment's opening and of the ownership key
    module_keys: Annotated[bytes, msgspec.Meta(max_length=1024), Since(12)] = b""

    @property
    def inputs(self) -> tuple[Digest, ...]:
        """The digests of the input blobs: a single one, or one for each of the `parts`."""
        return tuple(part.digest for part in self.parts) or (self.input_digest,)

    def input_of(self, number: int) -> Digest:
        """Return the digest of the input blob for the member at position `number` of the draw, counted from 1."""
        return self.parts[number - 1].digest if self.parts else self.input_digest

    @property
    def stored_bytes_most(self) -> int:
        """The most bytes that a member has to store for the job: program, input and outputs."""
        core = self.core
        return core.program.size_bytes + self.input_bytes + core.elements * core.limits.output_bytes

    @property
    def private(self) -> bool:
        return self.core.privacy_level == "private"

    def __post_init__(self) -> None:
        """A private job has all four commitments and the ownership proof. In other jobs they are empty."""
        for name in ("pedersen", "salted", "key_commitment", "out_key_commitment", "ownership_proof"):
            if bool(getattr(self, name)) != self.private:
                raise InvalidField(
                    "this field is missing from a private job"
                    if self.private
                    else "a public job must not have this field",
                    field=name,
                    fix="include commitment, ownership proof and encryption together, and only in a private job",
                )
