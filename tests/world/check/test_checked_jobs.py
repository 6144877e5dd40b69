"""Jobs with the proof `confirm` on production nodes: who is asked, who is paid, and what a receipt shows."""

from __future__ import annotations

import asyncio
import dataclasses
import math

import pytest
from msgspec.structs import replace
from tests.support.long_mode import seeds
from tests.world.simulation.guests import FUEL_USED, Guests
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, play

from quorate.errors import CohortTooLarge, JobRejected, TransferTimeout
from quorate.jobs.requester.check_state import read_check
from quorate.ledger.obligations import list_obligations
from quorate.market.pricing import place_micro
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.networks.node_departure import AskObligations
from quorate.model.units import JobId
from quorate.receipt import verify
from quorate.verify.check.odds import compute_odds

pytestmark = pytest.mark.slow

STORM = Weather(drop_per_mille=30, duplicate_per_mille=30, reorder_per_mille=30, kills_per_minute=12)


class Told(Guests):
    """Lies about the inputs that its entry in `lies` selects, each time with the text that it returns."""

    def said(self, given):
        lie = self.lies.get(self.name, lambda given: None)(given)
        return replace(super().said(given), output=lie) if lie else super().said(given)


def play_told(story, lies, **parts):
    def make_engine(town, name, dice):
        engine = Told(name, town.weather, dice)
        engine.lies = lies
        return engine

    return play(story, guests=make_engine, suspects=tuple(f"p{number:02}" for number in range(12)), **parts)


def draft_of(world, given=b"abc", proof="confirm", *, wait_ms=SLOT_WAIT_MS - 40_000, allow=(), **changes):
    draft = world.draft(given, proof, private=True)
    timeouts, demands = replace(draft.timeouts, wait_ms=wait_ms), replace(draft.demands, allow=allow)
    return dataclasses.replace(draft, **{"timeouts": timeouts, "demands": demands, **changes})


def state_of(world, job):
    return world.nodes[0].role.history.get(JobId(bytes.fromhex(job)))


async def settle(world, job):
    """Return the job's final state, after checking its receipt."""
    await world.customers[0].wait_settled(job)
    report = verify.check(await world.customers[0].receipt(job), network=world.town.network)
    assert report.outcome == "valid", report.line
    return state_of(world, job), report


def list_paid(state):
    return [paid.account for paid in state.settled.payments if paid.reason == "price"]


async def put_to_sleep(world, names):
    """They are switched off, and their offers end."""
    for name in names:
        provider = world.computers[name].role
        assert await world.post(name, provider.publisher.retraction()) == "ok"
        await world.computers[name].kill()
    await asyncio.sleep(10)


@pytest.mark.parametrize("ledger", [{}, {"draw_blocks": 1}, {"validators": 4}])
def test_three_of_twelve_run_a_job_and_the_receipt_shows_the_draw(ledger):
    async def story(world):
        job = await world.submit(draft_of(world))
        assert await world.result(job) == b"cba"
        state, report = await settle(world, job)
        check, asked = read_check(state), [state.operator_of(slot.member) for slot in state.current.slots]
        assert asked == [check.lead, *check.order[:2]]
        assert len(list_paid(state)) == 3
        assert report.line == "valid: success: 3 equal claims among 12 operators, confirmed in the drawn order"
        ppm = math.ceil(10**6 * compute_odds([entry.weight for entry in state.roster.entries], 3).of_one_job)
        assert any("If 3 of the 12 operators collude" in line and f"most {ppm} of" in line for line in report.trust)
        assert "recomputed to the unit" in report.steps[12].sentence

    play(story, providers=12, **ledger)


@pytest.mark.parametrize("providers", [3, 4, 5])
def test_a_small_pool_is_asked_at_once_without_a_second_draw(providers):
    async def story(world):
        state, report = await settle(world, await world.submit(draft_of(world)))
        assert len({slot.asked_ms for slot in state.current.slots}) == 1
        assert (len(state.current.slots), state.check.drawn) == (3, None)
        assert report.line.endswith(f"3 equal claims among {providers} operators, enough in any order")

    play(story, providers=providers)


