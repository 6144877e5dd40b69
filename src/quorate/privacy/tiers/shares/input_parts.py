"""Encrypts and decrypts the three parts of a secret-shared input, one for each member.

All secrets of a job are derived from its content key, which never leaves the client. Each member receives five of them:
the key and the salt of its part, the key for the hashes (tags) in votes, and a seed for each of its two peers.
"""

from __future__ import annotations

from collections.abc import Sequence
from io import BytesIO

from quorate.crypto.commitments import salted
from quorate.crypto.digests import KEY_BYTES, digest, hkdf, keyed, remembered_digest
from quorate.crypto.sealing import InputSecret, check_out_key, open_input, out_key, seal_input
from quorate.crypto.wrapping import unwrap
from quorate.errors import BadCommitment, BadSeal
from quorate.model.job import InputPart, Job
from quorate.model.shares.mpc_session import PLACES
from quorate.model.units import Digest
from quorate.privacy.tier import OpenedInput, Place
from quorate.privacy.tiers.sealed import input_info

SECRET_BYTES = 5 * KEY_BYTES  # a content key, a salt, a tag key and two seeds


def deal_seed(content_key: bytes) -> bytes:
    return hkdf(content_key, "shares deal")


def pair_seed(content_key: bytes, one: int, other: int) -> bytes:
    return hkdf(content_key, f"shares pair {min(one, other)} {max(one, other)}")


def _key_and_salt(content_key: bytes, number: int) -> bytes:
    return hkdf(content_key, f"shares part {number}", 2 * KEY_BYTES)


def member_secret(content_key: bytes, number: int) -> bytes:
    seeds = (pair_seed(content_key, number, peer) for peer in PLACES if peer != number)
    return b"".join((_key_and_salt(content_key, number), out_key(content_key), *seeds))


def share_proof(part_key: bytes, status: str, share: bytes) -> bytes:
    """Return a MAC that proves which member produced a share of the result.

    Anybody can encrypt to the result key. Without this MAC, a forger could send two shares of zeros, which pass the
    result's integrity check whatever the key of that check is.
    """
    return keyed(hkdf(part_key, "shares result"), "result share", status.encode(), share)


def seal_part(content_key: bytes, number: int, plain: bytes, core: Digest) -> tuple[InputPart, bytes]:
    """Encrypt the part of member `number`. `content_key` is new for each job, so each derived key is used once."""
    sealed = seal_input(plain, core, BytesIO(_key_and_salt(content_key, number)).read)
    size, commitment = len(sealed.ciphertext), salted(sealed.salt, plain)
    return InputPart(sealed.ciphertext_digest, size, commitment, sealed.key_commitment), sealed.ciphertext


def parts_digest(parts: Sequence[InputPart]) -> Digest:
    rows = (part.digest + part.size_bytes.to_bytes(8, "big") + part.salted + part.key_commitment for part in parts)
    return digest("input parts", *rows)


def open_part(job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
    """Decrypt a member's part. Raises BadSeal or BadCommitment if `wrapped` or `blob` is not meant for it."""
    info = input_info(job, place.agreement, place.member, place.seal_key.public)
    return opened_with(job, place.number, unwrap(place.seal_key, wrapped, info), blob)


def opened_with(job: Job, number: int, secrets: bytes, blob: bytes) -> OpenedInput:
    opened = opened_part(job.parts[number - 1], remembered_digest(job.core), number, secrets, blob)
    check_out_key(opened.tag_key, Digest(job.out_key_commitment))
    return opened


def opened_part(part: InputPart, sealed_for: Digest, number: int, secrets: bytes, blob: bytes) -> OpenedInput:
    if len(secrets) != SECRET_BYTES:
        raise BadSeal(
            f"the decrypted secret has {len(secrets)} bytes, which is the wrong size",
            field="wrapped secret",
            limit=f"{SECRET_BYTES} bytes",
        )
    key, salt, tag_key, *seeds = (secrets[at : at + KEY_BYTES] for at in range(0, SECRET_BYTES, KEY_BYTES))
    secret = InputSecret(key, salt)
    plain = open_input(blob, secret, sealed_for, part.key_commitment)
    if salted(salt, plain) != part.salted:
        raise BadCommitment("the salted digest does not match this part of the input", field="salted")
    peers = (peer for peer in PLACES if peer != number)
    return OpenedInput(plain, secret, tag_key, dict(zip(peers, seeds, strict=True)))
