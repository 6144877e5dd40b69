"""A privacy tier says who can read the data of a job. Each one is a file in `privacy/tiers/`.

A tier has three sides. The owner's client seals the input and opens the result. A member opens the input and seals the
result. Everybody else checks what can be checked without keys. Other code asks the tier; it never asks for its name.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from types import MappingProxyType
from typing import Literal, NamedTuple, Protocol

import msgspec

from quorate.crypto.digests import body_digest
from quorate.crypto.sealing import InputSecret, out_key
from quorate.crypto.signing import RandomBytes
from quorate.crypto.vault import JobSeeds
from quorate.crypto.wrapping import SealKey
from quorate.errors import InvalidField
from quorate.execute.engine import Execution
from quorate.model.claim import ClaimBody
from quorate.model.demands import SIMULATED, Level
from quorate.model.job import Job, JobCore, PrivacyWord
from quorate.model.offer import Offer
from quorate.model.outcome import Outcome
from quorate.model.responses.views import SessionQuote
from quorate.model.runs.output import Output
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, JobId, NodeId

OutputPart = Literal["result", "log"]
OpenCopy = Callable[[OutputPart, NodeId, bytes], tuple[bytes, Digest]]
"""Opens the copy that a member has delivered. Returns its plain bytes and their tag. Raises BadSeal."""
OpenLive = Callable[[Digest, NodeId, bytes], bytes]
"""Opens what a member of an agreement has sent during its run. Raises BadSeal."""


@lru_cache(maxsize=4)
def _own_job(body: bytes) -> Job:
    """Opening one result asks for its job five times."""
    return decode(body, Job)


class JobKeys(NamedTuple):
    """The secrets of one private job. `body` is the job as it was signed. `input_secret` is the content key and the
    salt; it is empty for somebody who was only granted the result."""

    body: bytes
    input_secret: bytes
    result_seed: bytes
    out_key: bytes

    @classmethod
    def of_owner(cls, body: bytes, input_secret: bytes, result_seed: bytes) -> JobKeys:
        return cls(body, input_secret, result_seed, out_key(InputSecret.from_bytes(input_secret).content_key))

    def __repr__(self) -> str:
        return f"JobKeys({self.job_id.hex()[:16]})"

    @property
    def job_id(self) -> JobId:
        return JobId(body_digest("job", self.body))

    @property
    def job(self) -> Job:
        return _own_job(self.body)

    @property
    def secret(self) -> InputSecret:
        return InputSecret.from_bytes(self.input_secret)

    @property
    def seal_key(self) -> SealKey:
        return SealKey(self.result_seed)


class CoreKeys(NamedTuple):
    """The public keys in the core of a job."""

    result_key: bytes = b""
    ownership_key: bytes = b""


class SealedJob(NamedTuple):
    """A job that is ready to be signed. `blobs` has its input as it is sent: ciphertext, the sealed parts, or the
    plain bytes of a public job. A public job has no keys. The node keeps `kept` for the owner's vault."""

    job: Job
    job_id: JobId
    body: bytes
    blobs: tuple[bytes, ...]
    keys: JobKeys | None
    kept: bytes = b""


class Place(NamedTuple):
    """The place of a run: the executor, its seal key, and the agreement. Where each member has its own input,
    `number` is its place in the draw, from 1 on, and `program` says whose inputs are in it."""

    member: NodeId
    agreement: Digest
    seal_key: SealKey
    number: int = 0
    program: bytes = b""


class OpenedInput(NamedTuple):
    """The plaintext input for the guest, and the secret that came with it (None for a public job). A member of a
    session also gets the key of the votes, and a seed for each peer, by the peer's number."""

    plaintext: bytes
    secret: InputSecret | None
    tag_key: bytes = b""
    seeds: Mapping[int, bytes] = MappingProxyType({})


class Sealed(NamedTuple):
    """The body of the claim about an execution, and the two blobs that it names."""

    body: ClaimBody
    result: bytes
    log: bytes


class PlanInputs(msgspec.Struct, frozen=True):
    """The plain input of a session, before it is dealt: the plan, and each of its inputs as little-endian integers of
    64 bits. It never leaves the client. With several owners, `of_owners` has their sealed parts for each place."""

    plan: bytes
    arrays: tuple[bytes, ...]
    of_owners: tuple[bytes, ...] = ()


class Dealing(NamedTuple):
    """What the owner knows about a session: the seed of its shares, the seed of each pair of places, and the parts."""

    seed: bytes
    pair_seeds: dict[tuple[int, int], bytes]
    parts: tuple[bytes, ...]


