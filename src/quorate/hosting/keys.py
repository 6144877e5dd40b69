"""The key of a service, and the key with which a member signs for its seats."""

from __future__ import annotations

from hmac import compare_digest

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.bindings import crypto_sign, crypto_sign_open, crypto_sign_seed_keypair
from nacl.exceptions import BadSignatureError

from quorate.crypto.digests import KEY_BYTES, digest, keyed, value_digest
from quorate.crypto.wrapping import SealKey, unwrap, wrap
from quorate.errors import BadSeal
from quorate.model.codec import Value
from quorate.model.service import ServiceRecord, ServiceSeat
from quorate.model.service_release import GiveServiceKey
from quorate.model.units import Digest

NONCE_BYTES = 12
SIGNATURE_BYTES = 64


class ServiceKey:
    """Seals what members store, and what they and the owner tell each other. It also gives the app's random numbers."""

    __slots__ = ("_cipher", "_secret", "check")

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self._cipher = AESGCM(keyed(secret, "service cipher"))
        self.check = keyed(secret, "service key check")

    def keyed(self, domain: str, *parts: bytes) -> Digest:
        return keyed(self._secret, domain, *parts)

    def seal(self, place: bytes, plaintext: bytes) -> bytes:
        """The nonce follows from place and content, so it repeats only together with both."""
        nonce = self.keyed("service nonce", place, plaintext)[:NONCE_BYTES]
        return nonce + self._cipher.encrypt(nonce, plaintext, place)

    def open(self, place: bytes, sealed: bytes) -> bytes:
        """Raises BadSeal."""
        try:
            return self._cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], place)
        except (InvalidTag, ValueError):
            raise BadSeal("does not open with the key of the service", field="sealed") from None

    def given_to(self, service: Digest, seat: ServiceSeat) -> GiveServiceKey:
        return GiveServiceKey(service, wrap(seat.seal_key, self._secret, _wrap_info(service)))

    @classmethod
    def taken(cls, given: GiveServiceKey, record: ServiceRecord, own: SealKey) -> ServiceKey:
        """Raises BadSeal unless it is the key that the owner has named on the ledger."""
        secret = unwrap(own, given.wrap, _wrap_info(record.service))
        if len(secret) != KEY_BYTES or not compare_digest((key := cls(secret)).check, record.key_check):
            raise BadSeal("not the key of this service", field="wrap")
        return key

    def __repr__(self) -> str:
        return f"ServiceKey({self.check.hex()[:16]})"


def _wrap_info(service: Digest) -> bytes:
    return digest("service key wrap", service)


class SlotKey:
    """The Ed25519 key of a provider's seats. It follows from its seal key, and is no component of its identity (R9)."""

    __slots__ = ("_secret", "public")

    def __init__(self, seal_key: SealKey) -> None:
        self.public, self._secret = crypto_sign_seed_keypair(keyed(seal_key.seed, "slot key"))

    def sign(self, statement: Value) -> bytes:
        """Each statement names its service, and the id of a service follows from its network."""
        return crypto_sign(value_digest(statement), self._secret)[:SIGNATURE_BYTES]

    def __repr__(self) -> str:
        return f"SlotKey({self.public.hex()[:16]})"


def has_signed(seat: ServiceSeat | None, statement: Value, signature: bytes) -> bool:
    if seat is None:
        return False
    try:
        crypto_sign_open(signature + value_digest(statement), seat.hosting.key)
    except BadSignatureError:
        return False
    return True
