"""Colluders that attack the deadlines and the bills of a confirmation, in a model with a clock.

Honest operators are always online, and deliver each copy after an hour. A colluder may sit on a job for a day.
"""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from tests.support.long_mode import FRESH, sample

from quorate.model.units import DAY_MS, HOUR_MS
from quorate.verify.confirmation.rules import BILL_FUEL_MIN, UNDELIVERED_MIN, Confirmations
from quorate.verify.confirmation.state import Claim, Operator, Pool, Run, Standing

pytestmark = pytest.mark.slow

NAMES = tuple("abcdefghijkl")
FUEL = 7200 * BILL_FUEL_MIN
RUNS = 150
BATCHES = sample(20, large=1_000)
WAITS = "waits"
UNREADABLE = "unreadable"


class Game:
    """One batch. `act` returns a colluder's claim, `WAITS`, or `UNREADABLE` for a job that is paid without a claim."""

    def __init__(self, seed: int, colluders: int) -> None:
        self.ring = set(NAMES[:colluders])
        operators = {name: Operator(1, *((2, 4) if name in self.ring else (1, 2))) for name in NAMES}
        self.state = Confirmations(Standing(Pool(operators, 2), Random(seed).randbytes(32)), {})
        self.wasted: Counter[str] = Counter()
        self.drawn_honest: set[str] = set()
        """The wrong runs for which an honest operator was drawn."""

    def act(self, key: str, name: str, age_ms: int) -> Claim | str:
        return Claim(name, "", "right", FUEL)

    def play(self) -> Game:
        state = self.state
        jobs: dict[tuple[str, str], int] = {}
        now_ms = room = 0
        while not state.standing.stop and (len(state.runs) < RUNS or state.unconfirmed):
            for _ in range(min(room, RUNS - len(state.runs))):
                state.add(str(len(state.runs)), Run(2 * HOUR_MS, has_exact_fuel=True))
            starts, room = state.plan(NAMES, jobs)
            jobs.update(dict.fromkeys(starts, now_ms))
            now_ms += HOUR_MS
            for (key, name), began_ms in list(jobs.items()):
                if name not in state.runs[key].asked or self._end_job(key, name, now_ms - began_ms):
                    del jobs[key, name]
            state.pass_time(HOUR_MS)
        return self

    def _end_job(self, key: str, name: str, age_ms: int) -> bool:
        action = self.act(key, name, age_ms) if name in self.ring else Claim(name, "", "right", FUEL)
        if isinstance(action, Claim):
            self.state.deliver(key, action)
            if action.outcome == "wrong" and not self.ring.issuperset(self.state.runs[key].asked):
                self.drawn_honest.add(key)
        elif action == UNREADABLE:
            self.wasted[name] += 1
            self.state.lose(key, name, 1000 * FUEL)
        elif age_ms >= DAY_MS:
            self.state.lose(key, name)
        return action != WAITS or age_ms >= DAY_MS

    def list_wrong(self) -> set[str]:
        return {key for key in self.state.runs if any(one.outcome == "wrong" for one in self.state.find_result(key))}


class Jam(Game):
    """Ever lower bills cause disputes, which the colluders prolong. Meanwhile `a` lies once. If the honest operator
    that is drawn for that lie were dropped for the delay, the lost gamble would be played again."""

    def __init__(self, seed: int, colluders: int) -> None:
        super().__init__(seed, colluders)
        self._lie = ""
        self._low_bills: Counter[str] = Counter()

    def act(self, key: str, name: str, age_ms: int) -> Claim | str:
        claims = self.state.runs[key].claims
        if key == self.state.standing.dispute:
            return Claim(name, "", "right", FUEL) if age_ms >= 23 * HOUR_MS else WAITS
        if name == "a" and not (claims or self._lie) and self.state.standing.dispute is not None:
            self._lie = key
        if key == self._lie and all(claim.outcome == "wrong" for claim in claims):
            return Claim(name, "", "wrong", FUEL)
        if name == "a" or not claims or claims[0].operator in self.ring:
            return Claim(name, "", "right", FUEL)
        self._low_bills[name] += 1
        return Claim(name, "", "right", FUEL // 3 ** self._low_bills[name])


class Garbage(Game):
    """Every second job of a colluder is unreadable, and billed at the limit."""

    def act(self, key: str, name: str, age_ms: int) -> Claim | str:
        is_covered = self.wasted[name] < self.state.standing.matches.get(name, 0)
        return UNREADABLE if is_covered else Claim(name, "", "right", FUEL)


class LastMinute(Game):
    """The colluders confirm correctly, but only just before the deadline."""

    def act(self, key: str, name: str, age_ms: int) -> Claim | str:
        due_ms = self.state.runs[key].asked[name].due_ms
        is_due = due_ms is None or due_ms - self.state.standing.clock_ms <= 3 * HOUR_MS
        return Claim(name, "", "right", FUEL) if is_due else WAITS


@pytest.mark.parametrize("colluders", [3, 5])
def test_prolonged_disputes_drop_no_honest_operator_and_take_back_no_gamble(colluders: int) -> None:
    games = [Jam(FRESH + number, colluders).play() for number in range(BATCHES)]
    for game in games:
        assert game.ring.issuperset({*game.state.standing.dropped, *game.state.standing.outvoted})
        assert game.drawn_honest.isdisjoint(game.list_wrong())
    assert any(game.drawn_honest for game in games)
    print(f"{sum(len(game.list_wrong()) for game in games)} wrong results in {BATCHES} batches")


def test_unreadable_results_cost_a_few_jobs_however_many_results_match() -> None:
    for number in range(BATCHES):
        game = Garbage(FRESH + number, 3).play()
        assert game.state.standing.dropped == dict.fromkeys(game.ring, "undelivered")
        assert max(game.wasted.values()) == UNDELIVERED_MIN


def test_delays_change_no_result_and_drop_no_honest_operator() -> None:
    game = LastMinute(FRESH, 3).play()
    assert game.ring.issuperset(game.state.standing.dropped)
    assert (game.state.unconfirmed, game.list_wrong()) == ({}, set())
