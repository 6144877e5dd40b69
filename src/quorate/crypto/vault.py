"""The vault: the one secret from which a person's job keys and pseudonyms are derived (docs/spec/keys.md).

A job's content key is not derived from it, because a repeated job nonce would then use one key for two inputs, which
breaks GCM. That key is random instead, and the node stores it encrypted by `Vault.keep`.
"""

from __future__ import annotations

from hmac import compare_digest
from typing import NamedTuple

from quorate.crypto.digests import KEY_BYTES, digest
from quorate.crypto.sealing import open_chunks, seal_chunks
from quorate.crypto.signing import Identity, RandomBytes
from quorate.crypto.wrapping import SealKey
from quorate.errors import WrongKey
from quorate.model.signing.identity import DEFAULT_SUITE


class JobSeeds(NamedTuple):
    result: bytes
    ownership: bytes


class Vault:
    __slots__ = ("_secret",)

    def __init__(self, secret: bytes) -> None:
        self._secret = secret

    @classmethod
    def generate(cls, draw: RandomBytes) -> Vault:
        return cls(draw(KEY_BYTES))

    @classmethod
    def from_bytes(cls, data: bytes, name: str = "the vault") -> Vault:
        vault = cls(data[:KEY_BYTES])
        if not compare_digest(vault.to_bytes(), data):
            raise WrongKey(f"{name} is damaged", field="key", fix="restore it from a copy")
        return vault

    def to_bytes(self) -> bytes:
        return self._secret + digest("vault check", self._secret)

    def seeds(self, nonce: bytes) -> JobSeeds:
        return JobSeeds(digest("vault result key", self._secret, nonce), digest("vault ownership", self._secret, nonce))

    def keep(self, job: bytes, input_secret: bytes) -> bytes:
        """Encrypt a job's content key and salt. The fixed nonces are safe: the encryption key depends on the job id,
        which commits to both values, so that key never encrypts anything else."""
        return seal_chunks(digest("vault kept key", self._secret, job), input_secret, job)

    def recall(self, job: bytes, kept: bytes) -> bytes:
        """Decrypt the result of `keep`. Raises BadSeal unless this vault encrypted it for this job."""
        return open_chunks(digest("vault kept key", self._secret, job), kept, job)

    def module_key(self, network: bytes, requester: bytes, module: bytes) -> bytes:
        """Derive the key that encrypts one module. It differs per requester, so that ciphertexts link no identities."""
        return digest("vault module key", self._secret, network, requester, module)

    def holder_key(self) -> SealKey:
        """Derive the key that decrypts the shares of other people's recovery keys that this person holds. It survives a
        recovery of this person's own account."""
        return SealKey(digest("vault holder key", self._secret))

    def service_secret(self, network: bytes, nonce: bytes) -> bytes:
        """Derive the key of a service. The nonce is on the ledger, so the vault is enough to restore the key."""
        return digest("vault service key", self._secret, network, nonce)

    def pseudonym(self, network: bytes, purpose: str) -> tuple[Identity, Vault]:
        """Derive a pseudonym's identity and vault. All pseudonyms have the same algorithms and no creation time, so
        neither reveals their owner."""
        named = (self._secret, network, purpose.encode())
        identity = Identity.generate(DEFAULT_SUITE, lambda size: digest("pseudonym identity", *named))
        return identity, Vault(digest("pseudonym vault", *named))

    def __reduce__(self) -> str:
        raise TypeError("a vault is not pickled")


def grant_key(identity: Identity) -> SealKey:
    """Derive the key that decrypts grants to this identity. It does not change when the vault is rotated."""
    return SealKey(digest("grant key", identity.to_bytes()))