class OwnerSide(Protocol):
    """What the requester's client does. `blank_keys` stand for the real keys in a quote."""

    blank_keys: CoreKeys

    def seal(
        self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, seeds: JobSeeds, draw: RandomBytes
    ) -> SealedJob:
        """Makes the job, with a new content key each time (protocol message 2)."""

    def wrap(self, job: Job, keys: JobKeys, agreement: Digest, offer: Offer, number: int) -> bytes:
        """What the member in place `number` of a verified draw needs to open the input (protocol message 4)."""

    def input_in(self, job: Job, keys: JobKeys | None, blob: bytes) -> bytes:
        """The plain input, for a second run. Only jobs without a word of `privacy` need it."""
        raise InvalidField(
            "the input of this job cannot be read back, because its privacy tier does not support that", field="job"
        )

    def opener(self, outcome: Outcome, keys: JobKeys | None) -> OpenCopy:
        """Raises WrongKey if `keys` are not those of the job (protocol message 10)."""

    def live_opener(self, keys: JobKeys | None) -> OpenLive: ...

    def dealing(self, keys: JobKeys, blobs: Sequence[bytes] = ()) -> Dealing:
        """The secrets of a session, and what its sealed parts `blobs` hold. Raises a PeerError for a wrong blob."""
        raise InvalidField(
            "the members of this job did not compute on shares, so there is no secret-shared input to reconstruct",
            field="job",
        )

    def share_in(self, keys: JobKeys, number: int, output: Output) -> bytes:
        """The share of the result. Raises a PeerError unless the member at this place has made `output`."""
        raise InvalidField(
            "the members of this job did not compute on shares, so its result has no secret shares to read", field="job"
        )


class MemberSide(Protocol):
    """What a provider does before and after a run (protocol messages 6 and 7)."""

    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        """Raises BadSeal or BadCommitment if the input is not what the job has committed to."""

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed: ...

    def seal_live(self, job: Job, agreement: Digest, member: NodeId, data: bytes, draw: RandomBytes) -> bytes:
        """Progress or a part of the live log, as it is sent."""

    def self_test(self, draw: RandomBytes) -> bool:
        """Whether the tier works on this machine."""


class PublicSide(Protocol):
    """What nodes and readers of a receipt can check."""

    def admit(self, job: Job) -> None:
        """Raises InvalidField if no member could work with the job's keys or input."""

    def verify(self, job: Job) -> None:
        """Raises a PeerError if a proof in the job is wrong."""

    def require_options(self, core: JobCore) -> None:
        """Raises a UserError for an option that this tier cannot honour."""
        return

    def session(self, core: JobCore, program: bytes) -> SessionQuote | None:
        """What the members will exchange, or None if each runs alone. Raises a QuorateError if `program` is not that of
        the job, or if they cannot run it."""
        return None

    def owners(
        self, core: JobCore, program: bytes, wraps: Sequence[bytes] = (), wording: Wording = SHOWN
    ) -> tuple[str, ...]:
        """Who owns the data and who learns the answer, if there are several owners. The members got `wraps`."""
        return ()

    def unfit(self, offer: Offer) -> str:
        """Why the provider cannot serve this tier, or an empty text. The text continues "the provider ..."."""

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        """The tag of `output` in a vote. `disclosed` is the key that the owner gave the reader. Raises a PeerError if
        it is wrong."""


class TierCells(NamedTuple):
    """The cells of a tier in the table of all tiers. Keep them short."""

    sees: str
    one_dishonest: str
    two_dishonest: str
    hardware: str
    extra_work: str


class TierWords(NamedTuple):
    """What people are told. A receipt carries frozen copies of some (`model/sentences/frozen_sentences.py`), so all may
    be reworded."""

    summary: str
    """For lists of all tiers."""
    compared: TierCells
    note: str
    """For the command line, when a job is submitted: who can read what was sent. It may have the place
    `{providers}`."""
    who_sees: str
    asked: str
    """How many members saw the job. It has the places `{asked}` and `{drawn}`."""
    dispute: str
    """What happens if a wrong result was accepted (R12)."""
    others_see: tuple[str, ...] = ()
    caveats: tuple[str, ...] = ()
    split: str = ""
    """For the receipt of a session. It has the place `{operators}`."""
    warning: str = ""
    """The first line that the command line prints about such a job."""


class Tier(NamedTuple):
    """A job asks for this tier with `level` and `privacy`. If the tier `wraps_keys`, the job waits after the draw until
    the client has given each member its key, and only those members can read the input. The client needs the `results`
    of so many members. A provider offers the words of `privacy` if its self-test has shown the `capability`."""

    name: str
    level: Level
    privacy: tuple[PrivacyWord, ...]
    wraps_keys: bool
    owner: OwnerSide
    member: MemberSide
    public: PublicSide
    words: TierWords
    results: int = 1
    capability: str = ""
    enclave: str = ""
    """The family of the enclave in which the member's side runs, or empty. The client then wraps only for keys that
    evidence vouches for, and each claim needs final evidence (`privacy/enclave_evidence.py`)."""
    consumer_class: str = "Minimal"
    """The least device class of a node that takes such a job from its user."""
    is_split: bool = False
    """Whether the job is the middle of a model."""
    follows_shares: bool = False
    """Whether the client first runs a job on shares. No job names such a tier: see `CHAINS`."""
    step_ms: int = 0
    """If not 0, the job hides its usage. Clients send such jobs only at multiples of this time. A member tells nothing
    during the run, and answers after a multiple of it."""

    @property
    def simulated(self) -> tuple[str, ...]:
        return (self.enclave,) if self.enclave.startswith(SIMULATED) else ()

    @property
    def returns_large_files(self) -> bool:
        """Whether a result can have large files. Their size is visible, and the member's node seals them, so no tier
        that promises more than sealing allows them."""
        return not self.privacy

    @property
    def is_joint(self) -> bool:
        """Whether the members compute together, each on its own part of the input. They are then of different
        neighbourhoods. There is one round and no reserve, because no part may go to a second member."""
        return self.results > 1
