"""Pulses and the live log: they arrive while the guest runs, only its requester reads them, and no member spoils
them."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.guests import PROGRAM, output, said_aloud
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate import Job, ResourceLimits
from quorate.client.draft import Draft
from quorate.client.transport.live_log import Live
from quorate.execute.engine import Glimpse, Tail
from quorate.model.runs.live_log import TAIL_BYTES, AskLog, LogPart
from quorate.model.units import DAY_MS, HOUR_MS, Digest, Millis, NodeId
from quorate.node.roles.provider.job_heartbeats import UnpaidWork
from quorate.node.roles.requester.live_logs import JOB_BYTES_MAX

RUN_S = 30
GIVEN = b"long %d aloud" % RUN_S


def draft(*, private: bool = True) -> Draft:
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=100_000)).proof("quorum").replication(4)
    return (job.private_input(GIVEN).with_ownership_proof() if private else job.public_input(GIVEN)).build()


def text_of(*looks: Live) -> bytes:
    assert not any(text.skipped for seen in looks for text in seen.log)
    return b"".join(text.data for seen in looks for text in seen.log)


def drawn(world: World) -> list[str]:
    (state,) = world.nodes[0].role.jobs.live.values()
    names = {computer.node_id: name for name, computer in world.computers.items()}
    return [names[slot.member] for slot in state.current.slots]


def traffic(world: World) -> list[tuple[NodeId, bytes]]:
    """Every envelope from now on, with its receiver."""
    sent: list[tuple[NodeId, bytes]] = []
    world.wire.taps.append(lambda source, target, envelope: sent.append((target, envelope)))
    return sent


@pytest.mark.slow
@pytest.mark.parametrize("private", [True, False])
def test_stage_time_progress_and_log_arrive_during_the_run(private: bool) -> None:
    async def story(world: World) -> None:
        sent, client = traffic(world), world.customers[0]
        job = await world.submit(draft(private=private))
        await asyncio.sleep(5.5)
        seen = await client.live(job)
        assert (seen.stages, seen.ended) == ("4 running", False)
        assert (seen.cpu_ms, seen.progress) in [(4_000, 0.004), (5_000, 0.005)]
        assert text_of(seen).startswith(said_aloud(3))
        assert any(b"this is second" in envelope for _, envelope in sent) is not private
        (kept,) = world.nodes[0].role.live._jobs.values()
        assert {len(pulse.progress) > 2 for pulse in kept.pulses.values()} == {private}
        await client.cancel(job)
        assert text_of(await client.live(job)).startswith(said_aloud(3)), "a cancelled job has no other log"

    play(story, providers=4, nodes=1)


@pytest.mark.slow
def test_a_short_job_has_no_pulse() -> None:
    async def story(world: World) -> None:
        sent = traffic(world)
        await world.result(await world.submit(world.draft(b"abc")))
        await asyncio.sleep(3)
        assert not any(b"stdout_bytes" in envelope or b"pulse" in envelope for _, envelope in sent)

    play(story, providers=3, nodes=1)


@pytest.mark.slow
def test_the_log_goes_on_when_its_sender_dies_and_when_the_node_restarts() -> None:
    async def story(world: World) -> None:
        client, job = world.customers[0], await world.submit(draft())

        async def follow() -> list[Live]:
            return [seen async for seen in client.follow(job)]

        following = asyncio.ensure_future(follow())
        await asyncio.sleep(5)
        await world.computers[drawn(world)[0]].kill()
        await asyncio.sleep(3.1)
        assert (await client.live(job)).members[0].stage == "silent"
        await asyncio.sleep(10)
        await world.nodes[0].kill()
        await asyncio.sleep(2)
        await world.nodes[0].start()
        text = text_of(*await following)
        assert text.startswith(said_aloud(RUN_S - 5))
        assert said_aloud(RUN_S).startswith(text)
        view = await client.status(job)
        assert view.vote_line == "3 of 4 agree (1 did not answer)"
        assert view.elapsed_ms < 1000 * (RUN_S + 3), "nobody waited for the dead one"

    play(story, providers=4, nodes=1, weather=Weather(duplicate_per_mille=100, reorder_per_mille=100))


@pytest.mark.slow
def test_a_member_that_boasts_and_sends_nothing_bends_neither_log_nor_progress() -> None:
    async def story(world: World) -> None:
        job = await world.submit(draft())
        world.computers[drawn(world)[0]].role.engine.glimpse = lambda task: Glimpse(10**9, 1000, stderr=Tail(2**60))
        await asyncio.sleep(8)
        seen = await world.customers[0].live(job)
        assert text_of(seen).startswith(said_aloud(5))
        assert (seen.progress or 1) < 0.01
        assert seen.cpu_ms < 10_000
        assert await world.result(job) == output(GIVEN)

    play(story, providers=4, nodes=1)


def test_a_member_answers_only_the_node_of_the_job_and_once_a_second() -> None:
    async def story(world: World) -> None:
        job = await world.submit(draft(private=False))
        await asyncio.sleep(5.5)
        node, sent = world.nodes[0], traffic(world)
        *_, stranger, member = (world.computers[name] for name in drawn(world))
        ask = AskLog(agreement=Digest(*node.role.by_agreement), stream="stderr", start=0, end=20)
        for asker in (stranger, node):
            for more in range(10):
                again = msgspec.structs.replace(ask, end=20 + more)
                asker.node.put(lambda turn, again=again: turn.send(member.node_id, again, after_save=False))
            await asyncio.sleep(0.1)
            assert any(said_aloud(1) in envelope for _, envelope in sent) is (asker is node)
        answers = [target for target, envelope in sent for _ in range(envelope.count(said_aloud(1)))]
        assert answers == [node.node_id]
        await world.customers[0].cancel(job)

    play(story, providers=4, nodes=1)


@pytest.mark.slow
def test_a_flood_leaves_gaps_and_the_node_keeps_only_what_it_asked_for() -> None:
    async def story(world: World) -> None:
        job, loop, node = await world.submit(draft(private=False)), asyncio.get_running_loop(), world.nodes[0]
        members = [world.computers[name] for name in world.town.providers]
        for member in members:
            member.role.engine.glimpse = lambda task: Glimpse(stdout=Tail(10**9 * int(loop.time()), bytes(TAIL_BYTES)))
        await asyncio.sleep(15)
        unasked = LogPart(agreement=Digest(*node.role.by_agreement), stream="stderr", end=3, data=b"boo")
        members[0].node.put(lambda turn: turn.send(node.node_id, unasked, after_save=False))
        await asyncio.sleep(1)
        log = (await world.customers[0].live(job)).log
        assert JOB_BYTES_MAX // 2 < sum(len(text.data) for text in log) <= JOB_BYTES_MAX
        assert all(text.skipped and text.stream == "stdout" for text in log)
        await world.customers[0].cancel(job)

    play(story, providers=4, nodes=1)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [9, 10])
@earlier_release()
def test_an_account_that_keeps_reading_the_log_and_cancelling_gets_more_only_if_it_pays(protocol: int) -> None:
    async def story(world: World) -> None:
        client, looks = world.customers[0], []
        for name in world.town.providers:
            world.computers[name].role.engine.glimpse = lambda task: Glimpse(HOUR_MS, 42, Tail(3, b"42\n"))
        for turn in range(6):
            job = await world.submit(draft(private=False))
            await asyncio.sleep(3)
            seen = await client.live(job)
            looks.append((seen.stages, seen.progress, text_of(seen)))
            await (client.cancel(job) if turn else world.result(job))  # the first one is paid, and does not count
            await client.wait_settled(job)
        assert looks == [("4 running", 0.042, b"42\n")] * 5 + [
            ("4 withholding", None, b"") if protocol == 9 else looks[0]
        ]

    play(story, protocol=protocol, providers=4, nodes=1)


def test_paid_work_or_a_day_makes_up_for_unpaid_work() -> None:
    unpaid, account, now = UnpaidWork(), NodeId(b"a"), Millis(0)
    for _ in range(4):
        unpaid.add(account, HOUR_MS, now)
    assert unpaid.is_too_much(account, now)
    assert not unpaid.is_too_much(NodeId(b"b"), now)
    assert not unpaid.is_too_much(account, Millis(DAY_MS))
    unpaid.make_up(account, HOUR_MS // 3)
    assert not unpaid.is_too_much(account, now)
