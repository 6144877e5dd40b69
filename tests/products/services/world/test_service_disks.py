"""What of a service reaches other nodes and their disks, and what a member does whose own disk has gone back."""

from __future__ import annotations

import asyncio
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.services.world.test_services import hosted
from tests.world.network.test_restore import restore
from tests.world.products.hosts import WorldService, opened, visit
from tests.world.simulation.computers import Computer
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World

from quorate.crypto.digests import value_digest
from quorate.model.serialization.codec import encode, type_tag
from quorate.model.services.service import ServiceNews
from quorate.model.services.service_admin_calls import AskHistory, HistoryPart
from quorate.model.services.service_slot import MessageSlot, SlotEntry, SlotResult
from quorate.model.services.web import sentence
from quorate.model.units import NodeId
from quorate.products.services.node.host import replica, state_transfer
from quorate.products.services.node.host.hosted_service import HostedService
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.services.node.record_cache import ServiceRecords

pytestmark = pytest.mark.slow


def on_disk(computer: Computer) -> bytes:
    return b"".join(row.key + row.value for row in computer.backup() if row.value)


def test_only_members_and_the_gateway_get_a_message_and_no_letter_shows_program_or_key() -> None:
    """The letters are read before TLS, as their receivers see them. A service has no other way than these."""
    message, program = Random(1).randbytes(16), Random(2).randbytes(16)

    async def story(world: World) -> None:
        sent = list[tuple[NodeId, bytes]]()
        world.wire.taps.append(lambda source, target, envelope: sent.append((target, envelope)))
        service = await opened(world, files={"app.wasm": program})
        behind = service.followers[0]
        await behind.kill()
        await service.send(message)  # it is in the state and in an event too
        await asyncio.sleep(6)
        await behind.start()
        await service.leader.kill()  # so vows go to the ledger, and a member fetches state and history
        await service.send(b"next")

        def readers(secret: bytes) -> set[NodeId]:
            return {target for target, envelope in sent if secret in envelope}

        insiders = {*service.record.members, world.computers[FOUNDER].node_id}
        assert {service.record.leader} < readers(message) <= insiders
        assert readers(program) == readers(service.key._secret) == set()
        for computer in world.computers.values():
            assert not any(secret in on_disk(computer) for secret in (message, program, service.key._secret))

    hosted(story, providers=5)


def signed_terms(member: Computer) -> set[int]:
    """From now on it gets the term of each result that the member signs."""
    terms, key = set[int](), member.role.plugin(ServiceHost).slot_key

    def sign(value: Any) -> bytes:
        terms.update([value.term] if isinstance(value, SlotResult) else [])
        return key.sign(value)

    for kept in member.role.plugin(ServiceHost).services.values():
        kept.place.key = SimpleNamespace(sign=sign)
    return terms


async def next_term(service: WorldService) -> None:
    term, leader = service.record.term, service.leader
    leader.node.put(service.kept(leader).order.vow)
    while service.record.term == term:
        await asyncio.sleep(0.1)
    await service.send(b"in the next term")


@pytest.mark.parametrize("leads", [True, False], ids=["leader", "follower"])
def test_a_restored_member_signs_only_from_the_next_term_on(leads: bool) -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await asyncio.sleep(6)
        member = service.leader if leads else service.followers[0]
        rows = member.backup()
        await service.send(b"after the backup")
        await restore(world, member, rows)
        signed = signed_terms(member)
        assert (await service.send(b"after the restore"))[1].body == b"2 after the restore"
        assert service.record.term == 1 + leads
        await next(one for one in service.followers if one is not member).kill()
        assert (await service.send(b"needs its signature"))[0].number == 3
        assert min(signed) == 2
        assert not world.money.slashed

    hosted(story)


@pytest.mark.parametrize("disk", ["deleted", "older than its seat"])
def test_a_leader_whose_store_knows_nothing_of_its_seat_signs_only_from_the_next_term_on(disk: str) -> None:
    async def story(world: World) -> None:
        await asyncio.sleep(1)
        backups = {one: [] if disk == "deleted" else one.backup() for one in world.computers.values()}
        service = await opened(world)
        await service.send(b"first")
        assert service.record.term == 1  # a first start costs no term
        await restore(world, member := service.leader, backups[member])
        assert (await service.send(b"second"))[1].body == b"2 second"
        assert service.record.term == 2
        assert not world.money.slashed
        while member.node.drain.is_recovering:
            await asyncio.sleep(0.5)
        await asyncio.sleep(0.1)
        await member.kill()  # and an ordinary restart costs none either
        await member.start()
        await next(one for one in service.followers if one is not member).kill()
        assert (await service.send(b"needs its signature"))[1].body == b"3 needs its signature"
        assert service.record.term == 2

    hosted(story)


