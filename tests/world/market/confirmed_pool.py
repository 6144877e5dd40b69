"""The batch of `busy_pool.py` and the chains of `chain_pool.py` with the proof `confirm`, against three colluders.

    python -m tests.world.market.confirmed_pool none once --is-desktops 1 --seed 7
    python -m tests.world.market.confirmed_pool none --jobs 1 --segments 12 --copies 3

The colluders run the production provider, claim 64 slots at top speed, and never go away. They know the rules, and read
the requester's whole state except its secret, which is more than real ones could. The scale of time is that of
`busy_pool.py`. As for its voted batch, the client's polls are not scaled: they take up to five "minutes".
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import dataclasses
import json
from collections.abc import Iterator
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from msgspec.structs import replace
from tests.world.market import busy_pool
from tests.world.market.busy_pool import COLLUDERS, HOUR_S, MACHINES, WORK_S, Machine, Record, Sweep, now_s
from tests.world.market.chain_pool import LongWork
from tests.world.market.confirmed_feeder import Feeder
from tests.world.simulation.guests import FUEL_USED, Guests, output
from tests.world.simulation.town import Town
from tests.world.simulation.world import World, play

from quorate.client.batches import confirmer
from quorate.client.batches.confirm_terms import ConfirmOdds
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import TRUST
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.trap import RunStatus
from quorate.verify.confirmation import rules
from quorate.verify.confirmation.state import BATCH_COPIES, Run

STRATEGIES = {
    "none": "nobody colludes",
    "always": "they lie in every first copy",
    "late": "they are honest until four fifths of the runs have begun, and then lie in every first copy",
    "rarely": "they lie in a tenth of their first copies",
    "once": "they tell one lie at a time, until one is confirmed",
    "burst": "they earn trust until half of the runs have begun, tell up to 30 lies at once, and are honest again",
    "staller": "as `once`, but they accept every copy that would confirm a right result, and never start it",
    "blocker": "they confirm honestly, so that they stay, but accept every first copy and never start it",
    "framer": "they bill almost nothing, deliver in heaps, and in the second half contradict honest results together",
}
FUEL_PER_WORK_MS = FUEL_PER_CPU_MS // 3
"""The fuel of a millisecond at speed 1. Beside a framer's bill, that of an honest run looks like overcharging."""
BURST_LIES = 30
HEAP_S = 2 * HOUR_S
SEGMENT_MINUTES = 30
SLEEPER = "p04"


