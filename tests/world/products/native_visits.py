"""Visitors of a native service in the world, who write through a real gateway and keep what they were told.

visits = await NativeVisits.open(world, script)
reply = await visits.write(b"split:aabb")
await visits.verify()
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, field

from tests.support.fakes.scripted_apps import NATIVE, AppScript
from tests.world.products.apps import FUEL
from tests.world.products.hosts import WorldService, opened, visit
from tests.world.simulation.computers import Computer
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World

from quorate.hosting.merkle_dag import read_file, walk_files
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import WebReply
from quorate.model.units import NodeId
from quorate.products.services.node.proxy.backend import NetworkBackend
from quorate.products.services.rules.backend import Served
from quorate.products.services.rules.slot_execution import UNDONE


@dataclass
class NativeVisits:
    """`members` are in the order of their ranks in the script. `unknown` counts the replies that left a fate open."""

    service: WorldService
    members: list[Computer]
    told: dict[ServiceMessage, Served] = field(default_factory=dict)
    sent: int = 0
    unknown: int = 0

    @classmethod
    async def open(cls, world: World, script: AppScript) -> NativeVisits:
        """Open a native service, and give its members their ranks."""
        service = await opened(world, **NATIVE)
        script.seat(service)
        await service.settled()
        return cls(service, [service.leader, *service.followers])

    @property
    def gateway(self) -> NetworkBackend:
        return self.service.world.computers[FOUNDER].node.part(NetworkBackend)

    async def write(self, words: bytes = b"") -> WebReply:
        """Send a new write, and repeat it with the same key for as long as its fate is unknown."""
        self.sent += 1
        message = visit(b"write-%d %b" % (self.sent, words), b"key %d" % self.sent)
        while (served := await self.gateway.send("book", message)).number is None:
            assert b"may still take effect" in served.reply.body
            self.unknown += 1
        self.told[message] = served
        return served.reply

    async def verify(self, *, but: tuple[Computer, ...] = ()) -> None:
        """Check that the members have one head, with exactly the acknowledged writes, and a flat bill."""
        told = sorted(self.told.items(), key=lambda item: item[1].number or 0)
        assert [served.number for _, served in told] == list(range(1, self.sent + 1))
        kept = [(message.request.body, served.reply) for message, served in told if served.reply != UNDONE]
        # The app counts its writes, so a write that is lost, doubled or not undone shifts all later replies.
        assert [reply.body for _, reply in kept] == [b"%d %b" % (at, body) for at, (body, _) in enumerate(kept, 1)]
        for message, served in told:
            assert await self.gateway.send("book", message) == served, "a repeat got another reply"
        assert await self.service.check(but=but) == len(kept)
        for member in await self.service.settled(but=but):
            chunks, head = member.program.pieces, member.head
            files = {path: b"".join(read_file(chunks, file)) for path, file in walk_files(chunks, head.state)}
            assert files.get("last") == (kept[-1][0] if kept else None)
            assert (head.count, head.fuel) == (1 + self.sent, (1 + self.sent) * FUEL)

    def require_calm(self) -> None:
        """Check that the first leader still leads, and that no member was blamed or replaced."""
        assert self.service.record.term == 1
        assert not any(self.service.kept(member).order.wrong for member in self.members)

    async def kill_during_write(
        self, words: bytes, victims: Collection[Computer], noun: bytes, passed: int
    ) -> asyncio.Future[WebReply]:
        """Begin a write, kill the victims after `passed` envelopes with this noun, and return the write."""
        await asyncio.sleep(1)  # the last envelopes of an earlier write must not count
        meddlers = self.service.world.wire.meddlers
        ids = {victim.node_id for victim in victims}
        reached = asyncio.Event()
        seen = 0

        def cut(source: NodeId, target: NodeId, envelope: bytes) -> bytes | None:
            nonlocal seen
            seen += noun in envelope
            if seen > passed:
                reached.set()
            return None if reached.is_set() and source in ids else envelope

        meddlers.append(cut)
        writing = asyncio.ensure_future(self.write(words))
        await asyncio.wait_for(reached.wait(), 30)
        for victim in victims:
            await victim.kill()
        meddlers.remove(cut)
        return writing