def test_a_restored_member_takes_the_present_term_only_from_the_ledgers_answer() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        members, old = [service.leader, *service.followers], service.record
        backups = {one: one.backup() for one in members}
        await next_term(service)
        member = service.followers[0]

        def without_news(source: NodeId, target: NodeId, envelope: bytes) -> bytes | None:
            return None if target == member.node_id and type_tag(ServiceNews).encode() in envelope else envelope

        world.wire.meddlers.append(without_news)
        await restore(world, member, backups[member])
        signed = signed_terms(member)
        # Any node can send the ledger's proof of an old record again.
        member.node.put(lambda turn: member.node.part(ServiceRecords)._learn(old, turn))
        await asyncio.sleep(0.1)
        world.wire.meddlers.remove(without_news)
        await service.settled()
        for _ in range(4):
            await service.send(b"again")
        assert await service.check() == 5
        assert (service.record.term, signed) == (2, set())

    hosted(story)


@pytest.mark.parametrize("missed_max", [0, replica.MISSED_MESSAGES_MAX], ids=["state", "slots"])
def test_a_member_that_catches_up_takes_no_false_history(monkeypatch: pytest.MonkeyPatch, missed_max: int) -> None:
    monkeypatch.setattr(replica, "MISSED_MESSAGES_MAX", missed_max)

    async def story(world: World) -> None:
        service, lies = await opened(world), list[int]()
        behind, liar, _ = service.followers
        await asyncio.sleep(11)  # until message 0 is in its snapshot
        await behind.kill()
        for _ in range(3):
            await service.send(b"hello")
        history: Any = service.kept(liar).history
        true = history.entry_of

        def false(number: int) -> SlotEntry | None:
            lies.append(number)
            entry: SlotEntry | None = true(number)
            return entry and replace(entry, outcomes=(replace(entry.outcomes[0], reply=sentence(200, "a lie")),))

        history.entry_of = false
        for computer in (service.leader, service.followers[2]):
            await computer.kill()
        await behind.start()
        await asyncio.sleep(3)
        assert lies
        assert service.kept(behind).head.count == 1
        await service.leader.start()
        await service.settled(but=(service.followers[2],))
        entries = map(service.kept(behind).history.entry_of, (1, 2, 3))
        assert [entry and entry.outcomes[0].reply.body for entry in entries] == [b"1 hello", b"2 hello", b"3 hello"]

    hosted(story)


@pytest.mark.parametrize("lie", ["bytes", "slots", "history", "invents"])
def test_a_member_that_catches_up_is_neither_held_nor_filled_by_one_liar(
    monkeypatch: pytest.MonkeyPatch, lie: str
) -> None:
    monkeypatch.setattr(replica, "MISSED_MESSAGES_MAX", 0 if lie == "history" else replica.MISSED_MESSAGES_MAX)
    asked = list[int]()

    async def story(world: World) -> None:
        service = await opened(world)
        behind, liar, other = service.followers
        await asyncio.sleep(6)
        head = service.kept(liar).head
        await behind.kill()
        for _ in range(12):
            await service.send(b"hello")

        async def history(kept: HostedService, ask: AskHistory) -> HistoryPart:
            nonlocal head
            asked.append(ask.number)
            await asyncio.sleep(0.1 if lie == "invents" else 2.5)
            if lie == "bytes":
                return HistoryPart((b"x",), SlotEntry.size_max)
            if lie == "invents" and ask.number == head.count:
                messages = tuple(visit(b"", b"%d" % at) for at in range(20))
                slot = MessageSlot(head.service, head.count, value_digest(head), head.time_ms, messages)
                head = (entry := await kept.program.apply(head, slot)).head
                return HistoryPart((encode(entry),), 0)
            return HistoryPart(kept.history.part(ask).entries[:1], 0)

        liar.role.plugin(ServiceHost).questions.add(AskHistory, history, for_members=True)
        for computer in (service.leader, other):
            await computer.kill()
        await behind.start()
        while len(asked) < 2:
            await asyncio.sleep(0.1)
        await service.leader.start()
        async with asyncio.timeout(15):
            await service.settled(but=(other,))
        assert max(asked) <= 12

    hosted(story)


def test_a_member_without_the_history_of_the_last_day_signs_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """It could not tell a message that comes for the second time."""
    monkeypatch.setattr(replica, "MISSED_MESSAGES_MAX", 0)

    async def story(world: World) -> None:
        service, fetch = await opened(world), state_transfer.StateTransfer.history
        behind, dead, _ = service.followers
        await behind.kill()
        for _ in range(3):
            await service.send(b"hello")
        may_fetch = asyncio.Event()

        async def late(others: state_transfer.StateTransfer) -> None:
            await may_fetch.wait()
            await fetch(others)

        monkeypatch.setattr(state_transfer.StateTransfer, "history", late)
        await behind.start()
        await dead.kill()
        sending = asyncio.ensure_future(service.send(b"needs its signature"))
        await asyncio.sleep(3)
        assert (service.kept(behind).head.count, sending.done()) == (4, False)
        may_fetch.set()
        assert (await sending)[0].number == 4

    hosted(story)
