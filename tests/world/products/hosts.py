"""Services in the world, for a cast with `hosts`.

    service = await opened(world)
    answered, reply = await service.send(b"hello")

Owner and visitor are played here, letter by letter, and believe only proofs. So they also check what members say.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from tests.support.values import made
from tests.world.products.apps import count_in
from tests.world.simulation.checks import must
from tests.world.simulation.computers import Computer
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World

from quorate.crypto.digests import digest, value_digest
from quorate.errors import NoNetwork, NotServing
from quorate.hosting.head_chain import is_agreed, is_leaf, message_id
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import HeldPieces, put_folder, put_release
from quorate.messaging.envelopes import Message
from quorate.model.protocols import RULES
from quorate.model.serialization.codec import Value, decode
from quorate.model.services.service import OpenService, ServiceRecord, ServiceTerms
from quorate.model.services.service_admin_calls import AskOrdered, MessageDone, PiecesGiven, PiecesLacking
from quorate.model.services.service_release import Release, ReleaseOrder
from quorate.model.services.service_replication import MessageRefused, MessageSent, MessageServed
from quorate.model.services.service_slot import MessageAnswered, ServiceMessage
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.units import HOUR_MS, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.products.services.node.host.hosted_service import HostedService
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.services.node.member_calls import MemberCalls
from quorate.products.services.rules.gateway_signatures import signed_visit
from quorate.products.services.rules.owner_signatures import order_message, permit_for
from quorate.products.services.rules.sealed_calls import answer_in, sealed_call

V = TypeVar("V", bound=Value)
AMOUNT_MICRO = 10**9
AGAIN_S = 0.3


def visit(body: bytes, name: bytes, target: str = "/") -> ServiceMessage:
    return ServiceMessage(digest("name", name), "visitor", WebRequest("POST", target, (), body), b"")


@dataclass
class WorldService:
    """The founder's node is its owner. `answers` has all that members have proved, by number."""

    world: World
    service: Digest
    key: ServiceKey
    version: int = 0
    sent: int = 0
    answers: dict[int, MessageAnswered] = field(default_factory=dict)
    refusals: dict[Digest, dict[NodeId, WebReply]] = field(default_factory=dict)
    _said: dict[Digest, dict[NodeId, MessageServed]] = field(default_factory=dict)
    _waiting: dict[Digest, asyncio.Future[MessageServed]] = field(default_factory=dict)
    _heard: Node | None = None

    @property
    def record(self) -> ServiceRecord:
        return self.world.money.state.services[self.service].record

    def computer(self, member: NodeId) -> Computer:
        return next(one for one in self.world.computers.values() if one.node_id == member)

    @property
    def leader(self) -> Computer:
        return self.computer(self.record.leader)

    @property
    def followers(self) -> list[Computer]:
        return [self.computer(seat.member) for seat in self.record.seats if seat.member != self.record.leader]

    def kept(self, computer: Computer) -> HostedService:
        found: HostedService = computer.role.plugin(ServiceHost).services[self.service]
        return found

    def tell(self, member: NodeId, value: Value) -> None:
        node = self.world.computers[FOUNDER].node
        if node is not self._heard:
            self._heard = node
            node.read(MessageServed, self._served)
            node.read(MessageRefused, self._refused)
        node.put(lambda turn: turn.send(member, value, after_save=False))

    async def ask(self, member: NodeId, question: Value, kind: type[V]) -> V:
        """Raises NotServing and NoNetwork."""
        node = self.world.computers[FOUNDER].node
        expires_ms = Millis(node.ports.clock.now_ms() + HOUR_MS)
        permit = permit_for(node.identity, node.network, self.service, node.node_id, expires_ms)
        call = sealed_call(self.key, self.service, member, node.ports.entropy.draw(32), question, permit)
        return answer_in(self.key, call, await node.part(MemberCalls).call(call), kind)

    def order(self, release: Digest, version: int) -> ServiceMessage:
        town = self.world.town
        order = ReleaseOrder(self.service, version, release)
        return order_message(town.identities[FOUNDER], town.network, order, digest("order", self._next_name()))

    async def release(self, files: Mapping[str, bytes] | None = None, **fields: Any) -> WebReply:
        """Orders the next version. Only the leader gets its pieces from the owner."""
        pieces = HeldPieces()
        folder, _ = put_folder(pieces, files or {"app.wasm": b"version %d" % self.version})
        release = put_release(pieces, made(Release, **{"kind": "wasi", "files": folder, **fields}))
        order = AskOrdered(self.order(release, self.version + 1))
        while True:
            leader = self.record.leader
            try:
                await self.ask(leader, PiecesGiven(tuple(pieces.values())), PiecesLacking)
                reply = (await self.ask(leader, order, MessageDone)).reply
            except (NotServing, NoNetwork):
                for seat in (*self.record.seats, *self.record.copies):
                    self.tell(seat.member, self.key.wrap_for_member(self.service, seat))
                await asyncio.sleep(AGAIN_S)
            else:
                self.version += reply.status == 200
                return reply

    def _next_name(self) -> bytes:
        self.sent += 1
        return b"%d" % self.sent

    def visit(self, body: bytes, name: bytes, target: str = "/") -> ServiceMessage:
        """As the gateway of the founder's node sends it."""
        town, message = self.world.town, visit(body, name, target)
        if not RULES[self.world.money.state.protocol].gateways_sign:
            return message
        return signed_visit(town.identities[FOUNDER], town.network, self.service, message)

    async def send(self, body: bytes, name: bytes = b"") -> tuple[MessageAnswered, WebReply]:
        """Sends it to the leader, and then to all, until it has its answer."""
        message = self.visit(body, name or self._next_name())
        waiting = self._waiting[message_id(message)] = asyncio.get_running_loop().create_future()
        members = [self.record.leader]
        while not waiting.done():
            for member in members:
                self.tell(member, MessageSent(self.service, message))
            await asyncio.wait([waiting], timeout=AGAIN_S)
            members = [seat.member for seat in self.record.seats]
        return waiting.result().answered, waiting.result().reply

    def _served(self, letter: Message, turn: Turn) -> None:
        served, record = decode(letter.body, MessageServed), self.record
        answered, proof = served.answered, served.proof
        if answered.service != self.service or answered.reply != value_digest(served.reply):
            return
        said = self._said.setdefault(answered.message, {})
        said[letter.sender] = served
        is_proved = proof is not None and is_leaf(answered, proof) and is_agreed(record, proof.agreed)
        if is_proved or sum(one.answered == answered for one in said.values()) > record.liars_max:
            is_only = self.answers.setdefault(answered.number, answered) == answered
            self.world._guarded(must)(is_only, "one answer under each number", str(answered.number))
            if waiting := self._waiting.pop(answered.message, None):
                waiting.set_result(served)

    def _refused(self, letter: Message, turn: Turn) -> None:
        refused = decode(letter.body, MessageRefused)
        self.refusals.setdefault(refused.message, {})[letter.sender] = refused.reply

    async def settled(self, *, but: tuple[Computer, ...] = ()) -> list[HostedService]:
        """Waits until these members have one head and its whole history."""
        async with asyncio.timeout(120):
            while True:
                computers = [one for one in map(self.computer, self.record.members) if one not in but]
                kept = [self.kept(one) for one in computers if self.service in one.role.plugin(ServiceHost).services]
                is_whole = all(not one.history.gaps and not one.replica.is_behind for one in kept)
                if len(kept) == len(computers) and is_whole and len({one.head for one in kept}) == 1:
                    return kept
                await asyncio.sleep(0.2)

    async def check(self, *, but: tuple[Computer, ...] = ()) -> int:
        """Every member has every answer that has left, no gap and no message twice. Returns the count of the app."""
        for kept in await self.settled(but=but):
            history: list[MessageAnswered] = []
            while len(history) < kept.head.count:
                entry = kept.history.entry_from(len(history))
                assert entry is not None, f"message {len(history)} is missing"
                history += [outcome.answered for outcome in entry.outcomes]
            assert [one.number for one in history] == list(range(kept.head.count))
            assert len({one.message for one in history}) == len(history), "a message has counted twice"
            assert all(history[number] == answered for number, answered in self.answers.items()), "an answer is lost"
        return count_in(kept.program.pieces, kept.head.state)


async def opened(
    world: World, name: str = "book", *, members: int = 4, terms: ServiceTerms | None = None, **release: Any
) -> WorldService:
    """A service that runs its first version. `release` has its `files`, and fields of a `Release`."""
    key, node = ServiceKey(digest("key", name.encode())), world.computers[FOUNDER].node
    wish = made(
        OpenService,
        network=world.town.network,
        name=name,
        members=members,
        terms=terms or made(ServiceTerms, spend_day_micro=AMOUNT_MICRO),
        key_check=key.check,
        amount_micro=release.pop("amount_micro", AMOUNT_MICRO),
        expires_ms=node.ports.clock.now_ms() + HOUR_MS,
    )
    assert await world.post(FOUNDER, wish) == "ok"
    while name not in world.money.state.service_names:
        await asyncio.sleep(0.05)
    service = WorldService(world, world.money.state.service_names[name], key)
    assert (await service.release(**release)).status == 200
    return service