def test_a_receipt_is_invalid_without_its_draw_or_with_that_of_another_job():
    async def story(world):
        jobs = [await world.submit(draft_of(world)) for _ in range(2)]
        await asyncio.gather(*(settle(world, job) for job in jobs))
        own, other = [await world.customers[0].receipt(job) for job in jobs]
        for drawn in (None, other.confirmers):
            assert verify.check(replace(own, confirmers=drawn), network=world.town.network).outcome == "invalid"

    play(story, providers=12)


def test_a_liar_is_outvoted_by_a_majority_and_stays_distrusted_after_a_restart():
    lies = {}

    async def story(world):
        lies.update(dict.fromkeys(world.town.providers, lambda given: None if lies.pop("once", 0) == 0 else b"lie"))
        lies["once"] = 1
        job = await world.submit(draft_of(world))
        assert await world.result(job) == b"cba"
        state, report = await settle(world, job)
        liar = state.check.lead
        assert (len(list_paid(state)), liar in {paid.account for paid in state.settled.payments}) == (7, False)
        assert (len(state.current.slots), report.line.endswith("enough in any order")) == (8, True)
        await world.nodes[0].kill()
        await world.nodes[0].start()
        await asyncio.sleep(5)
        for _ in range(30):
            state, _ = await settle(world, await world.submit(draft_of(world)))
            assert state.check.distrusted == (state.operator_of(liar),)
            assert liar not in {slot.member for slot in state.current.slots}

    play_told(story, lies, providers=12)


def test_colluders_that_are_alone_at_night_get_nothing_accepted_and_the_job_names_the_sleepers():
    async def story(world):
        sleepers = world.town.providers[3:]
        await put_to_sleep(world, sleepers)
        await world.nodes[0].kill()
        await world.nodes[0].start()
        await asyncio.sleep(10)
        quote = await world.customers[0].quote(draft_of(world))
        assert (quote.risk.operators, len(quote.risk.asleep)) == (12, 9)
        jobs = [await world.submit(draft_of(world, b"job %d" % number)) for number in range(6)]
        await asyncio.sleep(120)
        view = await world.customers[0].status(jobs[0])
        assert (view.ended, len(view.awaited)) == (False, 9)
        assert view.line.startswith("waiting for operators to return (operator-10, ")
        for name in sleepers:
            await world.computers[name].start()
        for number, job in enumerate(jobs):
            assert await world.result(job) == (b"job %d" % number)[::-1]
            await settle(world, job)

    play_told(story, dict.fromkeys(("p00", "p01", "p02"), lambda given: b"lie"), providers=12)


def test_a_job_with_a_short_wait_ends_with_the_names_of_the_sleepers_and_pays_those_that_ran():
    async def story(world):
        await put_to_sleep(world, world.town.providers[2:])
        job = await world.submit(draft_of(world, wait_ms=1_000))
        with pytest.raises(TransferTimeout, match=r"operators to come back online \(operator-2, operator-3\)"):
            await world.result(job)
        state, _ = await settle(world, job)
        assert {paid.account for paid in state.settled.payments} > {slot.member for slot in state.current.slots}

    play(story, providers=4)


def test_a_thin_pool_needs_over_a_third_and_says_so():
    async def story(world):
        await put_to_sleep(world, world.town.providers[5:])
        draft = draft_of(world, allow=("thin-pool",))
        assert any("thin-pool" in line for line in (await world.customers[0].quote(draft)).sentences)
        for _ in range(5):
            state, report = await settle(world, await world.submit(draft))
            assert state.accepted
            assert any("thin-pool" in line for line in report.trust)

    play(story, providers=12)


def test_a_provider_that_has_stopped_serving_is_not_asked_and_owes_nothing():
    async def story(world):
        idle = world.computers["p03"]
        assert await world.post("p03", idle.role.publisher.retraction()) == "ok"
        await asyncio.sleep(3)
        jobs = [await world.submit(draft_of(world, b"long 2 job %d" % number)) for number in range(8)]
        assert not list_obligations(
            world.money.state, idle.node_id, AskObligations(world.town.network, bytes(32))
        ).agreements
        for job in jobs:
            state, _ = await settle(world, job)
            assert idle.node_id not in {slot.member for slot in state.current.slots}

    play(story, providers=4)


def test_a_removed_operator_leaves_the_pool_at_once():
    async def story(world):
        await put_to_sleep(world, ["p11"])
        await world.remove("p11")
        await asyncio.sleep(3)
        assert (await world.customers[0].quote(draft_of(world))).risk.operators == 11

    play(story, providers=12)


