"""The messages between a client and the requester's node. They pass through the API, which authenticates the caller.
Everything that a third party must be able to verify is signed. `stamps` are the batch signatures of the signed parts,
and `bundles` the signers' public keys. A *wrap* is a job's key, encrypted for one recipient."""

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
    """One signed job, with the client's idempotency key (R14). If the key is empty, the job id is the key. `kept` is
    the content key of a private job, sealed for its owner's vault. `wrap` is the same key wrapped for the node, and is
    set only if the node runs the job itself (proof method `own`)."""

    job: Signed
    key: ClientKey
    name: Annotated[str, msgspec.Meta(max_length=NAME_CHARACTERS_MAX)]
    kept: KeptSecret
    wrap: KeyBytes


class JobSecrets(Value, frozen=True, tag="job_secrets"):
    """The data needed to decrypt a private job. `body` is the job as it was signed. `kept` is its key, sealed for its
    owner's vault. `granted` has a key wrapped for the recipient of each grant."""

    size_max = 8 * MIB
    body: bytes
    kept: KeptSecret
    granted: Annotated[tuple[KeyBytes, ...], Many]


class Submission(Value, frozen=True, tag="submission"):
    """Jobs to submit. The node saves all of them or none. `blobs` has small programs and inputs that the node lacks.
    The response may wait up to `wait_ms` for the draws of these jobs."""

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
    """A request about several jobs. The response may wait up to `wait_ms`."""

    jobs: Annotated[tuple[Job32, ...], Many]
    wait_ms: Count


class Await(Value, frozen=True, tag="await"):
    """A request for the states of jobs. The node responds when all have ended (with `final`: are settled), or after
    `wait_ms`. With `results`, the response includes the available results."""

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
    """The response to a submission, sent once the jobs are saved: their ids in the submitted order, and the draws that
    are already known."""

    size_max = 32 * MIB
    jobs: Annotated[tuple[Job32, ...], Many]
    draws: Draws


class MemberWrap(Part, frozen=True):
    member: Node
    sealed: WrapBytes


class JobWraps(Part, frozen=True):
    """One job's wrapped keys. For enclaves, `evidence` has an entry for each non-empty wrap, in the same order."""

    job: Job32
    wraps: Annotated[tuple[MemberWrap, ...], Many]
    evidence: Annotated[tuple[MemberEvidence, ...], Many]


class Wraps(Value, frozen=True, tag="wraps"):
    """The wrapped input keys of several jobs. The node saves them before it responds. After that, the jobs no longer
    need the client."""

    size_max = 32 * MIB
    jobs: Annotated[tuple[JobWraps, ...], Many]


class QuoteRequest(Value, frozen=True, tag="quote_request"):
    """A request for a price quote. In `core`, the keys and the nonce may be zero. `program` is the plan of a job on
    secret shares, and otherwise empty. `input_bytes` is the size of the input as it will be sent; it affects only a
    function's price, and may otherwise be 0. `colluders_per_mille` is the assumed share of colluding providers."""

    size_max = 13 * MIB
    core: JobCore
    program: ShownProgram
    input_bytes: Count
    colluders_per_mille: Annotated[int, msgspec.Meta(ge=0, le=1000)]
