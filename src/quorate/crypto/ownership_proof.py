"""Proves that one party can open the commitment to an input and has the job's ownership key (protocol R3).

It proves two statements under one challenge: knowledge of (v, r) with C = vG + rH (Okamoto, CRYPTO 1992), and of x with
X = xG (Schnorr, CRYPTO 1989). The Fiat-Shamir challenge hashes the digest of the job core (program, limits and result
key), C, the key commitment, the ciphertext digest and X, so a proof is valid for only one job, recipient and
ciphertext. The executors can open C but do not know x, so they cannot make a proof under X. They can make one for the
same C under their own key, so the proof does not show who had the input first (docs/security/commitments.md).

A proof is the challenge followed by the responses for v, r and x, 32 bytes each. It is not post-quantum.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.crypto.commitments import InputOpening, commit, commit_minus
from quorate.crypto.digests import KEY_BYTES, remembered_digest
from quorate.crypto.ristretto import (
    SCALAR_BYTES,
    Scalar,
    base_times,
    check_point,
    check_scalar,
    hash_to_scalar,
    scalar,
    scalar_add,
    scalar_times,
)
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadCommitment, BadSignature, InvalidField
from quorate.model.job import Job
from quorate.model.units import Digest

PROOF_BYTES = 4 * SCALAR_BYTES
FIELD = "ownership_proof"


class OwnershipStatement(NamedTuple):
    """The statement that is proved. `owner` is X, the public ownership key of the job."""

    job_core: Digest  # see `sealed_core`
    commitment: bytes  # the Pedersen commitment to the input
    key_commitment: bytes
    ciphertext: bytes
    owner: bytes


class OwnershipKey:
    """The private key x. Each job has a new key, so that the keys do not link two jobs of one requester."""

    __slots__ = ("_secret", "public")

    def __init__(self, secret: bytes) -> None:
        self._secret: Scalar = hash_to_scalar("ownership key", secret)
        self.public = base_times(self._secret)

    @classmethod
    def generate(cls, draw: RandomBytes) -> OwnershipKey:
        return cls(draw(KEY_BYTES))

    def __repr__(self) -> str:
        return f"OwnershipKey({self.public.hex()[:16]})"

    def __reduce__(self) -> str:
        raise TypeError("an ownership key is not pickled")


def prove(statement: OwnershipStatement, opening: InputOpening, key: OwnershipKey, entropy: bytes) -> bytes:
    """Create the proof. The nonces also hash the secrets and the statement, so repeated `entropy` reveals nothing."""
    if key.public != statement.owner or commit(opening) != statement.commitment:
        raise InvalidField(
            "a private job's ownership proof cannot be created: the key or the revealed input does not match the "
            "statement to be proved",
            field=FIELD,
        )
    secrets = (opening.value, opening.blinding, key._secret)
    nonces = [
        hash_to_scalar("ownership nonce", name, entropy, *secrets, *statement)
        for name in (b"value", b"blinding", b"owner")
    ]
    masked = commit(InputOpening(nonces[0], nonces[1])), base_times(nonces[2])
    challenge = _challenge(statement, *masked)
    responses = [
        scalar_add(nonce, scalar_times(challenge, secret)) for nonce, secret in zip(nonces, secrets, strict=True)
    ]
    return b"".join((challenge, *responses))


def verify(statement: OwnershipStatement, proof: bytes) -> None:
    """Raise BadSignature unless `proof` proves knowledge of both secrets for exactly this statement."""
    if len(proof) != PROOF_BYTES:
        raise BadSignature(
            f"the ownership proof has {len(proof)} bytes, which is the wrong size",
            field=FIELD,
            limit=f"{PROOF_BYTES} bytes",
        )
    challenge, value, blinding, owner = (proof[at : at + SCALAR_BYTES] for at in range(0, PROOF_BYTES, SCALAR_BYTES))
    try:
        for number in (challenge, value, blinding, owner):
            check_scalar(number, FIELD)
        check_point(statement.commitment, "pedersen")
        check_point(statement.owner, "ownership_key")
    except BadCommitment as error:
        raise BadSignature(error.message, field=error.field, evidence=error.evidence) from None
    masked = commit_minus(value, blinding, challenge, statement.commitment)
    masked_owner = commit_minus(owner, scalar(0), challenge, statement.owner)
    if _challenge(statement, masked, masked_owner) != challenge:
        raise BadSignature(
            "the ownership proof does not verify for this job, input and owner", field=FIELD, evidence=proof
        )


def _challenge(statement: OwnershipStatement, masked: bytes, masked_owner: bytes) -> Scalar:
    return hash_to_scalar("ownership challenge", *statement, masked, masked_owner)


def sealed_core(job: Job) -> Digest:
    """Return the digest of the job core that the input and proof are bound to. For a jury, it is the disputed job's."""
    return Digest(job.core.disputes.core) if job.core.disputes else remembered_digest(job.core)


def statement_of(job: Job) -> OwnershipStatement:
    """Return the statement that a private job's ownership proof must prove."""
    return OwnershipStatement(
        job_core=sealed_core(job),
        commitment=job.pedersen,
        key_commitment=job.key_commitment,
        ciphertext=job.input_digest,
        owner=job.core.ownership_key,
    )
