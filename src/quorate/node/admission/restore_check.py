"""Before a node is restored, it asks the admission endpoint whether somebody with its keys is on the mesh
(docs/adr/0085)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.crypto.signing import Identity
from quorate.errors import NetworkRunning
from quorate.model.admission import PresenceAnswer, PresenceRequest
from quorate.model.units import Digest, Millis
from quorate.node.admission.client import AskAuthority
from quorate.node.admission.requests import read_answer, signed_request

LOOK_S = 0.5
LOOKS_MAX = 40
"""The links of a machine that has lost its power end only with their leases."""


async def await_absence(ask: AskAuthority, network: Digest, identity: Identity, now: Callable[[], Millis]) -> None:
    """Raises NetworkRunning if the node stays connected, and NoNetwork if the admission endpoint does not answer."""
    for _ in range(LOOKS_MAX):
        request = PresenceRequest(network=network, bundle=identity.bundle, now_ms=now())
        if not read_answer(await ask(signed_request(request, [identity])), PresenceAnswer).is_present:
            return
        await asyncio.sleep(LOOK_S)
    raise still_running("and is connected to the founder")


def still_running(where: str) -> NetworkRunning:
    fix = "quorate node stop there, and never start it again"
    return NetworkRunning(f"the node of this backup still runs {where}", field="node", limit="one copy", fix=fix)
