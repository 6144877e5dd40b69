"""The messages between a client and the requester's node. They go through the API, which knows who calls.
Everything that others must believe is signed."""

from typing import Annotated

import msgspec

from quorate.model.agreement import Roster
from quorate.model.enclave import MemberEvidence
from quorate.model.job import JobCore
from quorate.model.job_listing import NAME_CHARACTERS_MAX
from quorate.model.program import ShownProgram
from quorate.model.serialization.codec import Part, Value
from quorate.model.shares.mpc_owners import WrapBytes
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import MIB, Count, Job32, KeyBytes, Node
from quorate.model.validators import Handovers

Many = msgspec.Meta(max_length=4096)
ClientKey = Annotated[str, msgspec.Meta(max_length=128)]
KeptSecret = Annotated[bytes, msgspec.Meta(max_length=80)]


class Order(Part, frozen=True):
    """One signed job, with the client's idempotency key (R14). If the key is empty, the job id is the key.
    `kept` is the content key of a private job, sealed for the vault of its owner. `wrap` has it for the node itself,
    and only if the node is to run the job (proof `own`)."""

    job: Signed
    key: ClientKey
    name: Annotated[str, msgspec.Meta(max_length=NAME_CHARACTERS_MAX)]
    kept: KeptSecret
    wrap: KeyBytes


class JobSecrets(Value, frozen=True, tag="job_secrets"):
    """What opens a private job. `body` is the job as it was signed. `kept` is sealed for the vault of its owner. Each
    of `granted` is wrapped for the recipient of a grant."""

    size_max = 8 * MIB
    body: bytes
    kept: KeptSecret
    granted: Annotated[tuple[KeyBytes, ...], Many]


class Submission(Value, frozen=True, tag="submission"):
    """Jobs to submit. The node saves all of them or none. `blobs` has small programs and inputs that the node lacks.
    The answer may wait up to `wait_ms` for the draws of these jobs."""

    size_max = 32 * MIB
    orders: Annotated[tuple[Order, ...], Many]
    stamps: Annotated[tuple[Stamp, ...], Many]
    bundles: Annotated[tuple[KeyBundle, ...], Many]
    blobs: Annotated[tuple[bytes, ...], Many]
    wait_ms: Count


class DeployOrder(Value, frozen=True, tag="deploy_order"):
    """A contract to deploy, signed by its deployer, with the bytes of its program and of its first state."""

    size_max = 32 * MIB
    deployment: Signed
    stamps: Annotated[tuple[Stamp, ...], Many]
    bundles: Annotated[tuple[KeyBundle, ...], Many]
    program: bytes
    state: bytes


class JobIds(Value, frozen=True, tag="job_ids"):
    """Asks about jobs. The answer may wait up to `wait_ms`."""

    jobs: Annotated[tuple[Job32, ...], Many]
    wait_ms: Count


class Await(Value, frozen=True, tag="await"):
    """Asks for the states of jobs. The answer comes when all jobs have ended (with `final`: are settled), or after
    `wait_ms`. With `results`, it includes the available results."""

    jobs: Annotated[tuple[Job32, ...], Many]
    wait_ms: Count
    final: bool
    results: bool


class Draw(Part, frozen=True):
    """The evidence that shows who was drawn for one job. The agreement names its roster by digest, and the roster names
    its offers."""

    job: Job32
    agreement: Signed
    escrow: Proven


class Draws(Value, frozen=True, tag="draws"):
    """Everything that the client needs before it wraps input keys for members. All of it is signed or proven, so the
    client need not trust the node. Evidence that several draws share is included once. If a job is missing, it has not
    been drawn yet or needs no wrapped keys."""

    size_max = 32 * MIB
    draws: Annotated[tuple[Draw, ...], Many]
    handovers: Handovers
    rosters: Annotated[tuple[Roster, ...], Many]
    offers: Annotated[tuple[Signed, ...], Many]
    bundles: Annotated[tuple[KeyBundle, ...], Many]
    stamps: Annotated[tuple[Stamp, ...], Many]


class Accepted(Value, frozen=True, tag="accepted"):
    """The job ids in the order of the submission, and the draws that are known already. The jobs are saved when the
    client gets this answer."""

    size_max = 32 * MIB
    jobs: Annotated[tuple[Job32, ...], Many]
    draws: Draws


class MemberWrap(Part, frozen=True):
    member: Node
    sealed: WrapBytes


class JobWraps(Part, frozen=True):
    """For a job in enclaves, `evidence` has that of each member whose wrap is not empty, in the same order."""

    job: Job32
    wraps: Annotated[tuple[MemberWrap, ...], Many]
    evidence: Annotated[tuple[MemberEvidence, ...], Many]


class Wraps(Value, frozen=True, tag="wraps"):
    """The wrapped input keys of several jobs. They are saved when the node has answered. After that, the jobs no longer
    need the client."""

    size_max = 32 * MIB
    jobs: Annotated[tuple[JobWraps, ...], Many]


class QuoteRequest(Value, frozen=True, tag="quote_request"):
    """The core of a job, in which keys and nonce may be zero, and the expected share of colluders in thousandths.
    `program` is the plan of members that compute together, and empty for other jobs. `input_bytes` is the size of the
    input as it will be sent. Only the price of a function depends on it; for other jobs it may be 0."""

    size_max = 13 * MIB
    core: JobCore
    program: ShownProgram
    input_bytes: Count
    colluders_per_mille: Annotated[int, msgspec.Meta(ge=0, le=1000)]
