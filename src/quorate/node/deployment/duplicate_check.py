"""Checks whether a backed-up node is still running. Two copies would disconnect each other, or vote twice."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import fingerprint_of, is_usual_authority
from quorate.errors import NetworkRunning, NoNetwork, QuorateError, WrongNetwork
from quorate.files.keys import read_secret
from quorate.home.config import load_config, load_genesis
from quorate.model.networks.admission import PresenceAnswer, PresenceRequest
from quorate.model.units import Digest, Millis
from quorate.node.admission.client import AskAuthority, call_authority
from quorate.node.admission.endpoint_files import load_endpoints
from quorate.node.admission.requests import read_answer, signed_request
from quorate.node.deployment.control import is_up

POLL_S = 0.5
POLLS_MAX = 40
"""The number of polls. It is high because a machine that lost power stays connected until its links time out."""


async def await_absence(call: AskAuthority, network: Digest, identity: Identity, now: Callable[[], Millis]) -> None:
    """Poll an admission endpoint until it sees no node with this identity (docs/adr/networks.md). Raise NetworkRunning
    if the node stays connected, and NoNetwork if the endpoint does not respond."""
    for _ in range(POLLS_MAX):
        request = PresenceRequest(network=network, bundle=identity.bundle, now_ms=now())
        if not read_answer(await call(signed_request(request, [identity])), PresenceAnswer).is_present:
            return
        await asyncio.sleep(POLL_S)
    raise still_running("and is connected to a governor")


async def await_absence_at_all(
    calls: Mapping[str, AskAuthority], network: Digest, identity: Identity, *, is_promised: bool
) -> None:
    """Poll all admission endpoints. One must respond and none may see the node, or a lying governor could cause a
    double vote. `is_promised` overrides a minority that sees it, so that one governor cannot block every restore."""
    waits = (
        await_absence(call, network, identity, lambda: Millis(time.time_ns() // 1_000_000)) for call in calls.values()
    )
    outcomes = await asyncio.gather(*waits, return_exceptions=True)
    errors = {name: outcome for name, outcome in zip(calls, outcomes, strict=True) if outcome is not None}
    for error in errors.values():
        if not isinstance(error, QuorateError):
            raise error
    seeing = [name for name, error in errors.items() if isinstance(error, NetworkRunning)]
    is_minority = len(seeing) < outcomes.count(None)
    if seeing and not (is_minority and is_promised):
        other_fix = (
            "; most governors do not see it, so if you are sure that it is gone, add --old-node-is-gone"
            if is_minority
            else ""
        )
        raise still_running(f"and is connected to {', '.join(seeing)}", other_fix)
    if len(errors) == len(calls):  # this includes the case that every endpoint has changed its key
        raise next(iter(errors.values()))


def still_running(where: str, other_fix: str = "") -> NetworkRunning:
    fix = f"run quorate node stop on its machine, and never start it again{other_fix}"
    return NetworkRunning(f"the node of this backup is still running {where}", field="node", limit="one copy", fix=fix)


def require_stopped(folder: Path, *, is_promised: bool) -> None:
    """Raise NetworkRunning if the node of the backup in `folder` is still running. If no governor is reachable, raise
    NoNetwork unless the owner has confirmed that the node is gone (`is_promised`)."""
    config, identity = load_config(folder / "node" / "config.json"), identity_under(folder)
    if _runs_under(Path(config.home), identity):
        raise still_running(f"under {config.home}")
    own = config.desk, (folder / "authority.pem").read_bytes()
    saved = load_endpoints(folder / "node")
    others = [one for one in (saved.governors if saved else ()) if one.account != identity.node_id]
    endpoints = {(one.address, one.authority_pem) for one in others if is_usual_authority(one.authority_pem)} or {own}

    if "authority" in config.roles:
        with contextlib.suppress(NoNetwork):
            asyncio.run(call_authority(config.desk, fingerprint_of(own[1]), b""))
            raise still_running(f"at {config.desk}")
        if endpoints == {own}:  # the restored node needs the same address, so it is enough that nothing responds there
            return
    network = value_digest(load_genesis(folder))
    pinned = [(address, fingerprint_of(pem)) for address, pem in sorted(endpoints)]
    calls = {f"{address!a} (key {key.hex()[:16]})": partial(call_authority, address, key) for address, key in pinned}
    try:
        asyncio.run(await_absence_at_all(calls, network, identity, is_promised=is_promised))
    except (NoNetwork, WrongNetwork) as error:
        if not is_promised:
            message = f"no governor could confirm that the old node has stopped: {error.message}"
            fix = "start a governor, or check yourself that the old node has stopped and add --old-node-is-gone"
            raise NoNetwork(message, field="authority", fix=fix) from None


def identity_under(home: Path) -> Identity:
    return Identity.from_bytes(read_secret(home / "node" / "identity.key"))


def _runs_under(home: Path, identity: Identity) -> bool:
    try:
        return is_up(home) and identity_under(home).node_id == identity.node_id
    except QuorateError:
        return False
