"""Which jobs are billed for what a crash used, and how long their node waits for that bill."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support import job_town
from tests.support.job_town import LIMITS, Town
from tests.support.networks.halted import CLOCKS, Halted, halted, member_of

from quorate.execute.engine import REPEAT_TIME_FACTOR, Execution, Glimpse
from quorate.jobs.member import lease
from quorate.jobs.member.forced_rounds import compute_wait_deadline
from quorate.jobs.requester.timeouts import RUN_GRACE_MS, phase_deadline
from quorate.market.crash_bills import bills_crashes_by_use, extend_term_ms
from quorate.market.matching import term_ms
from quorate.model.assignment import Started
from quorate.model.runs.trap import RunStatus
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.node.roles.provider.runs import UseMeter

RUN = replace(LIMITS, run_ms=CLOCKS.run_ms)
REPEAT_MS = REPEAT_TIME_FACTOR * RUN.run_ms


def town_of(protocol: int) -> Town:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(job_town, "NEWEST", protocol)
        return Town(providers=3)


def announce_repeats(play: Halted) -> None:
    for slot in play.state.current.slots:
        play.hear(slot.member, Started(**play._place(slot.member, 1), is_repeating=True))


@pytest.mark.parametrize(("protocol", "is_billed_by_use"), [(12, False), (13, True)])
def test_the_protocol_of_the_escrow_decides_the_rule(protocol: int, is_billed_by_use: bool) -> None:
    play = halted(town_of(protocol), "opening")
    assert {member_of(play, place).bills_crashes_by_use for place in range(3)} == {is_billed_by_use}


def test_a_member_tells_the_node_of_its_repeats() -> None:
    state = replace(member_of(halted(town_of(13), "opening"), 0), stage="running")
    _, (sent,) = lease.step(state, lease.Repeating(), state.since_ms)
    assert sent.value.is_repeating


@pytest.mark.parametrize(("protocol", "more_ms"), [(12, 0), (13, REPEAT_MS)])
def test_the_node_waits_for_repeats_once_and_then_times_out(protocol: int, more_ms: int) -> None:
    play = halted(town_of(protocol), "commit", limits=RUN)
    start = play.town.now
    play.wait(start + RUN.run_ms)
    announce_repeats(play)
    play.wait(start + RUN.run_ms + more_ms + RUN_GRACE_MS)
    announce_repeats(play)
    assert len(play.state.current.live) == 3
    assert phase_deadline(play.state) == start + RUN.run_ms + more_ms + 2 * RUN_GRACE_MS
    play.wait(phase_deadline(play.state))
    assert [slot.gone for slot in play.state.current.slots] == ["timed out waiting for its result"] * 3


@pytest.mark.parametrize(("protocol", "more_ms"), [(12, 0), (13, REPEAT_MS)])
def test_the_escrow_stays_open_for_the_repeats(protocol: int, more_ms: int) -> None:
    town = town_of(protocol)
    start = town.now
    terms = halted(town, "commit", limits=RUN).state.terms
    assert terms.settle_by_ms == start + CLOCKS.match_ms + term_ms(CLOCKS, 1, town.genesis.windows) + more_ms


async def test_a_stack_overflow_is_paid_by_the_counted_fuel_and_not_by_an_estimate() -> None:
    core = halted(town_of(13), "match").state.value.core
    meter = UseMeter(core, lambda: Glimpse(cpu_ms=9, fuel=core.limits.fuel // 2), 0.0)
    meter.stop()
    counted = Execution(status=RunStatus.NATIVE_STACK_OVERFLOW, fuel_used=5_000)
    assert meter.measured(counted).fuel_used == 5_000
    assert meter.measured(replace(counted, fuel_used=core.limits.fuel)).fuel_used == core.limits.fuel // 2


def test_the_term_stays_within_the_days_that_a_bond_is_paid_for() -> None:
    town = town_of(13)
    clocks = replace(CLOCKS, run_ms=6 * HOUR_MS)
    core = halted(town, "match", timeouts=clocks, limits=replace(LIMITS, run_ms=6 * HOUR_MS)).state.value.core
    genesis = replace(town.genesis, term_ms_max=30 * DAY_MS)
    assert 23 * HOUR_MS < extend_term_ms(7 * HOUR_MS, core, 13, 1, genesis) < DAY_MS - clocks.match_ms


def test_a_padded_job_repeats_nothing() -> None:
    core = halted(town_of(13), "match").state.value.core
    assert bills_crashes_by_use(core, 13)
    assert not bills_crashes_by_use(
        replace(core, privacy_level="private", result_key=b"key", ownership_key=b"key", privacy=("padded",)), 13
    )


@pytest.mark.parametrize(("protocol", "more_ms"), [(12, 0), (13, REPEAT_MS)])
def test_a_member_whose_run_has_crashed_waits_for_the_repeats_of_the_others(protocol: int, more_ms: int) -> None:
    state = replace(member_of(halted(town_of(protocol), "opening", limits=RUN), 0), stage="committed")
    vote = replace(state.body.vote, status=RunStatus.DIVISION_BY_ZERO)
    crashed = replace(state, body=replace(state.body, vote=vote))
    assert compute_wait_deadline(crashed) - compute_wait_deadline(state) == more_ms
