"""The secret bytes inside the key files of a network, for a test that looks for them where they must not be."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import cbor2
from cryptography.hazmat.primitives.serialization import load_pem_private_key

SECRET_FIELDS = ("ed25519", "ml_dsa", "seed")


def secrets_in(path: Path) -> list[bytes]:
    """Seeds and private numbers of one key file; at least one, or the file is not understood."""
    data = path.read_bytes()
    if data.startswith(b"-----BEGIN"):
        key: Any = load_pem_private_key(data, None)
        found = [key.private_numbers().private_value.to_bytes(32, "big"), data.splitlines()[1]]
    elif len(data) == 32 or path.name.startswith("vault"):
        found = [data[:32]]
    else:
        found = [value for name, value in cbor2.loads(data).items() if name in SECRET_FIELDS and value]
    assert found, path
    return found


def secrets_under(home: Path) -> list[bytes]:
    """Of every key file of a network, the client's vault among them."""
    return [secret for path in sorted(home.rglob("*.key")) for secret in secrets_in(path)]
