"""The interface of a privacy tier, which decides who can read a job's data. `privacy/tiers/` implements it.

A tier has three sides. `OwnerSide` runs in the requester's client, and encrypts (seals) the input and decrypts (opens)
the result. `MemberSide` runs at a provider, and does the reverse. `PublicSide` has the checks that need no keys. Other
code uses the tier's methods and flags, and never branches on its name.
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
"""Decrypts a member's result or log, and returns the plaintext and its tag (its hash in votes). Raises BadSeal."""
OpenLive = Callable[[Digest, NodeId, bytes], bytes]
"""Decrypts the progress or live log that a member sent during its run. Raises BadSeal."""


@lru_cache(maxsize=4)
def _decode_job(body: bytes) -> Job:
    """Decode a job, with a cache because decrypting one result needs the job five times."""
    return decode(body, Job)


class JobKeys(NamedTuple):
    """The secrets of one private job. `body` is the encoded job as it was signed.

    `input_secret` has the content key and the salt, and is empty for a reader who was only granted the result.
    """

    body: bytes
    input_secret: bytes
    result_seed: bytes  # the seed of `seal_key`, which decrypts the result
    out_key: bytes  # the key for the tags of result and log; it can check an output, but not decrypt it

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
        return _decode_job(self.body)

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
    """A job that is ready to be signed.

    `blobs` has the input as it is sent: ciphertext, encrypted shares, or the plaintext of a public job. `keys` is None
    for a public job. `kept` is the input secret as protected by the owner's vault; the node stores it for the owner.
    """

    job: Job
    job_id: JobId
    body: bytes
    blobs: tuple[bytes, ...]
    keys: JobKeys | None
    kept: bytes = b""


class Place(NamedTuple):
    """Identifies one member's run of a job: the member, the agreement, and the member's decryption key.

    In a job on secret shares, `number` is the member's position in the draw, counted from 1, and `program` is the job's
    program, which lists the data owners if there are several.
    """

    member: NodeId
    agreement: Digest
    seal_key: SealKey
    number: int = 0
    program: bytes = b""


class OpenedInput(NamedTuple):
    """The plaintext input for the guest, and the secret that came with it (None for a public job).

    In a job on secret shares, `tag_key` is the key for the tags in votes, and `seeds` has a seed by peer number.
    """

    plaintext: bytes
    secret: InputSecret | None
    tag_key: bytes = b""
    seeds: Mapping[int, bytes] = MappingProxyType({})


class Sealed(NamedTuple):
    """The body of a member's claim, and the result and log blobs whose digests it contains."""

    body: ClaimBody
    result: bytes
    log: bytes


class PlanInputs(msgspec.Struct, frozen=True):
    """The input of a job on secret shares before it is split into shares. It never leaves the client.

    `arrays` has each input of the `plan` as little-endian 64-bit integers. With several data owners, `of_owners` has
    their encrypted shares for each member.
    """

    plan: bytes
    arrays: tuple[bytes, ...]
    of_owners: tuple[bytes, ...] = ()


class Dealing(NamedTuple):
    """The owner's secrets in a job on shares: the seed of the shares, a seed per pair of members, and their inputs."""

    seed: bytes
    pair_seeds: dict[tuple[int, int], bytes]
    parts: tuple[bytes, ...]


class OwnerSide(Protocol):
    """The steps of the requester's client. `blank_keys` are placeholders for the real keys in a price quote."""

    blank_keys: CoreKeys

    def seal(
        self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, seeds: JobSeeds, draw: RandomBytes
    ) -> SealedJob:
        """Encrypt the input with a new content key, and build the job (protocol message 2)."""

    def wrap(self, job: Job, keys: JobKeys, agreement: Digest, offer: Offer, number: int) -> bytes:
        """Return the encrypted input key for member `number` of a verified draw (protocol message 4)."""

    def input_in(self, job: Job, keys: JobKeys | None, blob: bytes) -> bytes:
        """Return the input's plaintext, to rerun the job. Only tiers whose `Tier.privacy` is empty need this."""
        raise InvalidField(
            "the input of this job cannot be read back, because its privacy tier does not support that", field="job"
        )

    def opener(self, outcome: Outcome, keys: JobKeys | None) -> OpenCopy:
        """Return the function that decrypts results (protocol message 10). Raises WrongKey for another job's keys."""

    def live_opener(self, keys: JobKeys | None) -> OpenLive: ...

    def dealing(self, keys: JobKeys, blobs: Sequence[bytes] = ()) -> Dealing:
        """Return the secrets of a job on shares, with its input `blobs` decrypted. A bad blob raises a PeerError."""
        raise InvalidField(
            "the members of this job did not compute on shares, so there is no secret-shared input to reconstruct",
            field="job",
        )

    def share_in(self, keys: JobKeys, number: int, output: Output) -> bytes:
        """Return the share of the result in `output`. Raises a PeerError unless member `number` produced it."""
        raise InvalidField(
            "the members of this job did not compute on shares, so its result has no secret shares to read", field="job"
        )


