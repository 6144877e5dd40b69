"""The privacy tier `none`: anyone may see the input and output. Members vote on plain digests of their results."""

from __future__ import annotations

from collections.abc import Callable

from quorate.crypto.digests import blob_digest, body_digest
from quorate.crypto.sealing import public_log_tag, public_result_tag
from quorate.crypto.signing import RandomBytes
from quorate.crypto.vault import JobSeeds
from quorate.execute.engine import Execution
from quorate.model.job import Job, JobCore
from quorate.model.offer import Offer
from quorate.model.outcome import Outcome
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest, JobId, NodeId
from quorate.privacy.claims import claim, encode_unchecked, plain_outcome
from quorate.privacy.tier import (
    CoreKeys,
    JobKeys,
    MemberSide,
    OpenCopy,
    OpenedInput,
    OpenLive,
    OwnerSide,
    Place,
    PublicSide,
    Sealed,
    SealedJob,
    Tier,
    TierCells,
    TierWords,
)


class OpenOwner(OwnerSide):
    blank_keys = CoreKeys()

    def seal(
        self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, seeds: JobSeeds, draw: RandomBytes
    ) -> SealedJob:
        job = Job(
            core=core_with(CoreKeys()),
            input_digest=blob_digest(plaintext),
            input_bytes=len(plaintext),
            parts=(),
            pedersen=b"",
            salted=b"",
            key_commitment=b"",
            out_key_commitment=b"",
            ownership_proof=b"",
        )
        body = encode(job)
        return SealedJob(job, JobId(body_digest("job", body)), body, (plaintext,), None)

    def wrap(self, job: Job, keys: JobKeys, agreement: Digest, offer: Offer, number: int) -> bytes:
        return b""

    def input_in(self, job: Job, keys: JobKeys | None, blob: bytes) -> bytes:
        return blob

    def opener(self, outcome: Outcome, keys: JobKeys | None) -> OpenCopy:
        return lambda part, member, blob: (blob, public_result_tag(blob) if part == "result" else public_log_tag(blob))

    def live_opener(self, keys: JobKeys | None) -> OpenLive:
        return lambda agreement, member, data: data


class OpenMember(MemberSide):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        return OpenedInput(blob, None)

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed:
        output, log = plain_outcome(execution)
        tags = public_result_tag(output), public_log_tag(log)
        log = encode_unchecked(execution) or log
        return Sealed(claim(execution, tags, (output, log), has_fine_time=job.core.program.has_fine_time), output, log)

    def seal_live(self, job: Job, agreement: Digest, member: NodeId, data: bytes, draw: RandomBytes) -> bytes:
        return data

    def self_test(self, draw: RandomBytes) -> bool:
        return True  # it needs nothing beyond an engine


class OpenPublic(PublicSide):
    def admit(self, job: Job) -> None:
        """Accept any job, because a public job has no keys to check."""

    def verify(self, job: Job) -> None:
        """Accept any job, because a public job has no proofs to verify."""

    def unfit(self, offer: Offer) -> str:
        return ""

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        return public_result_tag(output)


OPEN = Tier(
    name="none",
    level="public",
    privacy=(),
    wraps_keys=False,
    owner=OpenOwner(),
    member=OpenMember(),
    public=OpenPublic(),
    words=TierWords(
        summary="provider sees input and output",
        compared=TierCells(
            sees="everyone on the network",
            one_dishonest="reads it",
            two_dishonest="read it",
            hardware="any",
            extra_work="none",
        ),
        note="everyone on the network may read them",
        who_sees=(
            "provider sees input and output: the job is public, and anyone who is given its input or result may read it"
        ),
        asked="{asked} of {drawn} drawn members were asked to run it.",
        dispute="A wrong result costs a bond only if a jury refutes it within a day. This receipt does not show that.",
    ),
)
