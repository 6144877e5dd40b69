"""After its first minute, a vote waits for members that go away, and gets at most one substitute."""

from __future__ import annotations

import asyncio
from dataclasses import replace as replace_fields

import pytest
from msgspec.structs import replace
from tests.world.simulation.guests import PROGRAM, Guests, output
from tests.world.simulation.town import Cast
from tests.world.simulation.world import World, play

from quorate import Job, ResourceLimits, errors
from quorate.jobs.requester import absences, timeouts
from quorate.model.units import HOUR_MS

pytestmark = pytest.mark.slow

GIVEN = b"long 100"


def vote(given=GIVEN, **limits):
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(fuel=10**9, run_ms=110_000)).public_input(given)
    job = job.proof("quorum", threshold=3).replication(4)
    return (job.timeouts(**limits) if limits else job).build()


def state_of(world, job):
    return world.nodes[0].desk.state(bytes.fromhex(job))


async def start(world, draft):
    """Submit the job, and return it with the computers of its members, 70 seconds later."""
    job = await world.submit(draft)
    await asyncio.sleep(70)
    by_id = {computer.node_id: computer for computer in world.computers.values()}
    return job, [by_id[slot.member] for slot in state_of(world, job).current.slots]


def count_members(world, job):
    return [len(past.slots) for past in state_of(world, job).rounds]


def test_members_that_return_go_on_although_the_time_limit_of_their_first_run_has_passed():
    async def story(world: World):
        job, members = await start(world, vote())
        for _ in range(3):  # a provider once refused a job after its process had ended twice
            await asyncio.gather(*(computer.kill() for computer in members[:3]))
            await asyncio.sleep(200)
            view = await world.customers[0].status(job)
            assert view.line.startswith("waiting for providers to return (3 of 4 offline; length unknown, gives up")
            await asyncio.gather(*(computer.start() for computer in members[:3]))
            await asyncio.sleep(70)
        assert await world.result(job) == output(GIVEN)
        assert count_members(world, job) == [4]

    play(story, providers=9)


def test_one_absent_member_is_not_replaced_and_loses_no_experience():
    async def story(world: World):
        job, members = await start(world, vote())
        await members[0].kill()
        assert await world.result(job) == output(GIVEN)
        assert count_members(world, job) == [4]
        await world.customers[0].wait_settled(job)
        operator = state_of(world, job).operator_of(members[0].node_id)
        assert world.nodes[0].role.experience.score(operator, "wasm") == 5_000
        await members[0].start()

    play(story, providers=9)


def test_a_vote_that_lacks_one_member_gets_one_substitute():
    async def story(world: World):
        job, members = await start(world, vote())
        await asyncio.gather(*(computer.kill() for computer in members[:2]))
        await asyncio.sleep(60)
        assert count_members(world, job) == [4], "most absences are short"
        assert await world.result(job) == output(GIVEN)
        assert count_members(world, job) == [5]
        await asyncio.gather(*(computer.start() for computer in members[:2]))

    play(story, providers=9)