def test_a_node_that_never_saw_the_sleepers_counts_them_all_the_same():
    async def story(world):
        await put_to_sleep(world, world.town.providers[5:])
        await world.join("node1")
        await asyncio.sleep(20)
        with pytest.raises(CohortTooLarge, match="7 of the 12 operators cannot be asked"):
            await world.customers[1].run(draft_of(world))
        for name in ("p05", "p06", "p07"):
            await world.computers[name].start()
        await asyncio.sleep(20)
        job = await world.submit(draft_of(world), place=1)
        assert await world.result(job, place=1) == b"cba"
        await world.customers[1].wait_settled(job)
        receipt = await world.customers[1].receipt(job)
        assert sum(not entry.can_be_asked for entry in receipt.roster.entries) == 4
        assert verify.check(receipt, network=world.town.network).outcome == "valid"

    play(story, providers=12)


def test_results_that_all_differ_end_the_job_and_distrust_nobody():
    async def story(world):
        job = await world.submit(draft_of(world))
        with pytest.raises(JobRejected):
            await world.result(job)
        state, _ = await settle(world, job)
        assert (await world.customers[0].status(job)).has_split_vote
        state, _ = await settle(world, await world.submit(draft_of(world, b"other")))
        assert (bool(state.accepted), state.check.distrusted) == (True, ())

    names = [f"p{number:02}" for number in range(12)]
    play_told(story, {name: lambda given, name=name: given == b"abc" and name.encode() for name in names}, providers=12)


def test_a_dispute_extends_the_escrow_but_never_beyond_the_budget():
    lies = {}

    async def story(world):
        lies.update(dict.fromkeys(world.town.providers, lambda given: None if lies.pop("once", 0) == 0 else b"lie"))
        tight = draft_of(world)
        tight = dataclasses.replace(tight, limits=replace(tight.limits, fuel=FUEL_USED))
        lies["once"] = 1
        state, _ = await settle(world, await world.submit(tight))
        assert (len(list_paid(state)), state.check.places >= 7) == (7, True)
        lies["once"], budget_micro = 1, 4 * place_micro(state.terms)
        job = await world.submit(dataclasses.replace(tight, budget_micro=budget_micro))
        with pytest.raises(JobRejected, match="the results differ, and the budget"):
            await world.result(job)
        state, _ = await settle(world, job)
        assert 0 < state.settled.paid_micro <= budget_micro
        assert state.check.lead not in list_paid(state)

    play_told(story, lies, providers=12)


def test_members_are_paid_for_their_use_if_the_node_never_returns():
    async def story(world):
        job = await world.submit(draft_of(world, b"long 3", wait_ms=0))
        while not state_of(world, job).check.lead:
            await asyncio.sleep(0.01)
        state = state_of(world, job)
        await world.nodes[0].kill()
        while state.agreement_id not in world.money.settlements:
            await asyncio.sleep(5)
        assert state.check.lead in {paid.account for paid in world.money.settlements[state.agreement_id].payments}
        await world.nodes[0].start()

    play(story, providers=6)


@pytest.mark.parametrize(
    "liar",
    [
        "wrong_byte",
        "false_failure",
        "false_lateness",
        "slow_loris",
        "refusal",
        "silence",
        "withheld_opening",
        "hasty_winner",
        "equivocation",
    ],
)
@pytest.mark.parametrize("providers", [4, 8])
def test_one_bad_provider_spoils_no_job(liar, providers):
    async def story(world):
        jobs = [await world.submit(draft_of(world, b"job %d" % number)) for number in range(10)]
        for job in jobs:
            state, _ = await settle(world, job)
            assert state.accepted
            assert liar == "equivocation" or world.town.liars().isdisjoint(list_paid(state))

    assert not play(story, providers=providers, members={liar: 1}).jobs.wrong


@pytest.mark.parametrize("seed", seeds(3))
def test_jobs_end_and_money_adds_up_in_bad_weather(seed):
    async def story(world):
        await world.work(30, Habits(proofs=("confirm", "confirm 2"), cancel_per_mille=100))

    world = play(story, seed=seed, providers=9, shared=4, weather=STORM, members={"colluder": 2}, copies=True)
    assert world.ends()["completed"] >= 15
