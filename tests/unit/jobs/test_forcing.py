"""What a member does on the ledger when another has forced a round (R7)."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.networks.halted import Halted, halted, member_of

from quorate.jobs.events import TransactionRefused
from quorate.jobs.member import lease
from quorate.jobs.member.forced_rounds import MARGIN_MS
from quorate.jobs.member.state import LeaseState, LeaseTick
from quorate.model.effects import Effect, Post
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.transaction import CloseForced, ForceCommit, ForceReveal, ForceRound
from quorate.model.units import Millis

WINDOW_MS = 10_000


@pytest.fixture
def play(town: Town) -> Halted:
    return halted(town, "opening", stall=True)


def committed(play: Halted) -> LeaseState:
    state = member_of(play, 0)
    (signed,) = play.town.sign(play.town.identities[state.order.member], play.commitment(state.order.member))
    return lease.step(state, lease.OwnCommit(signed), Millis(play.town.now))[0]


def forced(play: Halted, number: int) -> WindowsOpened:
    now = play.town.now
    return WindowsOpened(
        network=play.town.network,
        agreement=play.state.agreement_id,
        cause="force",
        round=number,
        commit_by_ms=Millis(now + WINDOW_MS),
        reveal_by_ms=Millis(now + 2 * WINDOW_MS),
        height=9,
        time_ms=Millis(now),
    )


def posts(effects: tuple[Effect, ...]) -> list[type]:
    return [type(effect.transaction) for effect in effects if isinstance(effect, Post)]


def ticked(state: LeaseState) -> tuple[LeaseState, list[type], int]:
    """The next thing that the member does by itself, and when."""
    due = lease.deadline(state)
    assert due is not None
    state, effects = lease.step(state, LeaseTick(), due)
    return state, posts(effects), due


def test_a_member_shows_its_vote_in_the_windows_and_then_waits_on(play: Halted) -> None:
    """The job may go on without the round, so the ledger does not close it yet."""
    now, state = play.town.now, committed(play)
    patient = lease.deadline(state)
    state, _ = lease.step(state, forced(play, 1), Millis(now))
    for expected in ([ForceCommit], [ForceReveal], [ForceReveal, CloseForced]):
        state, said, due = ticked(state)
        assert said == expected
    assert due == now + 2 * WINDOW_MS + MARGIN_MS
    state, effects = lease.step(state, TransactionRefused("close_forced", "too_early", ""), Millis(due))
    assert (posts(effects), lease.deadline(state)) == ([], max(patient or 0, due + 5_000))
    state, said, due = ticked(state)
    assert said == [ForceRound], "the requester's node is gone"
    state, effects = lease.step(state, TransactionRefused("force_round", "already_committed", ""), Millis(due))
    assert (posts(effects), lease.deadline(state)) == ([], state.terms.settle_by_ms + MARGIN_MS)


def test_a_vote_of_a_later_round_is_not_shown_while_that_round_runs(play: Halted) -> None:
    first = committed(play)
    later = play.town.sign(play.town.node, msgspec.structs.replace(first.order, round=2))[0]
    state = msgspec.structs.replace(first, assignment=later)
    after, effects = lease.step(state, forced(play, 1), Millis(play.town.now))
    assert (after, effects) == (state, ())
    assert lease.deadline(after) is not None
    after, _ = lease.step(state, forced(play, 2), Millis(play.town.now))
    assert ticked(after)[1] == [ForceCommit]
