"""The *seal*, a signature for exports that must last decades: SLH-DSA-SHA2-128s (FIPS 205), through `pqcrypto`.

SLH-DSA, also known as SPHINCS+, relies on SHA-256 alone, so it stays secure if Ed25519 is broken. It proves that the
holder of the key signed these files, but not when.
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
    """Return the public key, which FIPS 205 places at the end of the secret key."""
    return secret[-PUBLIC_BYTES:]


def seal_of(secret: bytes, manifest: bytes) -> bytes:
    """Sign a manifest, which takes about 0.2 s. Signing is randomized, so no two seals are equal."""
    return bytes(_scheme().sign(secret, manifest, _CONTEXT))


def is_sealed(public: bytes, manifest: bytes, seal: bytes) -> bool:
    try:
        _scheme().verify(public, manifest, seal, _CONTEXT)
    except ValueError:
        return False
    return True
