"""Per-address limits on what all visitors of a gateway share. An empty address has no limits."""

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
"""So many look-ups of unknown names in so long. The node makes 20 in a second."""
KNOWN_NAMES_MAX = 1_024
STREAMS_MAX, STREAM_S = 32, 1.25 * LEASE_MS / 1000
"""The node follows the name of a stream for so long after its last reader."""
BODIES_BYTES = 12 * MIB
"""Four of the largest answers that need no chunks, and less than a member lets wait for one gateway."""
LARGE_BODIES_BYTES = 96 * MIB
"""An upload of the default limit on each of a browser's six connections, and less than members fetch of one gateway."""


def visitor_of(asked: Request, proxy: str) -> str:
    """Only the proxy may name another address. It appends what it has seen to whatever the visitor has written."""
    host = asked.client.host if asked.client else ""
    if proxy and host == proxy:
        host = ",".join(asked.headers.getlist("x-forwarded-for")).rpartition(",")[2].strip()
    try:
        return address_group(host)
    except ValueError:
        return ""


class AddressLimit:
    """One address may hold `most` of something. What it gives back still counts for `after_s`."""

    def __init__(self, field: str, most: int, after_s: float = 0) -> None:
        self._field, self._most, self._after_s = field, most, after_s
        self._uses: dict[str, Counter[tuple[Hashable, int]]] = {}

    def take(self, address: str, held: ExitStack, name: Hashable = None, size: int = 1) -> None:
        """Takes `size` until `held` is closed. Things with one `name` count once. Raises TooFast."""
        if not address:
            return
        own, thing = self._uses.get(address, Counter()), (name or object(), size)
        if thing not in own and size + sum(taken for _, taken in own) > self._most:
            fix = (
                f"try again {f'{self._after_s:.0f} s after' if self._after_s else 'when'} your other requests have "
                "ended"
            )
            raise TooFast(
                "your address has reached its limit at this gateway, which restricts the traffic from each IP address",
                field=self._field,
                limit=str(self._most),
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
    """`requests` does for the visitors behind a proxy what the limit of connections does for the others."""

    def __init__(self, requests_max: int) -> None:
        self.requests = AddressLimit("open requests", requests_max)
        self.streams = AddressLimit("names of streams", STREAMS_MAX, STREAM_S)
        self.bodies = AddressLimit("bytes of bodies", BODIES_BYTES)
        self.large_bodies = AddressLimit("bytes of large bodies", LARGE_BODIES_BYTES)
        self._look_ups = AddressLimit("names of unknown services", LOOK_UPS_MAX, LOOK_UPS_S)
        self._known: FIFOCache[str, None] = FIFOCache(KNOWN_NAMES_MAX)

    async def visit(self, address: str, name: str, request: Callable[[], Awaitable[Served]]) -> Served:
        """A name costs a look-up in each second, until an answer has come from its service."""
        with ExitStack() as held:
            if name not in self._known:
                self._look_ups.take(address, held, (name, int(asyncio.get_running_loop().time())))
            served = await request()
        self._known.pop(name, None)
        if served.service:
            self._known[name] = None
        return served
