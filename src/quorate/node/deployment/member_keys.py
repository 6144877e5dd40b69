"""Creates the keys of one process. Keys that an earlier attempt saved are reused."""

from __future__ import annotations

import os
from pathlib import Path

from quorate.crypto.tls_certificates import TlsKey
from quorate.crypto.wrapping import SealKey
from quorate.home.keys import ensure_identity, ensure_key, ensure_user_identity
from quorate.model.networks.admission import MemberRole
from quorate.node.admission.requests import Newcomer


def newcomer_in(folder: Path, role: MemberRole, *, buys: bool = False) -> Newcomer:
    """Load or create all keys that `role` needs in `folder`, and return a Newcomer named after that directory."""
    identity, tls_key = ensure_identity(folder), tls_key_in(folder)
    user = ensure_user_identity(folder.with_name("client")) if role == "requester" or buys else None
    if role == "provider":
        worker_keys_in(folder)
    return Newcomer(folder.name, role, identity, tls_key, user)


def worker_keys_in(folder: Path) -> None:
    ensure_key(folder / "seal.key", lambda: SealKey.generate(os.urandom).to_bytes())
    ensure_key(folder.with_name("artefact.key"), lambda: os.urandom(32))


def tls_key_in(folder: Path) -> TlsKey:
    return TlsKey.from_pem(ensure_key(folder / "tls.key", lambda: TlsKey.generate(os.urandom).to_pem()))