class MemberSide(Protocol):
    """The steps of a provider before and after a run (protocol messages 6 and 7)."""

    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        """Decrypt the input. Raises BadSeal or BadCommitment if it does not match the job's commitments."""

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed: ...

    def seal_live(self, job: Job, agreement: Digest, member: NodeId, data: bytes, draw: RandomBytes) -> bytes:
        """Return progress or a part of the live log in the form in which it is sent."""

    def self_test(self, draw: RandomBytes) -> bool:
        """Return whether the tier works on this machine."""


class PublicSide(Protocol):
    """The checks that nodes and readers of a receipt can make without any secret key."""

    def admit(self, job: Job) -> None:
        """Raise InvalidField if no member could work with the job's keys or input."""

    def verify(self, job: Job) -> None:
        """Raise a PeerError if a proof in the job is invalid."""

    def require_options(self, core: JobCore) -> None:
        """Raise a UserError for an option that this tier does not support."""
        return

    def session(self, core: JobCore, program: bytes) -> SessionQuote | None:
        """Return an estimate of the traffic between the members, or None if each member runs alone.

        Raises a QuorateError if `program` does not belong to the job, or if the members cannot run it.
        """
        return None

    def owners(
        self, core: JobCore, program: bytes, wraps: Sequence[bytes] = (), wording: Wording = SHOWN
    ) -> tuple[str, ...]:
        """Return lines that name the data owners and who learns the result, if the job has several owners.

        `wraps` has the encrypted keys that the members received.
        """
        return ()

    def unfit(self, offer: Offer) -> str:
        """Return why the provider cannot serve this tier, as the rest of "the provider ...", or an empty string."""

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        """Return the hash of `output` in a vote. Raises a PeerError if `disclosed`, a key from the owner, is wrong."""


class TierCells(NamedTuple):
    """A tier's row in the table that compares all tiers. Keep the texts short."""

    sees: str  # who can read the data
    one_dishonest: str  # what one dishonest party can do
    two_dishonest: str
    hardware: str
    extra_work: str


class TierWords(NamedTuple):
    """The texts that describe a tier to users.

    All may be reworded, because receipts use frozen copies (`model/sentences/frozen_sentences.py`).
    """

    summary: str
    """The description in lists of all tiers."""
    compared: TierCells
    note: str
    """Who can read the data, as the command line prints it at submission. May contain the placeholder `{providers}`."""
    who_sees: str
    asked: str
    """How many members saw the job, with the placeholders `{asked}` and `{drawn}`."""
    dispute: str
    """The consequences if a wrong result was accepted (protocol R12)."""
    others_see: tuple[str, ...] = ()
    caveats: tuple[str, ...] = ()
    split: str = ""
    """The receipt's sentence about a job on secret shares, with the placeholder `{operators}`."""
    warning: str = ""
    """The first line that the command line prints about such a job."""


class Tier(NamedTuple):
    """A privacy tier, which a job selects with its `level` and `privacy` fields.

    If `wraps_keys` is set, the job waits after the draw until the client has encrypted the input key for each member,
    and only those members can read the input. `results` is the number of members whose results the client needs. A
    provider offers the tier if its self-test has confirmed the `capability`.
    """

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
    """The family of the enclave in which `member` runs, or empty. With an enclave, the client encrypts only to attested
    keys, and each claim needs attestation evidence (`privacy/enclave_evidence.py`)."""
    consumer_class: str = "Minimal"
    """The lowest device class that the requester's node must have to accept such a job."""
    is_split: bool = False
    """Whether the job runs only the middle layers of a model."""
    follows_shares: bool = False
    """Whether the client first runs a job on shares. Users select such a tier; no job names it (`tiers.CHAINS`)."""
    step_ms: int = 0
    """If not 0, the job hides its timing: clients submit only at multiples of this interval, and a member sends no
    progress and delays its result to a multiple of it."""

    @property
    def simulated(self) -> tuple[str, ...]:
        return (self.enclave,) if self.enclave.startswith(SIMULATED) else ()

    @property
    def returns_large_files(self) -> bool:
        """Whether a result can have large files. Tiers that promise more than `sealed` do not allow them, because their
        size is visible and the member's node encrypts them."""
        return not self.privacy

    @property
    def is_joint(self) -> bool:
        """Whether the members compute together, each on its own share of the input.

        They are then drawn from different neighbourhoods (groups of related operators). There is one round and no
        reserve member, because no share may go to a second member.
        """
        return self.results > 1
