"""Per-address limits on the resources that all visitors of a gateway share. An empty address has no limits."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Hashable
from contextlib import ExitStack

from cachetools import FIFOCache
from starlette.requests import Request

from quorate.api.uvicorn_server import address_group
from quorate.errors import TooFast
from quorate.model.services.service_reads import LEASE_MS
from quorate.model.units import MIB
from quorate.products.services.rules.backend import Served

LOOK_UPS_MAX, LOOK_UPS_S = 10, 10.0
"""How many unknown service names an address may look up per period. The node makes 20 look-ups a second in all."""
KNOWN_NAMES_MAX = 1_024
STREAMS_MAX, STREAM_S = 32, 1.25 * LEASE_MS / 1000
"""How many different streams an address may read, and how long the node stays subscribed after the last reader."""
BODIES_BYTES = 12 * MIB
"""Enough for four of the largest unchunked responses, and less than a member queues for one gateway."""
LARGE_BODIES_BYTES = 96 * MIB
"""Enough for six uploads (a browser's connections) of the default limit, and less than members accept per gateway."""


def visitor_of(request: Request, proxy: str) -> str:
    """Return the visitor's address group. Only the last X-Forwarded-For entry is trusted, and only from `proxy`."""
    host = request.client.host if request.client else ""
    if proxy and host == proxy:
        host = ",".join(request.headers.getlist("x-forwarded-for")).rpartition(",")[2].strip()
    try:
        return address_group(host)
    except ValueError:
        return ""


class AddressLimit:
    """Limits each address to `limit` units of a resource. Released units still count for `after_s` seconds."""

    def __init__(self, field: str, limit: int, after_s: float = 0) -> None:
        self._field, self._limit, self._after_s = field, limit, after_s
        self._uses: dict[str, Counter[tuple[Hashable, int]]] = {}

    def take(self, address: str, held: ExitStack, name: Hashable = None, size: int = 1) -> None:
        """Reserve `size` units until `held` is closed, or raise TooFast. Uses with the same `name` count once."""
        if not address:
            return
        own, thing = self._uses.get(address, Counter()), (name or object(), size)
        if thing not in own and size + sum(taken for _, taken in own) > self._limit:
            fix = (
                f"try again {f'{self._after_s:.0f} s after' if self._after_s else 'when'} your other requests have "
                "ended"
            )
            raise TooFast(
                "your address has reached its limit at this gateway, which restricts the traffic from each IP address",
                field=self._field,
                limit=str(self._limit),
                fix=fix,
            )
        self._uses.setdefault(address, own)[thing] += 1
        if self._after_s:
            held.callback(asyncio.get_running_loop().call_later, self._after_s, self._give_back, address, thing)
        else:
            held.callback(self._give_back, address, thing)

    def _give_back(self, address: str, thing: tuple[Hashable, int]) -> None:
        own = self._uses[address]
        own[thing] -= 1
        if not own[thing]:
            del own[thing]
        if not own:
            del self._uses[address]


class AddressLimits:
    """All limits of a gateway. `requests` replaces the per-address connection limit for visitors behind a proxy."""

    def __init__(self, requests_max: int) -> None:
        self.requests = AddressLimit("open requests", requests_max)
        self.streams = AddressLimit("names of streams", STREAMS_MAX, STREAM_S)
        self.bodies = AddressLimit("bytes of bodies", BODIES_BYTES)
        self.large_bodies = AddressLimit("bytes of large bodies", LARGE_BODIES_BYTES)
        self._look_ups = AddressLimit("names of unknown services", LOOK_UPS_MAX, LOOK_UPS_S)
        self._known: FIFOCache[str, None] = FIFOCache(KNOWN_NAMES_MAX)

    async def visit(self, address: str, name: str, request: Callable[[], Awaitable[Served]]) -> Served:
        """Run a request. Until a service has responded once, its name counts as one look-up per second."""
        with ExitStack() as held:
            if name not in self._known:
                self._look_ups.take(address, held, (name, int(asyncio.get_running_loop().time())))
            served = await request()
        self._known.pop(name, None)
        if served.service:
            self._known[name] = None
        return served
