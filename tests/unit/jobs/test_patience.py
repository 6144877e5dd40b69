"""How long a round waits for a member that gives signs of life and never commits, and for one that was away."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.networks.halted import CLOCKS, LONG_RUN, Halted, halted
from tests.support.values import quorum, rerun

from quorate.jobs.events import Restarted
from quorate.jobs.requester import lifecycle
from quorate.jobs.requester.state import Returned, Tick
from quorate.jobs.requester.timeouts import PATIENCE_MS, RETURN_MS, RUN_GRACE_MS, SILENCE_MS
from quorate.model.assignment import Assignment, CancelOrder
from quorate.model.effects import Send
from quorate.model.units import Millis, NodeId
from quorate.receipt.verify import check

PATIENT = msgspec.structs.replace(CLOCKS, run_ms=LONG_RUN.run_ms)
FOUR = quorum(4)
NEEDED = 3


@pytest.fixture
def seven() -> Town:
    return Town(providers=7)


def with_enough(town: Town, took_ms: int, **changes: Any) -> tuple[Halted, NodeId]:
    """Three of four have committed `took_ms` after the round began; the fourth gives signs of life and nothing else."""
    play = halted(town, "commitment", **({"proof": FOUR, "timeouts": PATIENT} | changes))
    play.wait(town.now + took_ms)
    for _ in range(NEEDED):
        play.let_one_go()
    (late,) = (slot.member for slot in play.state.current.live if slot.commit is None)
    return play, late


def told(effects: tuple[Any, ...], kind: type) -> list[NodeId]:
    return [effect.to for effect in effects if isinstance(effect, Send) and isinstance(effect.value, kind)]


@pytest.mark.parametrize(("took_ms", "more_ms"), [(100, PATIENCE_MS), (9_000, 9_000)])
def test_a_round_with_enough_claims_waits_as_long_again_and_five_seconds_at_least(
    seven: Town, took_ms: int, more_ms: int
) -> None:
    play, late = with_enough(seven, took_ms)
    due = seven.now + more_ms
    play.wait(due - 1)
    assert play.state.stage == "round"
    assert lifecycle.deadline(play.state) == due
    play.lacks = ""
    play.wait(due)
    state = play.state
    assert (state.stage, state.state, len(state.rounds)) == ("done", "completed", 1)
    assert late not in state.current.close.members  # type: ignore[union-attr]
    assert [slot.gone for slot in state.current.slots if slot.gone] == ["late, enough others were done"]
    assert len(state.current.slots) == FOUR.replicas, "nobody was asked in its place"
    paid = {one.account for one in state.settled.payments if one.reason == "price"}  # type: ignore[union-attr]
    assert len(paid) == NEEDED
    report = check(seven.receipt(state), network=seven.network)
    assert report.outcome == "valid", report.line


def test_a_slow_member_that_is_in_time_counts_and_is_paid(seven: Town) -> None:
    play, late = with_enough(seven, 9_000)
    play.wait(seven.now + 8_999)
    play.let_go()
    assert play.state.state == "completed"
    paid = {one.account for one in play.state.settled.payments if one.reason == "price"}  # type: ignore[union-attr]
    assert late in paid
    assert len(paid) == FOUR.replicas


def test_the_late_one_is_told_to_stop(seven: Town) -> None:
    """The ledger tells an end only to those who had a part in it, and the guest may have hours left."""
    play, late = with_enough(seven, 100)
    now = Millis(seven.now + PATIENCE_MS)
    _, effects = lifecycle.step(play.state, Tick({who.node_id: now for who in seven.providers}), now)
    assert told(effects, CancelOrder) == [late]


def test_too_few_claims_wait_for_the_run_clock(seven: Town) -> None:
    start = seven.now
    play = halted(seven, "commitment", proof=FOUR, timeouts=PATIENT)
    for _ in range(NEEDED - 1):
        play.let_one_go()
    play.wait(start + LONG_RUN.run_ms)
    assert play.state.stage == "round"
    assert not any(slot.gone for slot in play.state.current.slots)


def test_the_clock_of_the_phase_closes_a_round_that_has_enough(seven: Town) -> None:
    """Before, it ended the job without a result, although the votes for one were there."""
    start = seven.now
    play, _ = with_enough(seven, 9_000, timeouts=CLOCKS)
    play.lacks = ""
    play.wait(start + CLOCKS.run_ms + 2 * RUN_GRACE_MS)
    assert (play.state.state, play.state.error) == ("completed", "")


def test_a_second_claim_that_is_to_check_the_first_is_waited_for(seven: Town) -> None:
    play = halted(seven, "commitment", proof=rerun(1), timeouts=PATIENT)
    play.let_one_go()
    assert play.state.current.width == 2
    play.wait(seven.now + 2 * PATIENCE_MS)
    assert play.state.stage == "round"
    assert not any(slot.gone for slot in play.state.current.slots)


def test_patience_begins_anew_with_the_node(seven: Town) -> None:
    play, _ = with_enough(seven, 100)
    seven.now += 10 * PATIENCE_MS
    play.feed(Restarted())
    play.wait(seven.now + PATIENCE_MS - 1)
    assert play.state.stage == "round"


def test_a_member_that_was_away_has_its_run_clock_anew_once(seven: Town) -> None:
    """It died and runs the program again. One that comes back again and again must not put the end off for ever."""
    play = halted(seven, "commitment", timeouts=PATIENT)
    victim = play.state.current.live[0].member
    clock_ms = LONG_RUN.run_ms + RUN_GRACE_MS
    play.wait(seven.now + clock_ms // 2)
    play.feed(Returned(victim))
    back = seven.now
    slot = next(slot for slot in play.state.current.slots if slot.member == victim)
    assert slot.started_ms == back, "it was asked again, and said that it runs"
    play.wait(back + clock_ms // 2)
    play.feed(Returned(victim))
    play.wait(back + clock_ms + 1)
    slot = next(slot for slot in play.state.current.slots if slot.member == victim)
    assert slot.gone == "timed out waiting for its result"


def test_whoever_lost_its_place_is_told_to_stop_also_when_it_comes_back(seven: Town) -> None:
    play = halted(seven, "commitment", timeouts=PATIENT)
    victim = play.state.current.live[0].member
    now = Millis(seven.now + SILENCE_MS + 1)
    heard = {who.node_id: now for who in seven.providers if who.node_id != victim}
    state, effects = lifecycle.step(play.state, Tick(heard), now)
    assert told(effects, CancelOrder) == [victim]
    assert len(told(effects, Assignment)) == 1, "its place has another"
    assert told(lifecycle.step(state, Returned(victim), now)[1], CancelOrder) == [victim]


@pytest.mark.parametrize(("providers", "borne_ms"), [(3, RETURN_MS), (4, SILENCE_MS), (6, SILENCE_MS)])
def test_a_member_that_nobody_can_replace_has_time_to_start_again(providers: int, borne_ms: int) -> None:
    """With a fourth provider the round has a reserve, with six there can be another round."""
    town = Town(providers=providers)
    play = halted(town, "commitment", proof=quorum(3), timeouts=PATIENT)
    victim = play.state.current.live[0].member
    start = town.now
    gone = ["", "silent"]
    for passed_ms, expected in zip((borne_ms, borne_ms + 1), gone, strict=True):
        now = Millis(start + passed_ms)
        heard = {who.node_id: now for who in town.providers if who.node_id != victim}
        state, _ = lifecycle.step(play.state, Tick(heard), now)
        slot = next(slot for slot in state.rounds[0].slots if slot.member == victim)
        assert slot.gone == expected
