"""The secret key of a service, and the key with which a member signs as a replica."""

from __future__ import annotations

from hmac import compare_digest

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.bindings import crypto_sign, crypto_sign_open, crypto_sign_seed_keypair
from nacl.exceptions import BadSignatureError

from quorate.crypto.digests import KEY_BYTES, digest, keyed, value_digest
from quorate.crypto.wrapping import SealKey, unwrap, wrap
from quorate.errors import BadSeal
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord, ServiceSeat
from quorate.model.services.service_release import GiveServiceKey
from quorate.model.units import Digest

NONCE_BYTES = 12
SIGNATURE_BYTES = 64


class ServiceKey:
    """The secret key of a service. It encrypts the data that the members store and the messages among them and the
    owner, and it seeds the app's random numbers."""

    __slots__ = ("_cipher", "_secret", "check")

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self._cipher = AESGCM(keyed(secret, "service cipher"))
        self.check = keyed(secret, "service key check")

    def keyed(self, domain: str, *parts: bytes) -> Digest:
        """Return a digest of `parts` that only holders of this key can compute. `domain` separates its uses."""
        return keyed(self._secret, domain, *parts)

    def seal(self, place: bytes, plaintext: bytes) -> bytes:
        """Encrypt `plaintext`, bound to the context `place`. Return the nonce followed by the ciphertext.

        The nonce is derived from context and plaintext, so it repeats only if both do.
        """
        nonce = self.keyed("service nonce", place, plaintext)[:NONCE_BYTES]
        return nonce + self._cipher.encrypt(nonce, plaintext, place)

    def open(self, place: bytes, sealed: bytes) -> bytes:
        """Decrypt a web service's data that `seal` encrypted with the same context bytes `place`.

        Raise BadSeal if the key, the context or the bytes differ.
        """
        try:
            return self._cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], place)
        except (InvalidTag, ValueError):
            raise BadSeal("the data cannot be decrypted with the key of this service", field="sealed") from None

    def wrap_for_member(self, service: Digest, seat: ServiceSeat) -> GiveServiceKey:
        """Return the message that carries this key of `service`, encrypted for the member that `seat` describes."""
        return GiveServiceKey(service, wrap(seat.seal_key, self._secret, _derive_wrap_context(service)))

    @classmethod
    def unwrap_given(cls, given: GiveServiceKey, record: ServiceRecord, own: SealKey) -> ServiceKey:
        """Decrypt a received service key with the member's `own` key.

        Raise BadSeal unless it is the key that the owner has registered on the ledger.
        """
        secret = unwrap(own, given.wrap, _derive_wrap_context(record.service))
        # Compare with the ledger's record, so that the sender cannot substitute a key of its own.
        if len(secret) != KEY_BYTES or not compare_digest((key := cls(secret)).check, record.key_check):
            raise BadSeal("the received key is not the one that the owner registered for this service", field="wrap")
        return key

    def __repr__(self) -> str:
        return f"ServiceKey({self.check.hex()[:16]})"


def _derive_wrap_context(service: Digest) -> bytes:
    """Return the context that binds an encrypted key to its service."""
    return digest("service key wrap", service)


class SlotKey:
    """The Ed25519 key with which a provider signs as a replica of a service. It is derived from the provider's
    encryption key (`SealKey`), and is separate from its identity (rule R9 of docs/spec/protocol.md)."""

    __slots__ = ("_secret", "public")

    def __init__(self, seal_key: SealKey) -> None:
        self.public, self._secret = crypto_sign_seed_keypair(keyed(seal_key.seed, "slot key"))

    def sign(self, statement: Value) -> bytes:
        """Return this host's Ed25519 signature of a statement about a web service.

        It needs no further context: each statement names its service, and the id of a service is derived from its
        network.
        """
        return crypto_sign(value_digest(statement), self._secret)[:SIGNATURE_BYTES]

    def __repr__(self) -> str:
        return f"SlotKey({self.public.hex()[:16]})"


def has_signed(seat: ServiceSeat | None, statement: Value, signature: bytes) -> bool:
    """Return whether the member that `seat` describes has validly signed `statement`, or False if it is None."""
    if seat is None:
        return False
    try:
        crypto_sign_open(signature + value_digest(statement), seat.hosting.key)
    except BadSignatureError:
        return False
    return True
