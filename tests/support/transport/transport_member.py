"""A process with members of `transport_mesh.py`. They have only the transport, and greet their peers as nodes do.

Each line of standard input lists calls in JSON. They run at once, and one line of results follows.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import pickle
import random
import resource
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import uvloop

from quorate.adapters.transport.hubs import ranked_hubs
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.adapters.transport.zenoh import ZenohTransport
from quorate.crypto.pair_keys import PairKeys
from quorate.crypto.signing import Identity
from quorate.errors import QuorateError
from quorate.model.market.discovery import WANTED
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import MIB, NodeId
from quorate.node.transfers.range_requests import DEPTH, PeerRanges

SEQUENCER, REQUESTER = 0, 1
RESULTS = "results: "
"""It marks our lines, because Zenoh logs to standard output too."""
GREETING_BYTES, ENVELOPE_BYTES, NONCE_BYTES = 2100, MIB // 2, 8
REQUEST, RESPONSE = b"?", b"!"
COUNTS: Counter[str] = Counter()


def make_identity(number: int) -> Identity:
    return Identity.generate(DEFAULT_SUITE, random.Random(number).randbytes)


class Member:
    def __init__(self, number: int, plan: dict[str, Any]) -> None:
        self._number = number
        self._ids: list[NodeId] = plan["ids"]
        self._greeted: frozenset[NodeId] = frozenset()
        self._contacts = {self._ids[SEQUENCER], self._ids[REQUESTER]}
        self._awaited: dict[bytes, asyncio.Event] = {}
        own, hubs = self._ids[number], plan["hubs"]
        settings = MeshSettings(
            network=bytes(32),
            identity=make_identity(number),
            listen=hubs.get(own, ""),
            credentials=plan["credentials"][number],
            connect=tuple(ranked_hubs(own, hubs)),
            members=frozenset(self._ids),
            has_hubs=plan["has_hubs"],
            hub=plan["has_hubs"] and own in hubs,
        )
        self._is_hub = own in hubs
        self._transport = ZenohTransport(settings)

    async def join(self) -> None:
        """Start, and give a spoke a moment to find its first peer, because real members do not join all at once."""
        await self._transport.start(self._receive, self._read_blob)
        deadline = time.monotonic() + 3
        while not (self._is_hub or self._transport.peers()) and time.monotonic() < deadline:
            await asyncio.sleep(0.05)

    async def _receive(self, sender: NodeId, message: bytes) -> None:
        self._contacts.add(sender)
        kind, nonce = message[:1], message[1 : 1 + NONCE_BYTES]
        if kind == REQUEST:
            await self._transport.send(sender, RESPONSE + nonce)
        elif kind == RESPONSE and nonce in self._awaited:
            self._awaited[nonce].set()
        elif len(message) == ENVELOPE_BYTES:
            COUNTS["pushed_bytes"] += ENVELOPE_BYTES

    async def _read_blob(self, peer: NodeId, digest: bytes, offset: int, size: int) -> bytes:
        return bytes(size)

    async def greet_arrivals(self) -> None:
        """Apply the rule of `Contacts.to_notify`."""
        present = self._transport.peers()
        arrivals = present - self._greeted
        self._greeted = present
        if len(self._ids) > WANTED and self._number != SEQUENCER:
            arrivals &= self._contacts
        for peer in arrivals:
            await self._transport.send(peer, bytes(GREETING_BYTES))

    async def echo(self, other: int, limit_s: float, size: int = 1000) -> float:
        """Return the seconds until `other` has responded and counts as present, or infinity.

        A small request is repeated, as nodes do. A large one must arrive at its first attempt."""
        nonce, began = os.urandom(NONCE_BYTES), time.monotonic()
        while time.monotonic() - began < limit_s:
            response = self._awaited[nonce] = asyncio.Event()
            await self._transport.send(self._ids[other], REQUEST + nonce + bytes(size))
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(response.wait(), limit_s if size > ENVELOPE_BYTES else 2)
                if self._ids[other] in self._transport.peers():
                    return time.monotonic() - began
                await asyncio.sleep(0.5)
        return float("inf")

    async def watch(self, other: int, span_s: float) -> float:
        """Return the seconds of the slowest echo that begins within the span."""
        deadline, delays_s = time.monotonic() + span_s, []
        while time.monotonic() < deadline:
            delays_s.append(await self.echo(other, span_s))
            await asyncio.sleep(0.25)
        return max(delays_s)

    async def push(self, other: int, mib: int) -> None:
        for _ in range(mib * MIB // ENVELOPE_BYTES):
            await self._transport.send(self._ids[other], bytes(ENVELOPE_BYTES))

    async def download(self, other: int, span_s: float) -> float:
        """Return the MiB that arrive within the span, if ranges are requested as a node does it."""
        ranges, holder, sizes = PeerRanges(self._transport), self._ids[other], []

        async def keep_fetching(slot: int) -> None:
            while True:
                with contextlib.suppress(QuorateError):
                    while slot < ranges.depth(holder):
                        sizes.append(len(await ranges.fetch(holder, bytes(32), 0, MIB)))
                await asyncio.sleep(0.25)

        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*map(keep_fetching, range(DEPTH))), span_s)
        return sum(sizes) / MIB

    async def count_peers(self) -> int:
        return len(self._transport.peers())

    async def read_counts(self) -> dict[str, float]:
        """Return the counts of the whole process."""
        return {**COUNTS, "cpu_s": time.process_time()}


def count_calls(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
    def counted(*arguments: Any) -> Any:
        COUNTS[name] += 1
        return function(*arguments)

    return counted


async def keep_greeting(members: dict[int, Member]) -> None:
    while True:
        await asyncio.sleep(0.2)
        for member in members.values():
            await member.greet_arrivals()


async def serve(plan: dict[str, Any], numbers: list[int]) -> None:
    PairKeys.ask = count_calls("key_requests", PairKeys.ask)
    if plan["saves_threads"] and len(numbers) > 1:
        from tests.support.transport.transport_savings import save_threads

        save_threads()
    members = {number: Member(number, plan) for number in numbers}
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(keep_greeting(members))
        for member in members.values():
            await member.join()
        while line := await asyncio.to_thread(sys.stdin.readline):
            calls = [getattr(members[number], method)(*rest) for number, method, *rest in json.loads(line)]
            print(RESULTS + json.dumps(await asyncio.gather(*calls)), flush=True)
        os._exit(0)  # closing hundreds of sessions would only take time


if __name__ == "__main__":
    logging.getLogger("quorate.adapters.transport.hubs").setLevel(logging.ERROR)  # each spoke warns of each lost hub
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    uvloop.run(serve(pickle.loads(Path(sys.argv[1]).read_bytes()), [int(word) for word in sys.argv[2:]]))
