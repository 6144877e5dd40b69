"""What happens to members that are alive and wait for a slot, under the long transfer timeout that clients sign."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.networks.halted import CLOCKS, LONG_RUN, halted
from tests.support.values import quorum

from quorate.crypto.digests import value_digest
from quorate.jobs.requester.state import GAVE_UP, NEVER_STARTED, STAYED_AWAY, TOO_FEW_LEFT, Tick
from quorate.jobs.requester.statements import build_assignment
from quorate.jobs.requester.timeouts import RUN_GRACE_MS, compute_wait_deadline, phase_deadline
from quorate.market.slot_waits import LONG_TIMEOUT_MS_MIN, QUICK_START_MS, TRANSFER_MS
from quorate.model.assignment import Ack, Started

WAIT_MS = LONG_TIMEOUT_MS_MIN


def waiting(transfer_ms=WAIT_MS):
    """Four of seven providers have accepted the job, and none has started."""
    timeouts = msgspec.structs.replace(CLOCKS, transfer_ms=transfer_ms, run_ms=LONG_RUN.run_ms)
    return halted(Town(providers=7), "start", proof=quorum(4), timeouts=timeouts)


def fates(play):
    return [slot.gone for slot in play.state.current.slots]


def refuse(play, place):
    member = play.state.current.slots[place].member
    assignment = value_digest(build_assignment(play.state, play.state.current, member))
    play.hear(member, Ack(**play._place(member, 1), assignment=assignment, refusal="other jobs hold the memory"))


def test_the_job_fails_when_the_wait_ends_and_takes_no_substitute():
    play = waiting()
    end_ms = play.town.now + WAIT_MS
    play.wait(end_ms - 1)
    assert play.state.error == ""
    play.wait(end_ms)
    assert (play.state.state, play.state.error, fates(play)) == ("timed_out", "TransferTimeout", [""] * 4)
    assert "get a free slot" in play.state.detail


def test_a_timeout_just_below_the_long_ones_brings_substitutes():
    play = waiting(WAIT_MS - 1)
    play.wait(play.town.now + WAIT_MS - 1)
    assert fates(play).count(NEVER_STARTED) == 3


@pytest.mark.parametrize(("started", "more_ms"), [(2, 0), (3, LONG_RUN.run_ms + 2 * RUN_GRACE_MS - 1)])
def test_members_that_start_at_the_last_moment_may_finish_if_they_are_enough(started, more_ms):
    play = waiting()
    end_ms = play.town.now + WAIT_MS
    play.wait(end_ms - 1)
    for slot in play.state.current.slots[:started]:
        play.hear(slot.member, Started(**play._place(slot.member, 1)))
    assert phase_deadline(play.state) == end_ms + more_ms


@pytest.mark.parametrize(("waited_ms", "more_ms"), [(TRANSFER_MS - 7_000, 7_000), (2 * TRANSFER_MS, 0)])
def test_a_member_that_has_not_started_keeps_a_decided_round_open_only_for_its_transfer(waited_ms, more_ms):
    play = waiting()
    play.wait(play.town.now + waited_ms)
    play.lacks = "opening"
    for slot in play.state.current.slots[:3]:
        play._assigned(slot.member, build_assignment(play.state, play.state.current, slot.member))
    assert compute_wait_deadline(play.state) == play.town.now + more_ms


REFUSED = "refused: other jobs hold the memory"


def test_a_refusal_in_the_first_minute_brings_a_substitute():
    play = waiting()
    refuse(play, 0)
    assert fates(play) == [REFUSED, "", "", "", ""]


def test_later_refusals_bring_one_substitute_once_it_is_needed_and_then_end_the_job():
    play = waiting()
    play.wait(play.town.now + WAIT_MS // 2)
    refuse(play, 0)
    assert fates(play) == [REFUSED, "", "", ""]
    refuse(play, 1)
    assert fates(play) == [REFUSED, REFUSED, "", "", ""]
    refuse(play, 2)
    assert (fates(play), play.state.error) == ([*[REFUSED] * 3, *[TOO_FEW_LEFT] * 2], "JobRejected")
    assert "other jobs hold the memory" in play.state.detail


def test_members_that_give_up_the_wait_leave_their_places_empty():
    play = waiting(4 * WAIT_MS)
    play.wait(play.town.now + 4 * WAIT_MS * 4 // 5)
    refuse(play, 0)
    assert (fates(play), play.state.error) == ([GAVE_UP, "", "", ""], "")

    lost = play.state.current.slots[1].member
    for _ in range(2):  # the first tick finds it away, and the second ends the wait for its return
        play.town.now += TRANSFER_MS + 1
        play.feed(Tick({who.node_id: play.town.now for who in play.town.providers if who.node_id != lost}))
    assert fates(play) == [GAVE_UP, STAYED_AWAY, "", "", ""], "only the absent member is replaced"

    refuse(play, 2)
    assert (play.state.state, play.state.error, len(fates(play))) == ("timed_out", "TransferTimeout", 5)
    assert "other jobs hold the memory" in play.state.detail


@pytest.mark.parametrize("reaches_another", [False, True])
def test_nobody_is_replaced_while_the_node_reaches_no_provider_at_all(reaches_another):
    play = waiting(4 * WAIT_MS)
    members = {slot.member for slot in play.state.current.slots}
    spare = next(who.node_id for who in play.town.providers if who.node_id not in members)
    for _ in range(2):  # the first tick comes in the job's first minute, in which a silent member is replaced at once
        play.town.now += QUICK_START_MS - 1
        play.feed(Tick({}, peers=frozenset([spare] if reaches_another else [])))
    assert any(fates(play)) == reaches_another
