"""The checks catch what they are there for: a bug planted in one function of the product breaks the rule that forbids
it.

Each bug runs in a small world that is harmless without it, which is tested too. The seed of the run chooses half of the
worlds, with their bugs. The large sample has them all.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec
import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.simulation.checks import Violation
from tests.world.simulation.scenario import Scenario, read, run

from quorate.jobs.events import Settled
from quorate.jobs.member import lease
from quorate.jobs.member.state import LeaseState
from quorate.jobs.requester import endings, lifecycle, rounds
from quorate.jobs.requester.state import JobState
from quorate.ledger import payouts
from quorate.ledger.escrows import escrow_close
from quorate.model.effects import Run
from quorate.node.disk_space import Disk
from quorate.verify import verdicts
from quorate.verify.methods.quorum import Quorum

CAST = {"providers": 10, "nodes": 1}
KILLS = {"kills_per_minute": 300, "drop_per_mille": 30, "slow_save_per_mille": 300}
WORK = {"jobs_per_second": 8, "proofs": ["quorum of 3"], "private_per_mille": 0}
HONEST = read("honest", {"cast": CAST, "work": WORK | {"proofs": ["quorum of 3", "trust", "rerun 1 in 2"]}})
KILLING = read("killing", {"cast": CAST, "work": WORK, "weather": KILLS})
SLOW_DISKS = read(
    "slow disks", {"cast": CAST, "work": WORK, "weather": KILLS | {"save_ms_min": 500, "save_ms_max": 1_000}}
)
"""A kill often falls between an answer and the save that should have come first."""
REPEATING = read(
    "repeating",
    {
        "cast": CAST,
        "work": WORK | {"jobs_per_second": 2},
        "weather": KILLS
        | {"duplicate_per_mille": 900, "delay_ms_max": 600, "kills_per_minute": 700, "down_ms_max": 300},
    },
)
LYING = read(
    "lying",
    {
        "cast": {"providers": 12},
        "work": WORK | {"proofs": ["quorum of 5"]},
        "members": {"wrong_byte": 2, "false_failure": 2, "equivocation": 1},
    },
)
DYING = read("dying", {"cast": CAST, "work": WORK, "weather": {"worker_deaths_per_mille": 700}})
FORCING = read(
    "forcing",
    {
        "cast": {"providers": 12},
        "work": WORK,
        "members": {"wrong_byte": 2},
        "requesters": {"never_acknowledges": 1},
    },
)
WORLDS = (HONEST, KILLING, SLOW_DISKS, REPEATING, LYING, DYING, FORCING)
DRAWN_WORLDS = WORLDS if LARGE else WORLDS[FRESH % 2 :: 2]
JOBS = 25
Patch = Callable[[pytest.MonkeyPatch], None]


def failures_as_votes(patch: pytest.MonkeyPatch) -> None:
    for module in (verdicts, rounds, endings, payouts, lease):
        if hasattr(module, "vote_of"):
            patch.setattr(module, "vote_of", lambda opening: opening.body.vote)


def threshold_off_by_one(patch: pytest.MonkeyPatch) -> None:
    true = Quorum.needed
    patch.setattr(Quorum, "needed", lambda method, width: true(method, width) - 1)


def most_voted_wins(patch: pytest.MonkeyPatch) -> None:
    true = verdicts.count

    def count(votes: Any, size: int, needed: int) -> Any:
        return true(votes, size, needed if len(votes) < size else 1)

    patch.setattr(verdicts, "count", count)


def said_before_saved(patch: pytest.MonkeyPatch) -> None:
    async def save(disk: Disk, *what: Any) -> None:
        under_way.append(asyncio.ensure_future(true(disk, *what)))

    under_way: list[asyncio.Future[None]] = []
    true = Disk.save
    patch.setattr(Disk, "save", save)


def said_before_earlier_saves(patch: pytest.MonkeyPatch) -> None:
    """A turn without rows of its own does not wait for the turn before it."""

    async def save(disk: Disk, *what: Any) -> None:
        disk._last = None
        await true(disk, *what)

    true = Disk.save
    patch.setattr(Disk, "save", save)


def claims_are_not_kept(patch: pytest.MonkeyPatch) -> None:
    """No replay of the same bytes (R4): after a restart the member runs again, under another nonce."""
    true = lease._on_restarted

    def restarted(state: LeaseState, event: lease.Restarted, now: Any) -> Any:
        if state.stage == "committed":
            return msgspec.structs.replace(state, stage="running", body=None, nonce=b"", commit=None), (Run(),)
        return true(state, event, now)

    patch.setitem(lease.ANY, lease.Restarted, restarted)


def paid_twice(patch: pytest.MonkeyPatch) -> None:
    true = payouts._price_agreed_members
    patch.setattr(payouts, "_price_agreed_members", lambda *given: [*true(*given), *true(*given)])


def bond_kept(patch: pytest.MonkeyPatch) -> None:
    true = escrow_close.compute_payments
    patch.setattr(escrow_close, "compute_payments", lambda *given, **named: true(*given, **named | {"bond_micro": 0}))


def settled_twice(patch: pytest.MonkeyPatch) -> None:
    true = escrow_close._close_escrow

    def closed(state: Any, escrow: Any, *given: Any) -> Any:
        done = true(state, escrow, *given)
        key = escrow.terms.agreement_id
        again = done.state.escrows[key]
        reopened = msgspec.structs.replace(again, settlement=None)
        return done._replace(state=msgspec.structs.replace(done.state, escrows=done.state.escrows.put(key, reopened)))

    patch.setattr(escrow_close, "_close_escrow", closed)


def dissent_is_slashed(patch: pytest.MonkeyPatch) -> None:
    """Every member of a settled agreement that did not agree is taken for one that withheld."""
    true = payouts.judge_ballots

    def judged(terms: Any, ballots: Any, pay_commits: bool = False) -> Any:
        ruling = true(terms, ballots, pay_commits)
        agreed = ruling.verdict.rounds[-1].agreed if ruling.verdict.rounds else ()
        others = tuple(seat.member for ballot in ballots.rounds for seat in ballot.seats if seat.member not in agreed)
        return ruling._replace(unopened=others)

    for module in (payouts, escrow_close):
        patch.setattr(module, "judge_ballots", judged)


def timers_forgotten(patch: pytest.MonkeyPatch) -> None:
    """No job is looked at again by itself. Most go on all the same, because members and the ledger have clocks of their
    own; one that waits for offers does not."""
    patch.setattr(lifecycle, "deadline", lambda state: None)


def terminal_state_moves(patch: pytest.MonkeyPatch) -> None:
    true = endings.on_settled

    def settled(state: JobState, event: Settled, now: Any) -> JobState:
        return msgspec.structs.replace(true(state, event, now), ending="failed")

    patch.setattr(endings, "on_settled", settled)


def submission_forgotten(patch: pytest.MonkeyPatch) -> None:
    """The API acknowledges a job that is in memory only."""

    async def in_steps(put: Any, work: Any) -> Any:
        done = asyncio.get_running_loop().create_future()

        def unsaved(turn: Any) -> Any:
            done.set_result((yield from work(turn)))

        put(unsaved)
        return await done

    patch.setattr("quorate.node.roles.requester.job_handler.in_steps", in_steps)


class Planted(NamedTuple):
    """A bug, where it shows, and the rules that may break by it."""

    bug: Patch
    world: Scenario
    rules: tuple[str, ...]


UNSAVED = ("one statement for one place", "no honest party is slashed", "an acknowledged job is never lost")
"""Each can be the first rule to break when a process dies before its disk has what it said."""
BUGS = (
    Planted(failures_as_votes, DYING, ("a failure is no vote",)),
    Planted(threshold_off_by_one, LYING, ("the threshold is met",)),
    Planted(most_voted_wins, LYING, ("the threshold is met", "no wrong result without enough colluders")),
    # If the sequencer loses an escrow that it has announced, the node stops waiting for its settlement.
    Planted(said_before_saved, KILLING, (*UNSAVED, "an opened escrow is settled")),
    Planted(said_before_earlier_saves, REPEATING, (*UNSAVED, "an opened escrow is settled")),
    Planted(claims_are_not_kept, KILLING, UNSAVED),
    Planted(paid_twice, HONEST, ("nobody is paid twice",)),
    Planted(bond_kept, HONEST, ("an escrow pays out what it holds", "the ledger's invariants")),
    Planted(settled_twice, HONEST, ("one terminal transaction for each agreement", "every escrow is settled")),
    Planted(dissent_is_slashed, FORCING, ("no honest party is slashed",)),
    Planted(timers_forgotten, REPEATING, ("everything comes to its end",)),
    Planted(terminal_state_moves, HONEST, ("states move along the allowed graph",)),
    Planted(submission_forgotten, SLOW_DISKS, ("an acknowledged job is never lost",)),
)
DRAWN_BUGS = [planted for planted in BUGS if planted.world in DRAWN_WORLDS]
SEEDS = range(1, 9)
"""Tried one after the other until the bug shows."""


def _run_all(scenario: Scenario) -> None:
    for seed in SEEDS:
        run(scenario, seed, JOBS)


@pytest.mark.parametrize("planted", DRAWN_BUGS, ids=lambda planted: planted.bug.__name__)
@pytest.mark.slow
def test_a_planted_bug_is_caught(planted: Planted, monkeypatch: pytest.MonkeyPatch) -> None:
    planted.bug(monkeypatch)
    with pytest.raises(Violation) as caught:
        _run_all(planted.world)
    assert str(caught.value).partition(":")[0] in planted.rules


@pytest.mark.parametrize("world", DRAWN_WORLDS, ids=lambda world: world.name)
@pytest.mark.slow
def test_without_the_bug_the_same_world_is_sound(world: Scenario) -> None:
    assert sum(run(world, SEEDS[0], JOBS).ends().values()) == JOBS