def test_a_vote_that_loses_three_members_ends_instead_of_drawing_those_who_stay():
    async def story(world: World):
        job, members = await start(world, vote(transfer_ms=HOUR_MS // 4))
        await asyncio.gather(*(computer.kill() for computer in members[:3]))
        with pytest.raises(errors.TransferTimeout, match="to come back online"):
            await world.result(job)
        assert count_members(world, job) == [4]
        await asyncio.gather(*(computer.start() for computer in members[:3]))

    play(story, providers=9)


def test_a_round_keeps_the_finished_runs_of_members_that_are_away():
    async def story(world: World):
        for name in ("p00", "p01"):
            world.computers[name].role.engine.fill_slots(50)
        job, _ = await start(world, vote())
        await asyncio.sleep(40)
        finished = [world.computers[name] for name in ("p02", "p03")]
        await asyncio.gather(*(computer.kill() for computer in finished))
        await asyncio.sleep(300)
        assert [bool(slot.commit) for slot in state_of(world, job).current.live] == [True] * 4
        assert state_of(world, job).stage == "round"
        await finished[0].start()
        began_s = asyncio.get_running_loop().time()
        assert await world.result(job) == output(GIVEN)
        assert asyncio.get_running_loop().time() - began_s < 20, "nothing had to run again"
        await finished[1].start()

    play(story, providers=4)


def test_a_brief_outage_does_not_end_a_job_that_has_outlasted_its_wait():
    async def story(world: World):
        job, members = await start(world, vote(transfer_ms=5_000, wait_ms=10_000))
        await asyncio.gather(*(computer.kill() for computer in members[:2]))
        await asyncio.sleep(10)
        assert (await world.customers[0].status(job)).away == 2
        await asyncio.gather(*(computer.start() for computer in members[:2]))
        assert await world.result(job) == output(GIVEN)

    play(story, providers=9)


def test_a_round_that_needs_every_vote_does_not_wait_a_day_for_a_job_of_minutes(monkeypatch):
    monkeypatch.setattr(timeouts, "_depends_on_hasty_votes", lambda state: True)
    monkeypatch.setattr(absences, "RETURN_FACTOR", 4)  # only to save simulated time

    async def story(world: World):
        job, members = await start(world, vote())
        await members[0].kill()
        await asyncio.sleep(350)
        assert state_of(world, job).stage == "round"
        await asyncio.sleep(100)
        assert state_of(world, job).accepted
        await members[0].start()

    play(story, providers=4)


@pytest.mark.parametrize(("liars", "has_split_vote"), [(("p00",), False), (("p00", "p01"), True)])
def test_differing_votes_count_as_split_only_if_an_absence_does_not_explain_them(liars, has_split_vote):
    class Liars(Guests):
        def said(self, given):
            honest = super().said(given)
            return replace(honest, output=self.name.encode()) if self.name in liars else honest

    async def story(world: World):
        job, _ = await start(world, vote())
        await world.computers["p03"].kill()
        with pytest.raises(errors.JobRejected):
            await world.result(job)
        assert (await world.customers[0].status(job)).has_split_vote is has_split_vote
        await world.computers["p03"].start()

    play(story, cast=Cast(providers=4, suspects=liars, guests=lambda town, name, dice: Liars(name, town.weather, dice)))


def test_a_job_returns_at_once_to_an_earlier_round_that_the_ledger_has_paid_for():
    class Liar(Guests):
        def said(self, given):
            honest = super().said(given)
            return replace(honest, output=b"wrong") if self.name in liars else honest

    liars = []

    async def story(world: World):
        job = await world.submit(vote(b"long 20", transfer_ms=5_000, wait_ms=200_000))
        await asyncio.sleep(1)
        first = {slot.member for slot in state_of(world, job).current.slots}
        members = [name for name in world.town.providers if world.computers[name].node_id in first]
        for name in set(world.town.providers) - set(members):
            world.computers[name].role.engine.fill_slots(10_000)
        liars.append(members[0])
        absent = world.computers[members[1]]
        while not any(slot.commit for slot in state_of(world, job).current.slots if slot.member == absent.node_id):
            await asyncio.sleep(0.001)
        await absent.kill()
        while len(state_of(world, job).rounds) < 2:
            await asyncio.sleep(1)
        await absent.start()
        for _ in range(2):  # each restart extends the second round, until the first has been forced
            await asyncio.sleep(150)
            await world.nodes[0].kill()
            await world.nodes[0].start()
        assert await world.result(job) == output(b"long 20")
        state = state_of(world, job)
        assert state.ended_ms - state.settled_ms < 5_000

    suspects = tuple(f"p{number:02}" for number in range(8))
    play(
        story, cast=Cast(providers=8, suspects=suspects, guests=lambda town, name, dice: Liar(name, town.weather, dice))
    )


def test_a_job_of_seconds_replaces_every_member_that_drops_out():
    async def story(world: World):
        job = await world.submit(vote(b"long 10"))
        await asyncio.sleep(2)
        first = {slot.member for slot in state_of(world, job).current.slots[:3]}
        members = [computer for computer in world.computers.values() if computer.node_id in first]
        await asyncio.gather(*(computer.kill() for computer in members))
        assert await world.result(job) == output(b"long 10")
        assert count_members(world, job) == [7]
        await asyncio.gather(*(computer.start() for computer in members))

    play(story, providers=9)


def test_colluders_who_lie_only_when_they_win_get_no_honest_operator_excluded():
    colluders, captured = {"operator-0", "operator-1", "operator-2"}, {}

    class Cunning(Guests):
        def said(self, given):
            honest = super().said(given)
            return replace(honest, output=b"wrong") if self.name < "p03" and captured.get(given) else honest

    async def story(world: World):
        client, victims = world.customers[0], set()
        while not victims:
            given = b"long 1 job %d" % len(captured)
            job = await world.submit(vote(given))
            await asyncio.sleep(0.7)
            state = state_of(world, job)
            members = {state.operator_of(slot.member) for slot in state.current.slots}
            captured[given] = colluders < members
            await client.wait_settled(job)
            victims = members - colluders if captured[given] else set()
        (victim,) = victims
        assert world.nodes[0].role.experience.score(victim, "wasm") >= 5_000
        assert victim in {offer.operator for offer in (await client.quote(vote())).offers}
        alone = Job.builder().wasm(PROGRAM).public_input(b"").proof("trust").build()
        assert victim in {offer.operator for offer in (await client.quote(alone)).offers}
        check = replace_fields(alone, demands=replace(alone.demands, shunned=("operator-0",)))  # as in a spot check
        assert victim in {offer.operator for offer in (await client.quote(check)).offers}

    cast = Cast(
        providers=9,
        suspects=tuple(f"p{number:02}" for number in range(9)),
        guests=lambda town, name, dice: Cunning(name, town.weather, dice),
    )
    play(story, cast=cast)
