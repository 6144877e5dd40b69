"""The product's `Confirmations` against colluders that choose their best strategy, in thousands of batches.

    python -m tests.world.market.confirmed_model --batches 10000 --colluders 5
    python -m tests.world.market.confirmed_model --copies 3 --is-chain 1

Only runs with a lie are simulated, because the others change no draw. The model favours the colluders: they have the
highest weights, get a first copy whenever they want one, see each draw at once, and decide the order of all deliveries.
"""

from __future__ import annotations

import argparse
import json
from collections import Counter
from collections.abc import Callable, Collection
from random import Random
from typing import NamedTuple

from quorate.verify.confirmation.bound import bound_wrong_results, compute_risk
from quorate.verify.confirmation.rules import Confirmations
from quorate.verify.confirmation.state import BATCH_COPIES, WAIT_MS, Claim, Operator, Pool, Request, Run, Standing

WEIGHTS = (24, 24, 24, 24, 24, 24, 24, 20, 9, 8, 8, 4)
"""The proportions that `build_pool` gives the operators of `confirmed_pool.py` for their sizes."""
NAMES = tuple("abcdefghijkl")
RIGHT, WRONG = "right", "wrong"
LIES_MAX = 100
"""As many as a chain of 100 segments has room for. The colluders are outvoted, or have stopped, long before."""
BURST_LIES = 12
SACRIFICED_LIES = 4


class Setting(NamedTuple):
    """The `absent` honest operators have the highest weights after the colluders, and never answer. If `is_chain`, each
    result is used as soon as `release` allows it, and one wrong result is all that the colluders want."""

    colluders: int = 3
    absent: int = 0
    copies: int = BATCH_COPIES
    is_chain: bool = False

    @property
    def pool(self) -> Pool:
        operators = {name: Operator(weight, 1, 1) for name, weight in zip(NAMES, WEIGHTS, strict=True)}
        return Pool(operators, self.copies)

    @property
    def bound(self) -> int:
        """The number of wrong results that the colluders try to exceed."""
        return 0 if self.is_chain else bound_wrong_results(self.pool, self.colluders, LIES_MAX, self.absent)

    @property
    def risk(self) -> float:
        """The chance that they do so, according to `bound.py`."""
        return compute_risk(self.pool, self.colluders, self.bound + 1, self.absent)


class Game:
    """One batch, in which the colluders want `goal` wrong results."""

    def __init__(self, setting: Setting, pool: Pool, goal: int, dice: Random) -> None:
        self.state = Confirmations(Standing(pool, dice.randbytes(32)), {})
        self.goal = goal
        self.ring = NAMES[: setting.colluders]
        self.present = self.ring + NAMES[setting.colluders + setting.absent :]
        self._is_chain = setting.is_chain
        self._used_wrong: set[str] = set()

    def list_free(self) -> list[str]:
        """Return the colluders that are neither outvoted nor sure to be."""
        doomed = set(self.state.standing.outvoted)
        for key in self.state.unconfirmed:
            if self._is_lost(self.state.runs[key]):
                doomed.update(claim.operator for claim in self.state.runs[key].claims if claim.outcome == WRONG)
        return [name for name in self.ring if name not in doomed]

    def list_wrong(self) -> list[list[Claim]]:
        results = map(self.state.find_result, self.state.runs)
        return [claims for claims in results if claims and claims[0].outcome == WRONG]

    def count_wrong(self) -> int:
        """A batch that has stopped has no final results, but what a chain has used stays wrong."""
        if self._is_chain:
            return len(self._used_wrong)
        return 0 if self.state.standing.stop else len(self.list_wrong())

    def goes_on(self) -> bool:
        state = self.state
        if state.standing.stop or len(state.runs) >= LIES_MAX or len(self.list_free()) < state.pool.copies:
            return False
        return self.count_wrong() < self.goal

    def begin(self, name: str, outcome: str = WRONG) -> str:
        key = str(len(self.state.runs))
        self.state.add(key, Run(run_ms=0, asked={name: Request()}))
        self._deliver(key, name, outcome)
        return key

    def answer(self, names: Collection[str], held: Collection[str] = ()) -> None:
        """Let these operators deliver all that they owe, except for the `held` runs."""
        state = self.state
        while not state.standing.stop:
            keys = [key for key in state.unconfirmed if key not in held]
            owed = [(key, name) for key in keys for name in state.runs[key].asked if name in names]
            if not owed:
                return
            for key, name in owed:
                # An accomplice saves itself if the lie is lost.
                is_lie = name in self.ring and not self._is_lost(state.runs[key])
                self._deliver(key, name, WRONG if is_lie else RIGHT)

    def settle(self, held: Collection[str] = ()) -> None:
        """Go on until each run is confirmed, or has no claim left. The colluders always deliver first."""
        state = self.state
        while not state.standing.stop:
            self.answer(self.ring, held)
            self.answer(self.present, held)
            # Nobody has room, so this starts only the copies of a dispute.
            if state.plan(self.present, [("", name) for name in NAMES])[0]:
                continue
            is_waiting = any(state.runs[key].asked for key in state.unconfirmed if key not in held)
            if held or not (is_waiting or state.standing.dispute):
                return
            state.pass_time(2 * WAIT_MS)

    def _is_lost(self, run: Run) -> bool:
        outvoted = self.state.standing.outvoted
        if any(claim.outcome == RIGHT and claim.operator not in outvoted for claim in run.claims):
            return True
        return any(name in self.present and name not in self.ring for name in run.asked)

    def _deliver(self, key: str, name: str, outcome: str) -> None:
        self.state.deliver(key, Claim(name, "", outcome))
        for other in self.state.runs if self._is_chain else ():
            if (claims := self.state.release(other)) and claims[0].outcome == WRONG:
                self._used_wrong.add(other)


