"""The privacy tier `sealed`: only the selected executors see a job's plaintext (protocol R1 to R3).

The network, the ledger and the requester's node see ciphertext and commitments. Every text about this tier must say
that executors see the plaintext.

An executor follows protocol message 6: it unwraps (decrypts) the input key, checks the key commitment and both input
commitments, and then compiles and runs the job. If any of these checks fails, the status is `input_unopenable`, and
nobody is penalized.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.crypto.commitments import InputCommitment, check_input, commit_input, input_opening
from quorate.crypto.digests import KEY_BYTES, body_digest, remembered_digest, value_digest
from quorate.crypto.ownership_proof import OwnershipKey, OwnershipStatement, prove, sealed_core, statement_of
from quorate.crypto.ownership_proof import verify as verify_ownership
from quorate.crypto.ristretto import POINT_BYTES, Point
from quorate.crypto.sealing import (
    InputSecret,
    check_out_key,
    key_commitment,
    log_tag,
    open_from,
    open_input,
    out_key,
    out_key_commitment,
    result_tag,
    seal_input,
    seal_to,
    sealed_bytes,
)
from quorate.crypto.signing import RandomBytes
from quorate.crypto.vault import JobSeeds
from quorate.crypto.wrapping import (
    SEAL_PUBLIC_BYTES,
    SealedPart,
    SealKey,
    WrapInfo,
    check_seal_public,
    seal_key_digest,
    unwrap,
    wrap,
    wrap_info,
)
from quorate.errors import BadSeal, InvalidField, PeerError, WrongKey
from quorate.execute.engine import Execution
from quorate.model.job import InputPart, Job, JobCore
from quorate.model.offer import Offer
from quorate.model.outcome import Outcome
from quorate.model.runs.output import Log
from quorate.model.serialization.codec import encode
from quorate.model.units import DIGEST_BYTES, Digest, JobId, NodeId
from quorate.privacy.claims import claim, encode_unchecked, plain_outcome
from quorate.privacy.tier import (
    CoreKeys,
    JobKeys,
    MemberSide,
    OpenCopy,
    OpenedInput,
    OpenLive,
    OutputPart,
    OwnerSide,
    Place,
    PublicSide,
    Sealed,
    SealedJob,
    Tier,
    TierCells,
    TierWords,
)

EXECUTORS_SEE = (
    "Sealed jobs hide your input and result from the network, the ledger and the requester's node. "
    "The executors you selected see them in plaintext."
)


def input_info(job: Job, agreement: Digest, recipient: NodeId, seal_public: bytes) -> bytes:
    """Return the encryption context of a wrapped input key (R2). The client and the member must use the same one."""
    return wrap_info(
        WrapInfo(
            network=job.core.network,
            job=remembered_digest(job),
            agreement=agreement,
            sender=job.core.requester,
            recipient=recipient,
            key=seal_key_digest(seal_public),
            role="input",
        )
    )


def output_info(job: Job, agreement: Digest, sender: NodeId, role: SealedPart) -> bytes:
    """Return the encryption context of a result or log that `sender` encrypts to the job's result key."""
    return wrap_info(
        WrapInfo(
            network=job.core.network,
            job=remembered_digest(job),
            agreement=agreement,
            sender=sender,
            recipient=job.core.requester,
            key=seal_key_digest(job.core.result_key),
            role=role,
        )
    )


def _tag_ids(job: Job, job_id: bytes, agreement: bytes) -> tuple[bytes, bytes]:
    """Return the ids of the job and agreement that go into a tag, which is the keyed hash that members vote on.

    A jury uses the ids of the disputed job, so that equal outputs get equal tags.
    """
    dispute = job.core.disputes
    return (dispute.job, dispute.agreement) if dispute else (job_id, agreement)


class HiddenInput(NamedTuple):
    """An encrypted input (`blobs`), the digest by which the job refers to it, and the secret that decrypts it."""

    secret: InputSecret
    digest: Digest
    blobs: tuple[bytes, ...]
    parts: tuple[InputPart, ...] = ()


