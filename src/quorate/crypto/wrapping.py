"""Encrypts ("wraps") keys for one recipient, with HPKE (RFC 9180, base mode), X-Wing, HKDF-SHA-256 and AES-256-GCM.

X-Wing (draft-connolly-cfrg-xwing-kem) combines ML-KEM-768 and X25519, and is secure as long as either of them is. A
wrapped key's purpose (protocol R2) is part of HPKE's info, so it cannot be decrypted for another job, sender, recipient
or role. The library draws the randomness itself. HPKE's base mode does not authenticate the sender, so wrapped keys are
always sent inside signed messages.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import shake_256
from hmac import compare_digest
from typing import Literal

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.mlkem import MLKEM768PrivateKey, MLKEM768PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from quorate.crypto.digests import KEY_BYTES, digest
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadSeal, InvalidField, MalformedBytes
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.units import Bytes32, Digest, Hash, Node

_SUITE = hpke.Suite(hpke.KEM.MLKEM768_X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
_ML_KEM_PUBLIC_BYTES = 1184
SEAL_PUBLIC_BYTES = _ML_KEM_PUBLIC_BYTES + 32
WRAP_OVERHEAD = 1120 + 16
"""The size of the key encapsulation and the authentication tag."""
WRAPPED_SECRET_MAX = 256

SealedPart = Literal["input", "result", "log", "live", "grant"]


class WrapInfo(Value, frozen=True, tag="wrap_info"):
    """The context that a wrapped key is bound to. `key` is the digest of the recipient's public key. `agreement` is the
    digest of the agreement, or of the job if there is no agreement yet."""

    size_max = 1024

    network: Hash
    job: Hash
    agreement: Hash
    sender: Node
    recipient: Node
    key: Hash
    role: SealedPart


class _SecretSeed(Value, frozen=True, tag="secret_seal_key"):
    """A seal key file: the seed, and a checksum without which a damaged seed would give another valid key."""

    size_max = 256

    seed: Bytes32
    check: Hash

    def __repr__(self) -> str:
        return "_SecretSeed()"


def _seed_check(seed: bytes) -> Digest:
    return digest("secret seal key check", seed)


class SealKey:
    """A private key for post-quantum hybrid encryption (X-Wing) of short secrets; see `wrap` and `unwrap`.

    Each job has one for its result, and each offer has a short-lived one.

    Args:
        seed: The 32 secret bytes from which the key is derived.

    Attributes:
        public: The public key, for `wrap`.
    """

    __slots__ = ("_private", "_seed", "public")

    def __init__(self, seed: bytes) -> None:
        expanded = shake_256(seed).digest(96)
        quantum = MLKEM768PrivateKey.from_seed_bytes(expanded[:64])
        classical = X25519PrivateKey.from_private_bytes(expanded[64:])
        self._seed = seed
        self._private = hpke.MLKEM768X25519PrivateKey(quantum, classical)
        self.public = quantum.public_key().public_bytes_raw() + classical.public_key().public_bytes_raw()

    @classmethod
    def generate(cls, draw: RandomBytes) -> SealKey:
        """Create a new random key.

        Args:
            draw: A function that returns the given number of random bytes, such as `secrets.token_bytes`.
        """
        return cls(draw(KEY_BYTES))

    @classmethod
    def from_bytes(cls, data: bytes) -> SealKey:
        """Parse a key that `to_bytes` has encoded. An error never reveals any of the content.

        Args:
            data: The content of the key file.
        """
        try:
            secret = decode(data, _SecretSeed)
        except MalformedBytes:
            secret = None
        if secret is None or not compare_digest(secret.check, _seed_check(secret.seed)):
            raise InvalidField(
                "the file is not a seal key file, or is damaged", field="seal key", fix="restore it from a copy"
            )
        return cls(secret.seed)

    @property
    def seed(self) -> bytes:
        """The 32 secret bytes from which the key is derived."""
        return self._seed

    def to_bytes(self) -> bytes:
        """Encode the private key, with a checksum, for storage in a file."""
        return encode(_SecretSeed(seed=self._seed, check=_seed_check(self._seed)))

    def __repr__(self) -> str:
        return f"SealKey({seal_key_digest(self.public).hex()[:16]})"

    def __reduce__(self) -> str:
        raise TypeError("a seal key is not pickled")


def seal_key_digest(public: bytes) -> Digest:
    """Return the digest that identifies a public seal key in `WrapInfo` and in offers."""
    return digest("seal key", public)


def wrap_info(info: WrapInfo) -> bytes:
    """Return HPKE's info: the canonical encoding, which includes the type tag, the version and every field's name."""
    return encode(info)


@lru_cache(maxsize=256)
def check_seal_public(public: bytes) -> None:
    """Raise BadSeal unless a trial encryption to `public` succeeds. Even a key that parses may be unusable."""
    wrap(public, b"", b"")


def wrap(public: bytes, secret: bytes, info: bytes) -> bytes:
    """Encrypt a short secret, such as a key, for one recipient.

    Args:
        public: The recipient's public key, from `SealKey.public`.
        secret: The secret, at most 256 bytes.
        info: A label for the purpose. `unwrap` must be given the same one.

    Returns:
        The ciphertext.
    """
    if len(secret) > WRAPPED_SECRET_MAX:
        raise InvalidField(
            f"the secret has {len(secret)} bytes, which is too large to wrap",
            field="secret",
            limit=f"{WRAPPED_SECRET_MAX} bytes",
            fix="encrypt the data with a key, and wrap that key",
        )
    return encrypt_message(public, secret, info)


def encrypt_message(public: bytes, message: bytes, info: bytes) -> bytes:
    """Encrypt a message of any length as `wrap` does. Raises BadSeal if `public` is not a usable key."""
    key = _public_key(public)
    try:
        return _SUITE.encrypt(message, key, info=info)
    except ValueError:
        raise BadSeal(
            "the public key is of small order, so it is unsafe to encrypt for", field="seal key", evidence=public
        ) from None


def unwrap(private: SealKey, wrapped: bytes, info: bytes) -> bytes:
    """Decrypt a secret that `wrap` has encrypted.

    Args:
        private: The recipient's private key.
        wrapped: The ciphertext.
        info: The label that was passed to `wrap`.

    Raises:
        BadSeal: The key or the label is wrong, or the ciphertext was altered. The error does not reveal which.
    """
    if not WRAP_OVERHEAD <= len(wrapped) <= WRAP_OVERHEAD + WRAPPED_SECRET_MAX:
        raise BadSeal(
            f"the wrapped key has {len(wrapped)} bytes, which is not a valid size",
            field="wrap",
            limit=f"{WRAP_OVERHEAD + WRAPPED_SECRET_MAX} bytes",
        )
    try:
        return _SUITE.decrypt(wrapped, private._private, info=info)
    except (InvalidTag, ValueError):
        raise BadSeal("the wrapped key cannot be decrypted with this key for this purpose", field="wrap") from None


def decrypt_message(private: SealKey, encrypted: bytes, info: bytes) -> bytes:
    """Decrypt the result of `encrypt_message`, or raise BadSeal. This does not prove who sent it."""
    try:
        return _SUITE.decrypt(encrypted, private._private, info=info)
    except (InvalidTag, ValueError):
        raise BadSeal("the message was altered, or is encrypted for another key", field="message") from None


@lru_cache(maxsize=256)
def _public_key(public: bytes) -> hpke.MLKEM768X25519PublicKey:
    if len(public) != SEAL_PUBLIC_BYTES:
        raise BadSeal(
            f"the public encryption key has {len(public)} bytes, which is the wrong size",
            field="seal key",
            limit=f"{SEAL_PUBLIC_BYTES} bytes",
        )
    try:
        return hpke.MLKEM768X25519PublicKey(
            MLKEM768PublicKey.from_public_bytes(public[:_ML_KEM_PUBLIC_BYTES]),
            X25519PublicKey.from_public_bytes(public[_ML_KEM_PUBLIC_BYTES:]),
        )
    except ValueError:
        raise BadSeal("the encryption key is not a public key", field="seal key", evidence=public) from None
