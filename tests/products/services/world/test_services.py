"""Services keep one order of messages, whoever is killed, cut off or lying."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import sample, seeds
from tests.world.products.hosts import WorldService, opened, visit
from tests.world.products.lying_hosts import LyingHost
from tests.world.simulation.genesis import FOUNDER, STAKE_MICRO
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Story, World, play

from quorate.crypto.digests import digest
from quorate.errors import NotServing
from quorate.hosting.head_chain import message_id
from quorate.model.services.service_admin_calls import AskHead, AskOrdered, HeadShown, MessageDone
from quorate.model.services.service_replication import MessageSent
from quorate.model.services.service_slot import SeatSignature, ServiceLetter
from quorate.products.services.node.host import replica, service_host, view_change
from quorate.products.services.node.host.rows import PIECE, RECORD, SEALED_KINDS, UNSENT
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.services.node.member_calls import MemberCalls
from quorate.products.services.rules.inter_service_messages import letter_message, named_letter
from quorate.products.services.rules.sealed_calls import answer_in, sealed_call

pytestmark = pytest.mark.slow


PROVIDERS = tuple(f"p{number:02}" for number in range(5))


def hosted(story: Story, providers: int = 4, **parts: Any) -> World:
    return play(story, providers=providers, hosts=True, **parts)


def with_liar(story: Story, providers: int = 4, **parts: Any) -> World:
    return hosted(story, providers, roles=dict.fromkeys(PROVIDERS, LyingHost), suspects=PROVIDERS, **parts)


@pytest.fixture(autouse=True)
def nobody_lies_at_first() -> Iterator[None]:
    yield
    LyingHost.liars.clear()


def now_s() -> float:
    return asyncio.get_running_loop().time()


async def visitors(service: WorldService, count: int, each: int, pause_s: float = 0) -> list[int]:
    """The numbers that their messages have got."""

    async def visitor() -> list[int]:
        numbers = []
        for _ in range(each):
            numbers.append((await service.send(b"hello"))[0].number)
            await asyncio.sleep(pause_s)
        return numbers

    return sorted(number for numbers in await asyncio.gather(*(visitor() for _ in range(count))) for number in numbers)


@pytest.mark.parametrize("members", [4, 1])
def test_messages_get_numbers_without_a_gap_and_a_failing_one_stops_nothing(members: int) -> None:
    async def story(world: World) -> None:
        service = await opened(world, members=members)
        assert await visitors(service, 8, 3) == list(range(1, 25))
        answered, reply = await service.send(b"fail")
        assert (answered.number, reply.status) == (25, 500)
        assert (await service.send(b"next"))[1].body == b"25 next"
        assert await service.check() == 25
        assert service.record.term == 1

    hosted(story)


def test_the_same_message_twice_has_one_effect_and_one_answer_also_under_the_next_leader() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        first = await service.send(b"once", b"name")
        assert await service.send(b"once", b"name") == first
        dead = service.leader
        await dead.kill()
        await service.send(b"other")
        assert await service.send(b"once", b"name") == first
        assert await service.check(but=(dead,)) == 2

    hosted(story)


@pytest.mark.parametrize("slept_s", [0, 100])
def test_the_next_answer_comes_within_two_seconds_after_the_leader_is_killed(slept_s: int) -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await service.send(b"before")
        await asyncio.sleep(slept_s)
        dead, began_s = service.leader, now_s()
        await dead.kill()
        assert (await service.send(b"after"))[1].body == b"2 after"
        assert now_s() - began_s < 2
        assert service.leader is not dead
        await dead.start()
        assert await service.check() == 2

    hosted(story)


def test_slow_messages_do_not_cost_the_leader_its_place() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await asyncio.gather(*(service.send(b"slow") for _ in range(6)))
        assert await service.check() == 6
        assert service.record.term == 1

    hosted(story)


def test_writes_wait_while_two_members_are_gone() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        gone = service.followers[:2]
        for computer in gone:
            await computer.kill()
        sending = asyncio.ensure_future(service.send(b"waits"))
        await asyncio.sleep(12)
        assert not sending.done()
        await gone[0].start()
        assert (await sending)[1].body == b"1 waits"

    hosted(story)


def test_without_the_ledger_messages_and_new_versions_go_on() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await world.computers["sequencer"].kill()
        await service.followers[0].kill()
        assert (await service.release()).body == b"version 2 runs\n"
        assert await visitors(service, 2, 3) == list(range(2, 8))

    hosted(story)


def test_all_members_go_on_from_their_disks_after_a_power_cut() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await visitors(service, 2, 4, pause_s=2)
        members = [service.leader, *service.followers]
        for computer in members:
            await computer.kill()
        for computer in members:
            await computer.start()
        assert (await service.send(b"again"))[1].body == b"9 again"
        assert await service.check() == 9

    hosted(story)


def test_a_restarted_member_keeps_its_vow_and_the_slot_that_it_holds() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        member, *others = service.followers
        for computer in others:
            await computer.kill()
        service.tell(service.record.leader, MessageSent(service.service, service.visit(b"open", b"name")))
        await asyncio.sleep(0.2)
        member.node.put(service.kept(member).order.vow)
        await asyncio.sleep(0.2)
        before = service.kept(member).order.state
        await member.kill()
        await member.start()
        await asyncio.sleep(0.2)
        assert service.kept(member).order.state == before
        assert (before.has_vowed, before.open is None) == (True, False)

    hosted(story)


def test_a_slot_whose_time_is_two_seconds_off_is_not_signed() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        for off_ms in (-3_000, 60_000):
            await asyncio.sleep(5)
            leader = service.leader
            order: Any = service.kept(leader).order
            order._wall_ms = lambda clock=leader.clock, off_ms=off_ms: clock.now_ms() + off_ms
            answered, _ = await service.send(b"hello")
            order._wall_ms = leader.clock.now_ms
            assert service.leader is not leader
            assert answered.time_ms <= leader.clock.now_ms()

    hosted(story)


def test_a_version_that_does_not_start_or_comes_again_leaves_the_old_one() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        first = (await service.settled())[0].head.release
        assert first is not None
        broken = await service.release(label="broken")
        assert (broken.status, broken.body) == (422, b"it does not start: it is broken\n")
        assert (await service.send(b"x"))[0].release == first
        assert (await service.release({"app.wasm": b"new"})).status == 200
        done = await service.ask(service.followers[0].node_id, AskOrdered(service.order(first, 1)), MessageDone)
        assert done.reply.status == 409
        head = (await service.settled())[0].head
        assert (head.version, head.former) == (2, first)
        assert (await service.send(b"y"))[0].release == head.release

    hosted(story)


def test_nobody_but_the_owner_orders_a_version_and_no_visitor_sends_a_tick() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        order = service.order(digest("release"), 2)
        forged = [
            replace(order, warrant=bytes(len(order.warrant))),
            replace(visit(b"", b"tick"), origin="timer"),
            replace(visit(b"", b"letter"), origin="service"),
            service.visit(b"", b"path", "//%5Fquorate/tick"),
        ]
        for message in forged:
            service.tell(service.record.leader, MessageSent(service.service, message))
        await asyncio.sleep(1)
        assert [service.refusals[message_id(one)][service.record.leader].status for one in forged] == [403] * 4
        assert await service.check() == 0

    hosted(story)


def test_the_key_alone_does_not_let_a_node_ask() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        node, leader = world.computers[FOUNDER].node, service.record.leader
        assert (await service.ask(leader, AskHead(), HeadShown)).head.count == 1
        call = sealed_call(service.key, service.service, leader, bytes(32), AskHead())
        with pytest.raises(NotServing, match="no valid permit"):
            answer_in(service.key, call, await node.part(MemberCalls).call(call), HeadShown)

    hosted(story)


def test_ticks_keep_their_pace_go_on_under_the_next_leader_and_can_be_paused() -> None:
    async def story(world: World) -> None:
        service = await opened(world, every_ms=50)
        dead, other = service.leader, service.followers[0]
        await asyncio.sleep(2)
        assert 38 <= service.kept(other).head.count <= 42
        await dead.kill()
        await asyncio.sleep(3)
        assert service.kept(other).head.count > 65
        paused, _ = await service.send(b"pause")
        await asyncio.sleep(3)
        assert await service.check(but=(dead,)) == paused.number

    hosted(story)


def test_a_letter_counts_once_at_its_receiver_whoever_is_killed_meanwhile() -> None:
    async def story(world: World) -> None:
        shop, book = await opened(world, "shop"), await opened(world, "book", members=1)
        await shop.send(b"send:nobody")
        await shop.send(b"send:book")
        await asyncio.sleep(2)
        assert await book.check() == 1
        await book.leader.kill()
        await shop.send(b"send:book")
        for computer in (shop.leader, *shop.followers):
            await computer.kill()
        for computer in world.computers.values():
            await (asyncio.sleep(0) if computer.up else computer.start())
        await asyncio.sleep(25)
        entry = book.kept(book.leader).history.entry_of(2)
        assert await book.check() == 2
        assert [(one.origin, one.request.target, one.request.body) for one in entry.slot.messages] == [
            ("service", "/_quorate/letter/shop", b"3")
        ]
        assert not any(list(kept.rows.saved_names(UNSENT)) for kept in await shop.settled())

    hosted(story)


def test_two_members_cannot_write_a_letter_for_their_service() -> None:
    async def story(world: World) -> None:
        shop, book = await opened(world, "shop"), await opened(world, "book")
        named = named_letter(shop.key, ServiceLetter(shop.service, 7, "book", b"forged"))
        signatures = [
            SeatSignature(one.node_id, one.role.plugin(ServiceHost).slot_key.sign(named)) for one in shop.followers
        ]
        for count, effects in ((2, 0), (3, 1)):
            message = letter_message(shop.record, named, signatures[:count])
            book.tell(book.record.leader, MessageSent(book.service, message))
            await asyncio.sleep(1)
            assert await book.check() == effects

    hosted(story)


def test_a_member_that_stays_away_is_replaced_and_later_forgets_the_service(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica, "MISSED_MESSAGES_MAX", 0)
    monkeypatch.setattr(view_change, "ABSENT_MS", 40_000)
    monkeypatch.setattr(service_host, "HANDING_OVER_S", 5)

    async def story(world: World) -> None:
        service = await opened(world)
        first = await service.send(b"early", b"name")
        await service.release({"app.wasm": bytes(200_000)})
        await service.release()
        gone = service.followers[0]
        await gone.kill()
        await asyncio.sleep(50)
        assert gone.node_id not in service.record.members
        assert await service.check() == 1
        assert all(len(kept.history.releases) == 3 for kept in await service.settled())
        await service.leader.kill()  # so the newcomer has to sign
        assert await service.send(b"early", b"name") == first
        assert (await service.send(b"late"))[1].body == b"2 late"
        await gone.start()
        await asyncio.sleep(10)
        assert [kind for kind in (*SEALED_KINDS, RECORD) if list(gone.disk.store.scan(kind))] == []

    hosted(story, providers=5)


def test_a_leader_that_drains_hands_over() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        leaving, sending = service.leader, asyncio.ensure_future(visitors(service, 2, 10, pause_s=0.2))
        await leaving.node.drain.change("drained")
        assert await sending == list(range(1, 21))
        assert leaving.node_id not in service.record.members
        assert await service.check() == 20

    hosted(story, providers=5)


def test_no_disk_holds_a_message_or_the_state_in_the_clear_and_old_pieces_go(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica, "SWEEP_BYTES_MIN", 1_000)
    monkeypatch.setattr(replica, "RECENT_HEADS", 2)

    async def story(world: World) -> None:
        service = await opened(world, files={"app.wasm": b"a secret program"})
        for number in range(12):
            await service.send(b"a secret %d" % number + bytes(500))
            await asyncio.sleep(6)
        for computer in world.computers.values():
            rows = [row for kind in computer.disk.store._kinds for row in computer.disk.store.scan(kind)]
            assert not any(b"a secret" in key + value for key, value in rows)
        assert 3 < len(list(service.leader.disk.store.scan(PIECE))) < 20
        await service.leader.kill()
        await service.leader.start()
        assert await service.check() == 12

    hosted(story)


def test_a_leader_that_signs_two_slots_for_one_place_loses_its_seat_and_its_bond() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        liar = service.leader
        LyingHost.liars[liar.node_id] = "two_slots"
        assert await visitors(service, 2, 6, pause_s=0.3) == list(range(1, 13))
        assert liar.node_id not in service.record.members
        assert await service.check() == 12
        assert world.money.state.accounts[liar.node_id].stake_micro == STAKE_MICRO - world.town.genesis.bond_micro

    with_liar(story, providers=5)


@pytest.mark.parametrize("way", ["ignores", "forges_order", "repeats", "silence"])
def test_a_leader_that_ignores_a_visitor_or_forges_a_message_is_replaced(way: str) -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        liar, began_s = service.leader, now_s()
        LyingHost.liars[liar.node_id] = way
        others = asyncio.ensure_future(visitors(service, 1, 10, pause_s=1))
        await asyncio.sleep(0.5)
        await service.send(b"unwelcome")
        assert now_s() - began_s < 9
        assert service.leader is not liar
        await others
        assert await service.check(but=(liar,)) == 11
        assert service.kept(service.leader).head.version == 1

    with_liar(story)


def test_a_leader_that_fills_its_slots_cannot_leave_out_a_message_that_was_sent_once() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        liar, message = service.leader, service.visit(b"unwelcome", b"name")
        LyingHost.liars[liar.node_id] = "ignores"
        await service.send(b"before")
        for follower in service.followers:
            service.tell(follower.node_id, MessageSent(service.service, message))
        for _ in range(9):
            await service.send(bytes(800_000))
            await asyncio.sleep(4)
        assert service.leader is not liar
        assert service.kept(service.leader).history.has_message(message_id(message))

    with_liar(story)


def test_a_member_with_three_wrong_results_is_replaced() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        liar = service.followers[0]
        LyingHost.liars[liar.node_id] = "wrong_results"
        await visitors(service, 1, 2, pause_s=1)
        assert liar.node_id in service.record.members
        await visitors(service, 1, 8, pause_s=1)  # a member that is the slowest does not sign
        assert liar.node_id not in service.record.members
        assert await service.check() == 10

    with_liar(story, providers=5)


def test_a_member_that_has_reached_another_result_takes_the_agreed_state() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await service.settled()
        app: Any = service.kept(service.followers[0]).program.runner
        right = app.end
        app.end = lambda *given: replace(right(*given), fuel=1)
        await service.send(b"differs")
        assert await service.check() == 1

    hosted(story)


@pytest.mark.parametrize("seed", seeds(2))
def test_no_answer_is_lost_or_doubled_under_kills_losses_cuts_and_a_liar(seed: int) -> None:
    """QUORATE_LONG=20 makes it 10,000 messages and 200 kills for each seed."""
    each, kills = sample(10, large=20), []

    async def story(world: World) -> None:
        service, dice = await opened(world), world.town.dice("faults")
        liar = service.leader if seed % 2 else service.followers[0]
        LyingHost.liars[liar.node_id] = "anything"
        world.wire.change(Weather(drop_per_mille=30, duplicate_per_mille=20, reorder_per_mille=50, delay_ms_max=20))
        sending = asyncio.ensure_future(visitors(service, 25, each, pause_s=0.5))
        while not sending.done() or len(kills) < each // 2:
            await asyncio.sleep(dice.uniform(0, 3))
            victim = dice.choice([service.leader, *service.followers, service.leader, world.computers["sequencer"]])
            if dice.random() < 0.25:
                rest = [one.node_id for one in world.computers.values() if one is not victim]
                world.wire.network.partition([victim.node_id], rest)
            else:
                kills.append(await victim.kill())
            await asyncio.sleep(dice.uniform(0, 2))
            world.wire.network.heal()
            if not victim.up:
                await victim.start()
        assert await sending == list(range(1, 25 * each + 1))
        assert await service.check(but=(liar,)) == 25 * each
        assert {offender for _, offender in world.money.slashed} <= {liar.node_id}

    with_liar(story, seed=seed, longest_s=100_000)