class SealedOwner(OwnerSide):
    """The client's side, which uses a new content key, salt, result key and ownership key for each job."""

    blank_keys = CoreKeys(bytes(SEAL_PUBLIC_BYTES), bytes(POINT_BYTES))

    def seal(
        self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, seeds: JobSeeds, draw: RandomBytes
    ) -> SealedJob:
        result_key, owner = SealKey(seeds.result), OwnershipKey(seeds.ownership)
        core = core_with(CoreKeys(result_key.public, owner.public))
        core_digest = value_digest(core)
        sealed = self.hide(plaintext, core_digest, draw)
        secret = sealed.secret
        committed = commit_input(secret.salt, plaintext)
        statement = OwnershipStatement(
            job_core=core_digest,
            commitment=committed.pedersen,
            key_commitment=key_commitment(secret.content_key, core_digest),
            ciphertext=sealed.digest,
            owner=owner.public,
        )
        job = Job(
            core=core,
            input_digest=sealed.digest,
            input_bytes=max(map(len, sealed.blobs)),
            parts=sealed.parts,
            pedersen=committed.pedersen,
            salted=committed.salted,
            key_commitment=statement.key_commitment,
            out_key_commitment=out_key_commitment(out_key(secret.content_key)),
            ownership_proof=prove(statement, input_opening(secret.salt, plaintext), owner, draw(KEY_BYTES)),
        )
        body = encode(job)
        keys = JobKeys.of_owner(body, secret.to_bytes(), seeds.result)
        return SealedJob(job, JobId(body_digest("job", body)), body, sealed.blobs, keys)

    def hide(self, plaintext: bytes, core: Digest, draw: RandomBytes) -> HiddenInput:
        sealed = seal_input(plaintext, core, draw)
        return HiddenInput(sealed.secret, sealed.ciphertext_digest, (sealed.ciphertext,))

    def secret_for(self, keys: JobKeys, number: int) -> bytes:
        """Return the secret that member `number` needs to decrypt its input."""
        return keys.secret.to_bytes()

    def wrap(self, job: Job, keys: JobKeys, agreement: Digest, offer: Offer, number: int) -> bytes:
        """Encrypt the input secret to the key in `offer`, or return empty bytes if that key is unusable.

        The member then rejects the job, and the next member of the draw replaces it.
        """
        try:
            info = input_info(job, agreement, offer.provider, offer.seal_key)
            return wrap(offer.seal_key, self.secret_for(keys, number), info)
        except BadSeal:
            return b""

    def input_in(self, job: Job, keys: JobKeys | None, blob: bytes) -> bytes:
        assert keys is not None
        return open_input(blob, keys.secret, sealed_core(job), Digest(job.key_commitment))

    def opener(self, outcome: Outcome, keys: JobKeys | None) -> OpenCopy:
        if keys is None or keys.job_id != outcome.job:
            raise WrongKey(
                "the key belongs to another job", field="key", fix="use the key that the job was submitted with"
            )
        job, seal_key, tag_key = keys.job, keys.seal_key, keys.out_key  # loaded once: it is slower than decrypting
        if seal_key.public != job.core.result_key:
            raise WrongKey(
                "the key is not the result key of this job", field="key", fix="restore the vault from a copy"
            )

        def open_copy(part: OutputPart, member: NodeId, blob: bytes) -> tuple[bytes, Digest]:
            if part == "log" and not blob:
                plain = encode(Log(stderr=b""))  # not encrypted; the tag shows whether the log was really empty
            else:
                plain = self.unpacked(open_from(seal_key, blob, output_info(job, outcome.agreement, member, part)))
            tag_of = result_tag if part == "result" else log_tag
            return plain, tag_of(tag_key, *_tag_ids(job, outcome.job, outcome.agreement), plain)

        return open_copy

    def unpacked(self, opened: bytes) -> bytes:
        """Return the part of a decrypted result or log that its tag covers. The padded tier overrides this."""
        return opened

    def live_opener(self, keys: JobKeys | None) -> OpenLive:
        assert keys is not None
        job, seal_key = keys.job, keys.seal_key
        return lambda agreement, member, data: open_from(seal_key, data, output_info(job, agreement, member, "live"))


