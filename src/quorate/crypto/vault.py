"""A vault is the one secret from which a person's keys for jobs, and their pseudonyms, follow (docs/spec/keys.md).

The content key of a job does not follow from it. If a nonce came twice, that key would meet two inputs, and GCM would
break. So it is random, and the node keeps it sealed.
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
        """Seals the content key and salt of a job. Its id commits to both, so this key never seals anything else."""
        return seal_chunks(digest("vault kept key", self._secret, job), input_secret, job)

    def recall(self, job: bytes, kept: bytes) -> bytes:
        """Raises BadSeal unless this vault has sealed `kept` for this job."""
        return open_chunks(digest("vault kept key", self._secret, job), kept, job)

    def module_key(self, network: bytes, requester: bytes, module: bytes) -> bytes:
        """Derives the key that seals the module with this digest, and nothing else. Each identity has its own, so that
        a ciphertext does not link two of them."""
        return digest("vault module key", self._secret, network, requester, module)

    def holder_key(self) -> SealKey:
        """Opens the shares that this person holds for others. It survives a recovery, as the vault does."""
        return SealKey(digest("vault holder key", self._secret))

    def service_secret(self, network: bytes, nonce: bytes) -> bytes:
        """The key of a service. Its nonce is on the ledger, so the vault alone brings the key back."""
        return digest("vault service key", self._secret, network, nonce)

    def pseudonym(self, network: bytes, purpose: str) -> tuple[Identity, Vault]:
        """All pseudonyms have the same suite and no date, so that their keys show nothing about their owner."""
        named = (self._secret, network, purpose.encode())
        identity = Identity.generate(DEFAULT_SUITE, lambda size: digest("pseudonym identity", *named))
        return identity, Vault(digest("pseudonym vault", *named))

    def __reduce__(self) -> str:
        raise TypeError("a vault is not pickled")


def grant_key(identity: Identity) -> SealKey:
    """The key that opens what others grant to this identity. It stays when the vault is rotated."""
    return SealKey(digest("grant key", identity.to_bytes()))