class Trial(NamedTuple):
    """With several `segments`, each of the `jobs` is a chain. The feeder dies at `kills_per_mille` of the moments
    before and after its transactions. One machine goes away after an hour, for `sleep_hours`."""

    strategy: str
    jobs: int = 200
    seed: int = 1
    is_desktops: bool = False
    copies: int = BATCH_COPIES
    segments: int = 1
    kills_per_mille: int = 0
    sleep_hours: int = 0

    @property
    def condition(self) -> str:
        parts = ["colluders"] * (self.strategy != "none") + ["desktops"] * self.is_desktops
        return "+".join(parts) or "steady"

    @property
    def chains(self) -> LongWork:
        return LongWork(self.jobs, self.segments * SEGMENT_MINUTES // 60, SEGMENT_MINUTES, self.seed, self.is_desktops)


class Figures(NamedTuple):
    """`bound` is the printed one, and `thin_bound` that for a third dropping out. `runs_paid` counts the jobs that were
    paid anything, for each run or segment. `stray_jobs` had a provider but are not in the feeder's records, and
    `unused_results` were delivered but are no claim, such as those of withdrawn copies."""

    finished: int
    wrong: int
    bound: int
    thin_bound: int
    lies: int
    outvoted: tuple[str, ...]
    dropped: dict[str, str]
    stop: str
    runs_paid: float
    hours: float
    kills: int
    stray_jobs: int
    unused_results: int


def name_operator(provider: str) -> str:
    return f"operator-{int(provider[1:])}"


RING = frozenset(map(name_operator, COLLUDERS))


class Ring:
    """Decides for all colluders. `lies` has the operators that have given a wrong result, for each run."""

    def __init__(self, trial: Trial, feeder: Feeder) -> None:
        self.strategy = trial.strategy
        self.lies: dict[str, set[str]] = {}
        self._trial, self._feeder = trial, feeder
        self._dice = Random(f"{trial.seed} ring")

    def _list_truthful(self, name: str) -> list[str]:
        state = self._feeder.state
        liars = self.lies.get(name, set()) | state.standing.outvoted.keys()
        return [claim.operator for claim in state.runs[name].claims if claim.operator not in liars]

    def _is_lost(self, name: str) -> bool:
        run: Run = self._feeder.state.runs[name]
        return bool(self._list_truthful(name)) or not RING.issuperset(run.asked)

    def _wants_new_lie(self) -> bool:
        state = self._feeder.state
        begun = len(state.runs) / (self._trial.jobs * self._trial.segments)
        match self.strategy:
            case "late":
                return begun >= 0.8
            case "rarely":
                return self._dice.random() < 0.1
            case "once" | "staller":
                return all(liars <= state.standing.outvoted.keys() for liars in self.lies.values())
            case "burst":
                return begun >= 0.5 and len(self.lies) < BURST_LIES
        return self.strategy == "always"

    def decide_lie(self, operator: str, given: bytes) -> bool:
        """An accomplice repeats a lie only while that can win, because it would otherwise be outvoted too."""
        name, state = self._feeder.names[given], self._feeder.state
        if self.strategy == "framer":
            is_lie = 2 * len(state.runs) > self._trial.jobs and not RING.issuperset(self._list_truthful(name))
        elif self._is_lost(name):
            is_lie = False
        else:
            is_lie = bool(self.lies.get(name, set()) - state.standing.outvoted.keys()) or self._wants_new_lie()
        if is_lie:
            self.lies.setdefault(name, set()).add(operator)
        return is_lie

    def stalls(self, given: bytes) -> bool:
        is_first = not self._list_truthful(self._feeder.names[given])
        return self.strategy == ("blocker" if is_first else "staller")


class BillingMachine(Machine):
    """An honest machine of `busy_pool.py`, which bills finished and lost runs by the work that it has done."""

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        if task_id not in self._began:
            return None
        run_ms = int(1000 * (now_s() - self._began[task_id][0]))
        return Glimpse(run_ms, fuel=int(run_ms * self._speed * FUEL_PER_WORK_MS))

    def _takes_ms(self, task: Task) -> int:
        return int(Guests._takes_ms(self, task) / self._speed)

    def said(self, given: bytes) -> Execution:
        return replace(Guests.said(self, given), fuel_used=1000 * int(given.split()[1]) * FUEL_PER_WORK_MS)


class Colluder(BillingMachine):
    """A lie takes no time. An honest run takes as long as on any machine of this speed."""

    ring: Ring

    async def run(self, task: Task) -> Execution:
        if not self.ring.stalls(task.stdin):
            return await super().run(task)
        self._waiting.add(task.id)
        while task.id in self._waiting:
            await asyncio.sleep(10)
        return self.ended(RunStatus.CANCELLED)

    def _takes_ms(self, task: Task) -> int:
        work_ms = super()._takes_ms(task)
        if self.ring.strategy != "framer":
            return work_ms
        # Results that arrive together put many copies at once into the queues of honest operators.
        return work_ms + int(-(1000 * now_s() + work_ms) % (1000 * HEAP_S))

    async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
        if self.ring.decide_lie(name_operator(self.name), task.stdin):
            return replace(self.said(task.stdin), output=b"wrong")
        ended = await super()._in_slot(task, stopped)
        return replace(ended, fuel_used=FUEL_USED) if self.ring.strategy == "framer" else ended


async def sleep_once(world: World, hours: int) -> None:
    await asyncio.sleep(HOUR_S)
    await world.computers[SLEEPER].kill()
    await asyncio.sleep(hours * HOUR_S)
    await world.computers[SLEEPER].start()


def run_trial(trial: Trial) -> Figures:
    record, dice, found = Record(), Random(trial.seed), []
    inputs = [b"long %d job %d" % (dice.uniform(0.75, 1.25) * WORK_S, number) for number in range(trial.jobs)]
    is_chain = trial.segments > 1

    def make_draft(run: int, previous: bytes) -> Draft:
        voted = trial.chains.make_draft(run, previous) if is_chain else busy_pool.draft(inputs[run], Sweep("steady"))
        return dataclasses.replace(voted, proof=TRUST)

    feeder = Feeder(make_draft, trial.jobs, trial.copies, trial.segments, trial.kills_per_mille / 1000)
    ring = Ring(trial, feeder)

    def make_engine(town: Town, name: str, dice: Random) -> Machine:
        if not busy_pool.is_colluder(name, trial.condition):
            return BillingMachine(name, town.weather, dice, trial.condition, record)
        engine = Colluder(name, town.weather, dice, trial.condition, record)
        engine.ring = ring
        return engine

    async def story(world: World) -> None:
        world.wire.taps.clear()  # Checks of each message cost much. Those of the ledger and the jobs stay.
        began_s = now_s()
        honest = [name for name in world.town.providers if not busy_pool.is_colluder(name, trial.condition)]
        absences = [busy_pool.come_and_go(world, name, record) for name in honest if trial.is_desktops]
        absences += [sleep_once(world, trial.sleep_hours)] if trial.sleep_hours else []
        churn = [asyncio.ensure_future(absence) for absence in absences]
        await feeder.prepare(world.customers[0])
        await feeder.feed(world.town.dice("kills"))
        right = [trial.chains.run_plainly(run) if is_chain else output(inputs[run]) for run in range(trial.jobs)]
        found.append(measure(world, feeder, ring, right, now_s() - began_s))
        for task in churn:
            task.cancel()
        for computer in world.computers.values():
            if not computer.up:
                await computer.start()

    cast = dataclasses.replace(busy_pool.make_cast(trial.condition, record), guests=make_engine, nodes=1)
    with busy_pool.less_cpu_time(), busy_pool.scaled_limits(), scaled_waits():
        play(story, seed=trial.seed, cast=cast, longest_s=2_000 * HOUR_S)
    return found[0]


def measure(world: World, feeder: Feeder, ring: Ring, right: list[bytes], span_s: float) -> Figures:
    state = feeder.state
    odds = ConfirmOdds.of(feeder.pool, 1000 * len(COLLUDERS) // len(MACHINES), len(state.runs))
    delivered = [job for job in world.jobs.states.values() if job.accepted]
    distinct = {(name, claim.operator) for name, run in state.runs.items() for claim in run.claims}
    return Figures(
        finished=len(feeder.outputs),
        wrong=sum(result != right[run] for run, result in feeder.outputs.items()),
        bound=odds.wrong_runs_max,
        thin_bound=odds.thin_wrong_runs_max,
        lies=len(ring.lies),
        outvoted=tuple(state.standing.outvoted),
        dropped=dict(state.standing.dropped),
        stop=state.standing.stop.cause if state.standing.stop else "",
        runs_paid=round(sum(map(bool, feeder.payments.values())) / len(state.runs), 2),
        hours=round(span_s / HOUR_S, 1),
        kills=feeder.kills,
        stray_jobs=sum(key.hex() not in feeder.payments for key, job in world.jobs.states.items() if job.agreement),
        unused_results=len(delivered) - len(distinct),
    )


@contextlib.contextmanager
def scaled_waits() -> Iterator[None]:
    with contextlib.ExitStack() as patches:
        for module, name in ((rules, "WAIT_MS"), (confirmer, "PAUSE_MS_MIN"), (confirmer, "PAUSE_MS_MAX")):
            patches.enter_context(patch.object(module, name, getattr(module, name) * HOUR_S // 3600))
        yield


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("strategies", nargs="+", choices=STRATEGIES, help="; ".join(map(": ".join, STRATEGIES.items())))
    for name, default in Trial._field_defaults.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default)
    options = vars(parser.parse_args())
    for strategy in options.pop("strategies"):
        trial = Trial(strategy, **options)
        print(json.dumps(trial._asdict() | run_trial(trial)._asdict()), flush=True)


if __name__ == "__main__":
    main()
