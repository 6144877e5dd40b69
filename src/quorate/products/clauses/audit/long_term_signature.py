"""The seal of an export that must hold for decades: SLH-DSA-SHA2-128s of FIPS 205 (SPHINCS+), through `pqcrypto`.

It rests on SHA-256 alone, so it still holds if Ed25519 is broken. It then proves that the files are those that the
holder of this key has sealed. It does not say when.
"""

from __future__ import annotations

from typing import Any

from quorate.errors import MissingExtra

PUBLIC_BYTES = 32
_CONTEXT = b"quorate export 1"


def _scheme() -> Any:
    try:
        from pqcrypto.sign import slh_dsa_sha2_128s
    except ImportError:
        raise MissingExtra("pqcrypto", "archive") from None
    return slh_dsa_sha2_128s


def new_secret() -> bytes:
    return bytes(_scheme().keygen()[1])


def public_of(secret: bytes) -> bytes:
    """FIPS 205 puts the public key at the end of the secret one."""
    return secret[-PUBLIC_BYTES:]


def seal_of(secret: bytes, manifest: bytes) -> bytes:
    """Takes a fifth of a second. Each seal has fresh randomness, so no two are equal."""
    return bytes(_scheme().sign(secret, manifest, _CONTEXT))


def is_sealed(public: bytes, manifest: bytes, seal: bytes) -> bool:
    try:
        _scheme().verify(public, manifest, seal, _CONTEXT)
    except ValueError:
        return False
    return True
