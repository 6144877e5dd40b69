"""Encrypts small backups ("keepsakes") that others store for a node, with AES-256-SIV (RFC 5297).

The key is derived from the node's private encryption key (`SealKey`). The encryption is deterministic, so a transaction
that contains a backup stays the same when it is retried.
"""

from __future__ import annotations

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from quorate.crypto.digests import hkdf
from quorate.crypto.wrapping import SealKey
from quorate.errors import BadSeal

PADDED_BYTES = 1024
"""Backups are padded to a multiple of this, so that the size of an unrevealed claim does not give away its vote."""


def seal_backup(key: SealKey, plaintext: bytes, place: bytes) -> bytes:
    padded = plaintext + b"\x01" + bytes(-(len(plaintext) + 1) % PADDED_BYTES)
    return _cipher(key).encrypt(padded, [place])


def open_sealed_backup(key: SealKey, sealed: bytes, place: bytes) -> bytes:
    """Decrypt a backup. Raises BadSeal unless it was encrypted with this key and with `place` as associated data."""
    try:
        return _cipher(key).decrypt(sealed, [place]).rstrip(b"\0")[:-1]
    except (InvalidTag, ValueError):
        raise BadSeal("the backup was not sealed by this key", field="keepsake") from None


def _cipher(key: SealKey) -> AESSIV:
    return AESSIV(hkdf(key.to_bytes(), "keepsake", 64))
