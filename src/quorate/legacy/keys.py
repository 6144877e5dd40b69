"""Reads the key files of release 0.1.0."""

from __future__ import annotations

import contextlib
from hmac import compare_digest
from pathlib import Path

from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.errors import MalformedBytes, WrongKey
from quorate.files.keys import read_secret
from quorate.model.serialization.codec import Value, decode
from quorate.model.signing.identity import Suite
from quorate.model.units import Hash, KeyBytes


class _SecretKeys(Value, frozen=True, tag="secret_keys"):
    suite: Suite
    ed25519: KeyBytes
    ml_dsa: KeyBytes
    check: Hash  # a checksum of the suite and both keys

    def __repr__(self) -> str:
        return "_SecretKeys()"


def identity_in(folder: Path) -> Identity:
    """Load the identity of a user or a process, keeping its old id. Raises MissingKey or WrongKey."""
    path = folder / "identity.key"
    with contextlib.suppress(MalformedBytes):
        keys = decode(read_secret(path), _SecretKeys)
        if compare_digest(keys.check, digest("secret keys check", keys.suite.encode(), keys.ed25519, keys.ml_dsa)):
            return Identity(keys.suite, keys.ed25519, keys.ml_dsa, dateless=True)
    raise WrongKey(f"{path} is damaged", field="key", fix="restore it from a copy")
