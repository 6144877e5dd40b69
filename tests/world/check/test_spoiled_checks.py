"""Members that cannot get a false result accepted, and try to spoil a check or to be paid for it instead."""

from __future__ import annotations

import asyncio
import dataclasses

import pytest
from msgspec.structs import replace
from tests.world.check.test_checked_jobs import draft_of, list_paid, put_to_sleep, settle, state_of
from tests.world.simulation.guests import Guests
from tests.world.simulation.world import play

from quorate.errors import JobRejected, TransferTimeout
from quorate.jobs.requester.check_state import read_check
from quorate.market.pricing import spend_at_most
from quorate.model.runs.trap import RunStatus
from quorate.privacy.tiers import sealed
from quorate.verify.check.counting import judge

pytestmark = pytest.mark.slow

FUEL = 10**12


def play_with(story, guests, providers):
    suspects = tuple(f"p{number:02}" for number in range(providers))
    return play(
        story, guests=lambda town, name, dice: guests(name, town.weather, dice), suspects=suspects, providers=providers
    )


def list_prices(state):
    return [paid.amount_micro for paid in state.settled.payments if paid.reason == "price"]


def test_liars_that_bill_the_whole_budget_get_no_more_than_an_honest_run():
    lies = []

    class Greedy(Guests):
        def said(self, given):
            honest = super().said(given)
            return replace(honest, output=b"lie", fuel_used=FUEL) if lies and lies.pop(0) else honest

    async def story(world):
        draft = draft_of(world)
        draft = dataclasses.replace(draft, limits=replace(draft.limits, fuel=FUEL))
        honest, _ = await settle(world, await world.submit(draft))
        lies.extend([True, True, False, True])
        job = await world.submit(dataclasses.replace(draft, budget_micro=spend_at_most(honest.terms)))
        with pytest.raises(JobRejected, match=rf"--budget \d+ .* --fuel {FUEL}"):
            await world.result(job)
        spoiled, _ = await settle(world, job)
        assert max(list_prices(spoiled)) <= 2 * max(list_prices(honest))  # the operators' prices differ
        later, _ = await settle(world, await world.submit(draft))
        assert spoiled.operator_of(spoiled.check.lead) in later.check.distrusted

    play_with(story, Greedy, 12)


def test_a_lead_that_seals_its_copy_wrongly_does_not_destroy_the_result(monkeypatch):
    sealers, spoilers = [], set()
    describe, seal = sealed.output_info, sealed.seal_to

    def note_sealer(job, agreement, member, part):
        sealers.append(member)
        spoilers.update(() if spoilers else (member,))
        return describe(job, agreement, member, part)

    def spoil(*given):
        data = seal(*given)
        return data[:-1] + bytes([data[-1] ^ 1]) if sealers and sealers.pop() in spoilers else data

    monkeypatch.setattr(sealed, "output_info", note_sealer)
    monkeypatch.setattr(sealed, "seal_to", spoil)

    class Wordy(Guests):
        def said(self, given):
            return replace(super().said(given), output=b"x" * 200_000)

    async def story(world):
        job = await world.submit(draft_of(world))
        assert await world.result(job) == b"x" * 200_000
        assert spoilers == {state_of(world, job).check.lead}
        raise StopAsyncIteration  # the final checks of `play` would object to the spoiled copy

    with pytest.raises(StopAsyncIteration):
        play_with(story, Wordy, 12)


def test_one_timeout_does_not_cost_a_thin_pool_its_result():
    slow = []

    class Slow(Guests):
        async def run(self, task):
            ended = await super().run(task)
            if self.name not in slow:
                return ended
            await asyncio.sleep(1)
            return self.ended(RunStatus.WALL_CLOCK)

    async def story(world):
        job = await world.submit(draft_of(world, b"long 2", allow=("thin-pool",)))
        await asyncio.sleep(1)
        first = state_of(world, job).order[0].provider
        slow.extend(name for name in world.town.providers if world.computers[name].node_id == first)
        assert await world.result(job) == b"2 gnol"
        state, _ = await settle(world, job)
        assert (state.current.tally.failed, len(list_paid(state))) == ((first,), 3)

    play_with(story, Slow, 7)


def test_the_lead_of_a_check_that_times_out_is_distrusted():
    async def story(world):
        await put_to_sleep(world, world.town.providers[2:])
        job = await world.submit(draft_of(world, wait_ms=1_000_000))
        with pytest.raises(TransferTimeout):
            await world.result(job)
        first, _ = await settle(world, job)
        for name in world.town.providers[2:]:
            await world.computers[name].start()
        await asyncio.sleep(10)
        later, _ = await settle(world, await world.submit(draft_of(world)))
        assert later.check.distrusted == (first.operator_of(first.check.lead),)

    play(story, providers=6, longest_s=3_000)


def test_a_result_waits_while_one_of_its_operators_leads_an_earlier_check():
    async def story(world):
        long = draft_of(world, b"long 40")
        earlier = await world.submit(dataclasses.replace(long, limits=replace(long.limits, run_ms=120_000)))
        while not (state_of(world, earlier).check and state_of(world, earlier).check.lead):
            await asyncio.sleep(0.1)
        lead = state_of(world, earlier).check.lead
        jobs = await asyncio.gather(*(world.submit(draft_of(world, b"quick %d" % number)) for number in range(24)))
        await asyncio.sleep(4)
        assert state_of(world, earlier).stage == "round"
        states = [state_of(world, job) for job in jobs]
        shared = [state for state in states if lead in {slot.member for slot in state.current.slots}]
        assert shared
        assert all(state.stage == "round" and judge(read_check(state)).way == "order" for state in shared)
        for job in (earlier, *jobs):
            assert (await settle(world, job))[0].accepted

    play(story, providers=8)
