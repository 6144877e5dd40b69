"""A privacy tier says who can read the data of a job. Each one is a file in `privacy/tiers/`.

A tier has three sides. The owner's client seals the input and opens the result. A member opens the input and seals the
result. Everybody else checks what can be checked without keys. Other code asks the tier; it never asks for its name.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Literal, NamedTuple, Protocol

import msgspec

from quorate.crypto.digests import body_digest
from quorate.crypto.sealing import InputSecret, out_key
from quorate.crypto.signing import RandomBytes
from quorate.crypto.wrapping import SealKey
from quorate.execute.engine import Execution
from quorate.model.claim import ClaimBody
from quorate.model.codec import Value, decode
from quorate.model.demands import Level
from quorate.model.job import Job, JobCore, PrivacyWord
from quorate.model.offer import Offer
from quorate.model.outcome import Outcome
from quorate.model.units import KIB, Bytes32, Digest, JobId, NodeId

OutputPart = Literal["result", "log"]
OpenCopy = Callable[[OutputPart, NodeId, bytes], tuple[bytes, Digest]]
"""Opens the copy that a member has delivered. Returns its plain bytes and their tag. Raises BadSeal."""
OpenLive = Callable[[Digest, NodeId, bytes], bytes]
"""Opens what a member of an agreement has sent during its run. Raises BadSeal."""
SecretBytes = Annotated[bytes, msgspec.Meta(max_length=1024)]


class JobKeys(Value, frozen=True, tag="job_keys"):
    """The content of a key file. `body` is the job as it was signed, `input_secret` the content key and the salt,
    `result_key` a seal key file."""

    size_max = 64 * KIB

    body: bytes
    input_secret: SecretBytes
    result_key: SecretBytes
    ownership_secret: Bytes32

    def __repr__(self) -> str:
        return f"JobKeys({self.job_id.hex()[:16]})"

    @property
    def job_id(self) -> JobId:
        return JobId(body_digest("job", self.body))

    @property
    def job(self) -> Job:
        return decode(self.body, Job)

    @property
    def secret(self) -> InputSecret:
        return InputSecret.from_bytes(self.input_secret)

    @property
    def out_key(self) -> bytes:
        return out_key(self.secret.content_key)

    @property
    def seal_key(self) -> SealKey:
        return SealKey.from_bytes(self.result_key)


class CoreKeys(NamedTuple):
    """The public keys in the core of a job."""

    result_key: bytes = b""
    ownership_key: bytes = b""


class SealedJob(NamedTuple):
    """A job that is ready to be signed. `blob` is its input as it is sent: ciphertext, or the plain bytes of a public
    job. A public job has no keys."""

    job: Job
    job_id: JobId
    body: bytes
    blob: bytes
    keys: JobKeys | None


class Place(NamedTuple):
    """The place of a run: the executor, its seal key, and the agreement."""

    member: NodeId
    agreement: Digest
    seal_key: SealKey


class OpenedInput(NamedTuple):
    """The plaintext input for the guest, and the secret that came with it (None for a public job)."""

    plaintext: bytes
    secret: InputSecret | None


class Sealed(NamedTuple):
    """The body of the claim about an execution, and the two blobs that it names."""

    body: ClaimBody
    result: bytes
    log: bytes


class OwnerSide(Protocol):
    """What the requester's client does. `blank_keys` stand for the real keys in a quote."""

    blank_keys: CoreKeys

    def seal(self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, draw: RandomBytes) -> SealedJob:
        """Makes the job, with new keys each time (protocol message 2)."""

    def wrap(self, job: Job, keys: JobKeys, agreement: Digest, offer: Offer) -> bytes:
        """What one member of a verified draw needs to open the input (protocol message 4)."""

    def opener(self, outcome: Outcome, keys: JobKeys | None) -> OpenCopy:
        """Raises WrongKey if `keys` are not those of the job (protocol message 10)."""

    def live_opener(self, keys: JobKeys | None) -> OpenLive: ...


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

    def unfit(self, offer: Offer) -> str:
        """Why the provider cannot serve this tier, or an empty text. The text continues "the provider ..."."""

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        """The tag of `output` in a vote. `disclosed` is the key that the owner gave the reader. Raises a PeerError if
        it is wrong."""


class TierWords(NamedTuple):
    """What people are told. A receipt has `who_sees`, `asked`, `dispute` and `caveats`, so a change of these makes
    older receipts invalid."""

    summary: str
    """For lists of all tiers."""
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


class Tier(NamedTuple):
    """A job asks for this tier with `level` and `privacy`. If the tier `wraps_keys`, the job waits after the draw until
    the client has given each member its key, and only those members can read the input."""

    name: str
    level: Level
    privacy: tuple[PrivacyWord, ...]
    wraps_keys: bool
    owner: OwnerSide
    member: MemberSide
    public: PublicSide
    words: TierWords
