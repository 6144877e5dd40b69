"""Finds out whether the node of a backup still runs. Two copies cut each other off, and two validators vote twice."""

from __future__ import annotations

import asyncio
import contextlib
import time
from functools import partial
from pathlib import Path

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import fingerprint_of
from quorate.errors import NoNetwork, QuorateError
from quorate.files.keys import read_secret
from quorate.model.units import Millis
from quorate.node.admission.client import call_authority
from quorate.node.admission.restore_check import await_absence, still_running
from quorate.node.config import load_config, load_genesis
from quorate.node.deployment.control import is_up


def require_stopped(folder: Path, *, is_promised: bool) -> None:
    """`folder` has the unpacked backup. Raises NetworkRunning. If the founder cannot be asked, only the owner's promise
    lets the restore go on."""
    config, identity = load_config(folder / "node" / "config.json"), identity_under(folder)
    if _runs_under(Path(config.home), identity):
        raise still_running(f"under {config.home}")
    ask = partial(call_authority, config.desk, fingerprint_of((folder / "authority.pem").read_bytes()))
    if "authority" in config.roles:  # its successor needs the same address, so silence there is enough
        with contextlib.suppress(NoNetwork):
            asyncio.run(ask(b""))
            raise still_running(f"at {config.desk}")
        return
    network = value_digest(load_genesis(folder))
    try:
        asyncio.run(await_absence(ask, network, identity, lambda: Millis(time.time_ns() // 1_000_000)))
    except NoNetwork as fault:
        if not is_promised:
            message = f"cannot say whether the old node still runs: {fault.message}"
            fix = "start the founder, or make sure yourself and add --old-node-is-gone"
            raise NoNetwork(message, field="authority", fix=fix) from None


def identity_under(home: Path) -> Identity:
    return Identity.from_bytes(read_secret(home / "node" / "identity.key"))


def _runs_under(home: Path, identity: Identity) -> bool:
    try:
        return is_up(home) and identity_under(home).node_id == identity.node_id
    except QuorateError:
        return False
