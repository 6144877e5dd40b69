"""Members bill their services, halt at the owner's limits, and follow the load with copies."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.values import made
from tests.world.products.hosts import WorldService, opened
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World, play

from quorate.api.endpoints.drain import LEAVING
from quorate.errors import JobsUnderWay
from quorate.home.config import HOSTING_MICRO
from quorate.hosting.head_chain import message_id
from quorate.hosting.money import DAY_USED
from quorate.model.services.service import ChangeService, ServiceTerms
from quorate.model.services.service_replication import MessageSent
from quorate.model.units import HOUR_MS
from quorate.products.services.node.host.billing import ServiceBills
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.services.rules import billing

pytestmark = pytest.mark.slow


MINUTE_MICRO = HOSTING_MICRO[0]


async def until(is_so: Callable[[], object], most_s: float) -> None:
    async with asyncio.timeout(most_s):
        while not is_so():
            await asyncio.sleep(1)


async def change(service: WorldService, **fields: Any) -> None:
    world = service.world
    expires_ms = world.computers[FOUNDER].node.ports.clock.now_ms() + HOUR_MS
    wish = made(ChangeService, network=world.town.network, service=service.service, expires_ms=expires_ms, **fields)
    assert await world.post(FOUNDER, wish) == "ok"


def earned(service: WorldService) -> list[int]:
    return [service.world.money.state.accounts[seat.member].earned_micro for seat in service.record.seats]


def test_a_lying_leader_gets_no_more_than_the_others_and_the_last_bill_brings_the_refund(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(billing, "BILL_MS", 60_000)

    async def story(world: World) -> None:
        service = await opened(world)
        await service.send(b"hello")
        bills: ServiceBills = service.leader.role.plugin(ServiceHost)._bills
        watch = bills._handlers[service.service].watch
        honest = watch.proposal
        watch.proposal = lambda *seen: replace(honest(*seen), minutes=1_000)  # type: ignore[method-assign]
        await until(lambda: service.record.meter.bills, 130)
        head = service.kept(service.leader).head
        assert (service.record.meter.minutes, service.record.meter.count) == (head.minutes, 2)
        await service.send(b"again")
        before = world.money.state.accounts[service.record.owner].balance_micro + service.record.balance_micro
        paid, head = sum(earned(service)), service.kept(service.leader).head
        await change(service, status="ended")
        await until(lambda: not service.record.balance_micro, 90)
        assert [one // MINUTE_MICRO for one in earned(service)] == [head.minutes] * 4
        assert world.money.state.accounts[service.record.owner].balance_micro == before - sum(earned(service)) + paid

    play(story, providers=4, hosts=True, longest_s=1_000)


def test_a_member_that_was_away_is_not_paid_and_one_with_a_seat_cannot_leave(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(billing, "BILL_MS", 360_000)

    async def story(world: World) -> None:
        service = await opened(world)
        away, staying, _ = service.followers
        await away.kill()
        await until(lambda: service.record.meter.bills, 560)
        unpaid = [seat.member for seat, got in zip(service.record.seats, earned(service), strict=True) if not got]
        assert unpaid == [away.node_id]
        await away.start()
        with pytest.raises(JobsUnderWay, match="no other provider has taken over its replica of book"):
            await staying.life.begin(staying.handlers[LEAVING].leave())

    play(story, providers=4, hosts=True, longest_s=1_000)


def test_the_workers_of_a_service_that_nobody_calls_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.products.services.node.host.hosted_service.ASLEEP_MS", 10_000)

    async def story(world: World) -> None:
        service = await opened(world, members=1)
        app: Any = service.kept(service.leader).program.runner
        for closings, pause_s in ((0, 6), (0, 6), (1, 30), (2, 30)):
            await service.send(b"hello")
            await asyncio.sleep(pause_s)
            assert app.closings == closings

    play(story, providers=1, hosts=True)


def test_without_the_ledger_members_halt_at_the_limit_of_the_day() -> None:
    async def story(world: World) -> None:
        terms = made(ServiceTerms, spend_day_micro=14 * MINUTE_MICRO)
        service = await opened(world, terms=terms)
        await world.computers["sequencer"].kill()
        kept = service.kept(service.leader)
        while not kept.why_halted():
            await service.send(b"hello")
            await asyncio.sleep(60)
        assert kept.head.minutes == 3
        late = service.visit(b"late", b"late")
        service.tell(service.record.leader, MessageSent(service.service, late))
        await until(lambda: service.refusals.get(message_id(late)), 5)
        [reply] = service.refusals[message_id(late)].values()
        assert (reply.status, reply.body.decode().strip()) == (503, DAY_USED)
        await world.computers["sequencer"].start()
        await change(service, terms=replace(terms, spend_day_micro=100 * MINUTE_MICRO))
        assert (await service.send(b"late", b"late"))[1].status == 200

    play(story, providers=4, hosts=True, longest_s=1_000)


def test_load_brings_a_copy_and_quiet_takes_it_away() -> None:
    async def story(world: World) -> None:
        service = await opened(world, members=1, terms=made(ServiceTerms, copies_max=1, spend_day_micro=10**6))
        leader = service.leader
        meter = leader.role.plugin(ServiceHost).reading._of(service.kept(leader)).meter
        meter.change(1, leader.node.now())  # a read that takes long
        await until(lambda: service.record.copies, 80)
        meter.change(-1, leader.node.now())
        assert len(await service.settled()) == 2
        copy = service.record.copies[0].member
        await asyncio.sleep(280)
        assert service.record.copies
        await until(lambda: not service.record.copies, 90)
        assert world.money.state.accounts[copy].earned_micro // MINUTE_MICRO in (5, 6)

    play(story, providers=2, hosts=True, longest_s=1_000)


def test_validators_draw_in_the_next_block_tell_the_members_and_pay_the_last_bill() -> None:
    async def story(world: World) -> None:
        service = await opened(world, members=1)
        assert (await service.send(b"hello"))[1].status == 200
        await change(service, status="ended")
        await until(lambda: not service.record.balance_micro, 30)
        assert earned(service)[0] >= MINUTE_MICRO

    play(story, providers=1, validators=4, hosts=True)
