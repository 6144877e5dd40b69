"""Authenticated, key-committing encryption ("sealing") of a job's input, result and log (protocol R1, R2).

Each content is encrypted under a new key with AES-256-GCM, in chunks of 64 KiB. The nonce of a chunk is its number (11
bytes) and a flag that is 1 on the last chunk (the STREAM construction of Hoang, Reyhanitabar, Rogaway and Vizar, CRYPTO
2015), so dropped, moved, repeated or added chunks are detected. The digest of the job core is associated data of every
input chunk. A GCM ciphertext can decrypt under more than one key, so the key commitment must be checked before an input
is decrypted. `wrapping.py` encrypts the keys for their receivers.

Votes contain tags, which are hashes of the output and the log. A private job's tags are keyed, so that nobody without
the key can guess a small output from its tag.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from hmac import compare_digest

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from quorate.crypto.digests import KEY_BYTES, blob_digest, digest, hkdf, keyed
from quorate.crypto.signing import RandomBytes
from quorate.crypto.wrapping import WRAP_OVERHEAD, SealKey, unwrap, wrap
from quorate.errors import BadSeal
from quorate.model.units import Digest

CHUNK_BYTES = 64 * 1024
TAG_BYTES = 16
SALT_BYTES = 32
_WRAPPED_KEY_BYTES = KEY_BYTES + WRAP_OVERHEAD


@dataclass(frozen=True)
class InputSecret:
    """The secret with which an executor decrypts an input and checks its commitments. It is sent only encrypted."""

    content_key: bytes = field(repr=False)
    salt: bytes = field(repr=False)

    def to_bytes(self) -> bytes:
        return self.content_key + self.salt

    @classmethod
    def from_bytes(cls, data: bytes) -> InputSecret:
        if len(data) != KEY_BYTES + SALT_BYTES:
            raise BadSeal(
                f"the decrypted secret has {len(data)} bytes, which is the wrong size",
                field="wrapped secret",
                limit=f"{KEY_BYTES + SALT_BYTES} bytes",
            )
        return cls(data[:KEY_BYTES], data[KEY_BYTES:])


@dataclass(frozen=True)
class SealedInput:
    """An encrypted input, which may be stored anywhere, and its secret. Retries send the same ciphertext."""

    ciphertext: bytes = field(repr=False)
    ciphertext_digest: Digest
    key_commitment: Digest
    out_key_commitment: Digest
    secret: InputSecret

    @property
    def content_key(self) -> bytes:
        return self.secret.content_key

    @property
    def salt(self) -> bytes:
        return self.secret.salt


def seal_input(plaintext: bytes, job_core: Digest, draw: RandomBytes) -> SealedInput:
    """Encrypt a job's input with a new key. The caller cannot choose the key, because reusing one would break GCM."""
    secret = InputSecret(draw(KEY_BYTES), draw(SALT_BYTES))
    ciphertext = seal_chunks(secret.content_key, plaintext, job_core)
    return SealedInput(
        ciphertext=ciphertext,
        ciphertext_digest=blob_digest(ciphertext),
        key_commitment=key_commitment(secret.content_key, job_core),
        out_key_commitment=out_key_commitment(out_key(secret.content_key)),
        secret=secret,
    )


def open_input(ciphertext: bytes, secret: InputSecret, job_core: Digest, committed: Digest) -> bytes:
    """Decrypt an input. Raises BadSeal for a key other than the `committed` one, or damaged or foreign data."""
    check_key_commitment(secret.content_key, job_core, committed)
    return open_chunks(secret.content_key, ciphertext, job_core)


def seal_to(public: bytes, plaintext: bytes, info: bytes, draw: RandomBytes) -> bytes:
    """Encrypt a result or log to `public`, as a wrapped new key and chunks. Both are bound to the context `info`."""
    key = draw(KEY_BYTES)
    return wrap(public, key, info) + seal_chunks(key, plaintext, digest("sealed to", info))


