"""Encrypts the ledger copies that a node stores on other machines, with a key derived from its identity."""

from __future__ import annotations

from collections.abc import Callable

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSeal

_SALT_BYTES = 32
_NONCE = bytes(12)
"""Each message has a key of its own, so the nonce can be fixed."""


class CopyKey:
    def __init__(self, identity: Identity, network: bytes, draw: Callable[[int], bytes]) -> None:
        self._secret = identity.seed_for("ledger copies")
        self._network = network
        self._draw = draw

    def seal(self, purpose: bytes, plain: bytes) -> bytes:
        salt = self._draw(_SALT_BYTES)
        return salt + self._cipher(salt).encrypt(_NONCE, plain, purpose)

    def open(self, purpose: bytes, sealed: bytes) -> bytes:
        """Decrypt `sealed`. Raises BadSeal unless this node has sealed it for `purpose`."""
        try:
            return self._cipher(sealed[:_SALT_BYTES]).decrypt(_NONCE, sealed[_SALT_BYTES:], purpose)
        except InvalidTag:
            fix = "use the copy of another member"
            raise BadSeal("the copy of the ledger is damaged or forged", field="copy", fix=fix) from None

    def _cipher(self, salt: bytes) -> AESGCM:
        return AESGCM(digest("ledger copy key", self._secret, self._network, salt))
