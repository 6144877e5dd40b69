"""One user's checks against colluders who choose the leads, the sleepers and the order of all deliveries.

    python -m tests.world.check.colluders

The model has the product's rules and draw, but no time and no messages. Jobs without a lie are left out.
"""

from __future__ import annotations

from random import Random
from statistics import mean

from msgspec.structs import replace

from quorate.cohort.selection import draw_order
from quorate.model.agreement import Roster, RosterEntry
from quorate.verify.check import user_checks
from quorate.verify.check.counting import COPIES, Check, Claim
from quorate.verify.check.odds import compute_odds
from quorate.verify.check.user_checks import UserChecks

WEIGHTS = (24, 24, 24, 24, 24, 24, 24, 20, 9, 8, 8, 4)
"""Those of the machines in `tests/world/market/busy_pool.py`. The colluders come first."""
RIGHT, WRONG, TIMEOUT = Claim(b"right"), Claim(b"wrong"), Claim(b"timeout", is_cut_short=True)
LIES_MAX = 1_000
BURST = 12
STRATEGIES = {
    "once": "one lie at a time",
    "burst": "many lies at once, and the honest operators deliver for the oldest last",
    "night": "a burst while all honest operators sleep, until the jobs run out of time",
    "timeout": "one false timeout at a time, which no honest result can refute",
    "scatter": "after a bad draw, each accomplice claims another result, and the dispute stalls",
    "cancel": "a burst, of which the user cancels the jobs that are disputed",
}


def draw(weights, lead, dice):
    entries = [
        RosterEntry(offer=bytes(32), provider=bytes([at]) * 32, operator=str(at), neighbourhood="", weight=weight)
        for at, weight in enumerate(weights)
        if str(at) != lead
    ]
    return tuple(entry.operator for entry in draw_order(Roster(bytes(32), tuple(entries)), dice.randbytes(32)))


class User:
    def __init__(self, strategy, dice, weights=WEIGHTS, colluders=3):
        self.strategy, self.dice, self.weights = strategy, dice, weights
        self.ring = [str(at) for at in range(colluders)]
        self.honest = [str(at) for at in range(colluders, len(weights))]
        self.state, self.lies, self.wrong = UserChecks(), 0, 0

    def count_wrong(self):
        while self.lies < LIES_MAX and len(free := sorted({*self.ring} - self.state.distrusted)) >= COPIES:
            for number in range(BURST if self.strategy in ("burst", "night", "cancel") else 1):
                self._lie(free[number % len(free)])
            for job in reversed(list(self.state.open)):
                self._end(job)
        return self.wrong

    def _lie(self, lead):
        self.lies += 1
        job, lie = b"%d" % self.lies, TIMEOUT if self.strategy == "timeout" else WRONG
        check = Check(lead=lead, order=draw(self.weights, lead, self.dice), claims={lead: lie})
        self.state = user_checks.record(self.state, job, check)
        if self.state.open[job].find_confirmers(self.ring):  # otherwise the accomplices would only expose themselves
            self._deliver(job, dict.fromkeys(self.ring, lie))

    def _end(self, job):
        if self.strategy == "scatter":
            self._deliver(job, {one: Claim(one.encode()) for one in self.ring} | {self.honest[0]: RIGHT})
        elif self.strategy == "cancel":
            self._deliver(job, {self.honest[0]: RIGHT})
        elif self.strategy != "night":
            self._deliver(job, dict.fromkeys(self.honest, RIGHT))
        if job in self.state.open:
            self.state = (user_checks.cancel if self.strategy == "cancel" else user_checks.give_up)(self.state, job)
            self._release()

    def _deliver(self, job, claims):
        if check := self.state.open.get(job):
            self.state = user_checks.record(self.state, job, replace(check, claims=claims | check.claims))
        self._release()

    def _release(self):
        self.state, verdicts = user_checks.release(self.state)
        self.wrong += sum(verdict.claim in (WRONG, TIMEOUT) for verdict in verdicts.values())


def measure(strategy, users, seed, **pool):
    dice = Random(seed)
    return [User(strategy, dice, **pool).count_wrong() for _ in range(users)]


if __name__ == "__main__":
    print(compute_odds(WEIGHTS, 3))
    for name, description in STRATEGIES.items():
        print(f"{mean(measure(name, 10_000, 1)):.3f}  {name}: {description}", flush=True)