def open_from(private: SealKey, sealed: bytes, info: bytes) -> bytes:
    """Decrypt the output of `seal_to`. Raises BadSeal."""
    key = unwrap(private, sealed[:_WRAPPED_KEY_BYTES], info)
    if len(key) != KEY_BYTES:
        raise BadSeal(
            f"the decrypted key has {len(key)} bytes, which is the wrong size",
            field="wrapped secret",
            limit=f"{KEY_BYTES} bytes",
        )
    return open_chunks(key, sealed[_WRAPPED_KEY_BYTES:], digest("sealed to", info))


def sealed_bytes(plaintext_bytes: int) -> int:
    """Return the size of an encrypted input, which has one authentication tag per chunk and at least one chunk."""
    return plaintext_bytes + TAG_BYTES * max(1, -(-plaintext_bytes // CHUNK_BYTES))


def key_commitment(content_key: bytes, job_core: Digest) -> Digest:
    """Return the commitment that binds a job to one content key (`kc` in the protocol)."""
    return keyed(content_key, "kc", job_core)


def check_key_commitment(content_key: bytes, job_core: Digest, committed: Digest) -> None:
    if not compare_digest(key_commitment(content_key, job_core), committed):
        raise BadSeal(
            "the input key is not the committed key of this job, so it cannot be used to decrypt the job's input",
            field="key_commitment",
        )


def out_key(content_key: bytes) -> bytes:
    """Return K_out, the key for the tags of result and log. It lets a third party check an output, but not decrypt."""
    return hkdf(content_key, "out")


def out_key_commitment(tag_key: bytes) -> Digest:
    return digest("out key", tag_key)


def check_out_key(tag_key: bytes, committed: Digest) -> None:
    if not compare_digest(out_key_commitment(tag_key), committed):
        raise BadSeal(
            "the output key is not the committed key of this job: it differs from the one that the requester signed "
            "for",
            field="out_key_commitment",
        )


def result_tag(tag_key: bytes, job: bytes, agreement: bytes, output: bytes) -> Digest:
    """Return the tag that represents a private output in votes. Equal outputs of two jobs have different tags."""
    return keyed(tag_key, "result", job, agreement, output)


def log_tag(tag_key: bytes, job: bytes, agreement: bytes, log: bytes) -> Digest:
    """Return the tag that represents a private log in votes."""
    return keyed(tag_key, "log", job, agreement, log)


def public_result_tag(output: bytes) -> Digest:
    """Return the tag of a public output in votes. It is the plain digest, and so also the result's address."""
    return blob_digest(output)


def public_log_tag(log: bytes) -> Digest:
    return blob_digest(log)


def _nonce(number: int, last: bool) -> bytes:
    return number.to_bytes(11, "big") + (b"\1" if last else b"\0")


def _slices(data: bytes, size: int) -> Iterator[tuple[int, bool, memoryview]]:
    """Yield each chunk with its number and whether it is the last. Empty data is one empty chunk."""
    view = memoryview(data)
    count = max(1, -(-len(data) // size))
    for number in range(count):
        yield number, number == count - 1, view[number * size : (number + 1) * size]


def seal_chunks(key: bytes, plaintext: bytes, associated: bytes) -> bytes:
    """Encrypt `plaintext` in chunks. `key` must never encrypt anything else, because the nonces are fixed."""
    cipher = AESGCM(key)
    return b"".join(
        cipher.encrypt(_nonce(number, last), chunk, associated)
        for number, last, chunk in _slices(plaintext, CHUNK_BYTES)
    )


def open_chunks(key: bytes, ciphertext: bytes, associated: bytes) -> bytes:
    cipher = AESGCM(key)
    chunks = []
    for number, last, chunk in _slices(ciphertext, CHUNK_BYTES + TAG_BYTES):
        # Reject an empty last chunk after full ones, which would be a second encoding of the same content.
        if len(chunk) < TAG_BYTES or (number and len(chunk) == TAG_BYTES):
            raise BadSeal("the ciphertext is cut short", field="ciphertext")
        try:
            chunks.append(cipher.decrypt(_nonce(number, last), chunk, associated))
        except InvalidTag:
            raise BadSeal(
                f"chunk {number} cannot be decrypted: the key is wrong, or the data was altered", field="ciphertext"
            ) from None
    return b"".join(chunks)