class SealedMember(MemberSide):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        info = input_info(job, place.agreement, place.member, place.seal_key.public)
        secret = InputSecret.from_bytes(unwrap(place.seal_key, wrapped, info))
        plaintext = open_input(blob, secret, sealed_core(job), Digest(job.key_commitment))
        check_out_key(out_key(secret.content_key), Digest(job.out_key_commitment))
        check_input(InputCommitment(Point(job.pedersen), Digest(job.salted)), secret.salt, plaintext)
        return OpenedInput(plaintext, secret)

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed:
        assert opened.secret is not None
        output, log = plain_outcome(execution)
        key, run = out_key(opened.secret.content_key), _tag_ids(job, remembered_digest(job), place.agreement)
        tags = result_tag(key, *run, output), log_tag(key, *run, log)
        unchecked = encode_unchecked(execution)
        blobs = (
            seal_to(job.core.result_key, output, output_info(job, place.agreement, place.member, "result"), draw),
            # An empty log is not sealed, because its size is public anyway. Its tag is keyed like any other.
            seal_to(job.core.result_key, unchecked or log, output_info(job, place.agreement, place.member, "log"), draw)
            if unchecked or execution.log or execution.ends
            else b"",
        )
        return Sealed(claim(execution, tags, blobs, has_fine_time=job.core.program.has_fine_time), *blobs)

    def seal_live(self, job: Job, agreement: Digest, member: NodeId, data: bytes, draw: RandomBytes) -> bytes:
        """Encrypt live output with a new key, so no nonce repeats after a restart and no other member can read it."""
        return seal_to(job.core.result_key, data, output_info(job, agreement, member, "live"), draw)

    def self_test(self, draw: RandomBytes) -> bool:
        key = SealKey.generate(draw)
        return open_from(key, seal_to(key.public, b"a secret", b"self-test", draw), b"self-test") == b"a secret"


class SealedPublic(PublicSide):
    def admit(self, job: Job) -> None:
        if job.input_bytes < sealed_bytes(0):
            raise InvalidField(
                f"{job.input_bytes} bytes cannot be a sealed input: the encrypted input of a private job is always "
                "longer",
                field="input",
                fix="seal the input",
            )
        try:
            check_seal_public(job.core.result_key)
        except PeerError as error:
            raise InvalidField(str(error), field="result_key", fix="create a fresh result key for the job") from None
        for name in ("salted", "key_commitment", "out_key_commitment"):
            if len(getattr(job, name)) != DIGEST_BYTES:
                raise InvalidField(
                    f"the field has {len(getattr(job, name))} bytes, which is the wrong size for a sealed job",
                    field=name,
                    limit=f"{DIGEST_BYTES} bytes",
                    fix="seal the job again",
                )
        try:
            self.verify(job)
        except PeerError as error:
            raise InvalidField(str(error), field="ownership_proof", fix="seal the job again with its own key") from None

    def verify(self, job: Job) -> None:
        verify_ownership(statement_of(job), job.ownership_proof)

    def unfit(self, offer: Offer) -> str:
        return "" if offer.seal_key else "has no key for private inputs"

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        check_out_key(disclosed, Digest(job.out_key_commitment))
        return result_tag(disclosed, *_tag_ids(job, remembered_digest(job), agreement), output)


SEALED = Tier(
    name="sealed",
    level="private",
    privacy=(),
    wraps_keys=True,
    owner=SealedOwner(),
    member=SealedMember(),
    public=SealedPublic(),
    words=TierWords(
        summary="the selected executors see input and output, nobody else does",
        compared=TierCells(
            sees="the providers that run it",
            one_dishonest="reads it, if it is drawn",
            two_dishonest="read it, if one is drawn",
            hardware="any",
            extra_work="sealing",
        ),
        note="only {providers} can read them",
        who_sees=EXECUTORS_SEE,
        asked=(
            "{drawn} drawn members could get the input key; {asked} were asked to run the job, and could read input "
            "and output, whether their claims counted or not."
        ),
        dispute=(
            "A wrong private result cannot be slashed, unless the job is only sealed and its owner discloses it to "
            "a jury (R12)."
        ),
        others_see=("Network, ledger and the requester's node see ciphertext, commitments, sizes and timing.",),
        caveats=(
            "The Pedersen commitment and the ownership proof do not withstand quantum computers. The salted digest "
            "and the sealing do.",
        ),
    ),
)