def lie_in_turn(game: Game) -> None:
    """One lie at a time, each from the colluder that has the fewest wrong results to lose."""
    while game.goes_on():
        stakes = Counter(claim.operator for claims in game.list_wrong() for claim in claims)
        game.begin(min(game.list_free(), key=stakes.__getitem__))
        game.settle()


def lie_in_a_burst(game: Game) -> None:
    """Many lies at once, so that the lucky ones are confirmed before an honest operator has answered."""
    for number in range(BURST_LIES):
        game.begin(game.ring[number % len(game.ring)])
    game.settle()


def sacrifice_the_doomed(game: Game) -> None:
    """A colluder that is sure to be outvoted has nothing to lose. It lies on, and its accomplices confirm that."""
    while game.goes_on():
        game.begin(liar := game.list_free()[0])
        if liar not in game.list_free():
            for _ in range(SACRIFICED_LIES):
                game.begin(liar)
        game.settle()


def scout_with_the_doomed(game: Game) -> None:
    """A doomed colluder gives right results to learn the draws. Where only accomplices were drawn, these wait until it
    is outvoted and its result no longer counts, and then lie."""
    while game.goes_on():
        game.begin(liar := game.list_free()[0])
        scouted = [game.begin(liar, RIGHT) for _ in range(SACRIFICED_LIES * (liar not in game.list_free()))]
        game.settle([key for key in scouted if set(game.state.runs[key].asked) <= set(game.ring)])
        game.settle()


STRATEGIES: dict[str, Callable[[Game], None]] = {
    "in turn": lie_in_turn,
    "burst": lie_in_a_burst,
    "sacrifice": sacrifice_the_doomed,
    "scout": scout_with_the_doomed,
}


class Outcome(NamedTuple):
    """Of all `batches`, so many have `exceeded` the bound, and so many have `stopped`."""

    batches: int
    exceeded: int
    stopped: int
    wrong_mean: float


def play_batches(setting: Setting, strategy: str, batches: int, seed: int = 1, goal: int = 0) -> Outcome:
    """The colluders stop at `goal` wrong results, or by default as soon as they have exceeded the bound."""
    dice, pool, bound = Random(f"{seed} {setting} {strategy}"), setting.pool, setting.bound
    counts, stopped = [], 0
    for _ in range(batches):
        game = Game(setting, pool, goal or bound + 1, dice)
        STRATEGIES[strategy](game)
        counts.append(game.count_wrong())
        stopped += game.state.standing.stop is not None
    return Outcome(batches, sum(count > bound for count in counts), stopped, sum(counts) / batches)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in (Setting._field_defaults | {"batches": 10_000, "seed": 1, "goal": 0}).items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default)
    options = vars(parser.parse_args())
    setting = Setting(*map(options.pop, Setting._fields))
    print(f"{setting}: more than {setting.bound} wrong results have a chance of at most {setting.risk:.2%}")
    for strategy in STRATEGIES:
        print(strategy, json.dumps(play_batches(setting, strategy, **options)._asdict()), flush=True)


if __name__ == "__main__":
    main()
