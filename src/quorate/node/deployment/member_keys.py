"""Makes the keys of one process. A key that an earlier try has saved stays."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path

from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import TlsKey
from quorate.crypto.vault import Vault
from quorate.crypto.wrapping import SealKey
from quorate.files.keys import read_secret, write_secret
from quorate.model.networks.admission import MemberRole
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import Millis
from quorate.node.admission.requests import Newcomer


def newcomer_in(folder: Path, role: MemberRole, *, buys: bool = False) -> Newcomer:
    """A process with all keys of its role. It has the name of its folder."""
    identity, tls_key = identity_in(folder), tls_key_in(folder)
    user = user_in(folder.with_name("client")) if role == "requester" or buys else None
    if role == "provider":
        worker_keys_in(folder)
    return Newcomer(folder.name, role, identity, tls_key, user)


def worker_keys_in(folder: Path) -> None:
    _key(folder / "seal.key", lambda: SealKey.generate(os.urandom).to_bytes())
    _key(folder.with_name("artefact.key"), lambda: os.urandom(32))


def user_in(folder: Path) -> Identity:
    """The vault is made at once, so that the first backup has it."""
    _key(folder / "vault.key", lambda: Vault.generate(os.urandom).to_bytes())
    return identity_in(folder)


def identity_in(folder: Path) -> Identity:
    if (path := folder / "identity.key").exists():
        return Identity.from_bytes(read_secret(path))
    identity = Identity.generate(DEFAULT_SUITE, os.urandom, Millis(time.time_ns() // 1_000_000))
    write_secret(path, identity.to_bytes())
    return identity


def tls_key_in(folder: Path) -> TlsKey:
    return TlsKey.from_pem(_key(folder / "tls.key", lambda: TlsKey.generate(os.urandom).to_pem()))


def _key(path: Path, make: Callable[[], bytes]) -> bytes:
    if not path.exists():
        write_secret(path, make())
    return read_secret(path)
