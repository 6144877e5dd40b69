"""The node's check on the twelve machines of `busy_pool.py`, in its scale of time, against three colluders.

    python -m tests.world.check.checked_pool none once --is-desktops 1 --seeds 5
    python -m tests.world.check.checked_pool none --is-batch 0 --jobs 10 --is-vote 1

The colluders run the production provider, claim 64 slots at top speed, and never go away. They know the rules, and read
the state of the requester's jobs, which is more than real ones could. A lie takes them no time.
"""

from __future__ import annotations

import argparse
import asyncio
import dataclasses
import json
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from msgspec.structs import replace
from tests.world.market import busy_pool
from tests.world.market.batches import feed_batch
from tests.world.market.busy_pool import COLLUDERS, HOUR_S, MACHINES, WORK_S, Machine, Record, Sweep, now_s
from tests.world.simulation.guests import Guests, output
from tests.world.simulation.town import Town
from tests.world.simulation.world import World, play

from quorate.cohort.check_evidence import list_operators
from quorate.execute.engine import Execution, Task
from quorate.jobs.requester.check_state import read_check
from quorate.jobs.requester.state import JobState
from quorate.model.claim import Commit
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.node import node
from quorate.verify.check.odds import compute_odds

STRATEGIES = {
    "none": "nobody colludes",
    "always": "they lie whenever they lead",
    "late": "as `always`, in the last third of the jobs",
    "once": "they tell one lie at a time",
    "burst": "they hold back the jobs that they lead in the first two hours, and then lie in all of them at once",
    "stall": "they accept every job, and never start it",
    "frame": "they lead honestly, and contradict every honest lead with one wrong result",
    "overbill": "they give the right result, but bill the whole fuel limit",
    "night": "they lie only while four honest operators sleep; in a steady pool, six sleep for a night",
    "retract": "as `always`, but after a bad draw the lead signs a second commitment, to get its claim struck out",
    "hold": "they never start every second job, and seem busy because they run the others",
}
RING = frozenset(f"operator-{int(name[1:])}" for name in COLLUDERS)
BURST_S, NIGHT_S = 2 * HOUR_S, 12 * HOUR_S
BEAT_MS = 1_900
"""Waiting costs most of the processor time. A member that is silent for two seconds would be sent its job again."""


class Trial(NamedTuple):
    """The `jobs` are one batch, or else each follows the result of the one before. With `is_vote`, they are plain
    votes of three in four. The first `operators` of the machines take part."""

    strategy: str = "none"
    jobs: int = 60
    seed: int = 1
    is_desktops: bool = False
    is_batch: bool = True
    is_vote: bool = False
    operators: int = len(MACHINES)

    @property
    def condition(self) -> str:
        return "steady" if self.strategy == "none" else "colluders"


class Figures(NamedTuple):
    """`bound` is the printed mean of wrong results. `lies` counts jobs with a false claim, and `paid_lies` the false
    claims that were paid although they were not accepted. `hours` is the time of the batch, or the mean of one job."""

    finished: int
    wrong: int
    bound: float
    lies: int
    paid_lies: int
    distrusted: list[str]
    runs_paid: float
    hours: float


class Ring:
    """Decides for all colluders. `lies` has the providers that have made a false claim, by agreement."""

    world: World

    def __init__(self, trial: Trial) -> None:
        self.trial = trial
        self.lies: dict[bytes, set[str]] = {}
        self.began_s = 0.0

    def find_state(self, agreement: bytes) -> JobState:
        return next(one for one in self.world.jobs.states.values() if one.agreement and one.agreement_id == agreement)

    def stalls(self, task: Task) -> bool:
        return self.trial.strategy == "stall" or (self.trial.strategy == "hold" and _read_number(task) % 2 == 1)

    def decide_lie(self, task: Task) -> bool:
        """An accomplice repeats a lie only while that can win, because it would otherwise be distrusted too."""
        check = read_check(self.find_state(task.id))
        if self.trial.strategy == "overbill":
            return True
        if check is None:
            return self._wants_new_lie(task)
        if self.trial.strategy == "frame":
            return check.lead not in RING
        return task.id in self.lies and check.lead in RING and bool(check.find_confirmers(RING))

    def _wants_new_lie(self, task: Task) -> bool:
        match self.trial.strategy:
            case "late":
                return 3 * _read_number(task) >= 2 * self.trial.jobs
            case "once":
                return all(self.find_state(agreement).ended_ms for agreement in self.lies)
            case "burst":
                return now_s() <= self.began_s + BURST_S + 1
            case "night":
                return sum(not self.world.computers[name].up for name in self.world.town.providers) >= 4
        return self.trial.strategy in ("always", "retract")

    async def retract(self, name: str, agreement: bytes) -> None:
        while not (state := self.find_state(agreement)).ended_ms and not (state.check and state.check.drawn):
            await asyncio.sleep(1)
        computer, check = self.world.computers[name], read_check(state)
        if check and state.check.lead == computer.node_id and not check.find_confirmers(RING):
            first = next(slot.commit for slot in state.current.slots if slot.member == computer.node_id)
            second = replace(decode(first.body, Commit), commit=bytes(32))
            computer.role.node.put(lambda turn: turn.send(state.terms.node, second, after_save=False))


def _read_number(task: Task) -> int:
    return int(task.stdin.split()[-1])


class Colluder(Machine):
    ring: Ring

    def _takes_ms(self, task: Task) -> int:
        return int(Guests._takes_ms(self, task) / self._speed)

    def said(self, given: bytes) -> Execution:
        return Guests.said(self, given)

    async def run(self, task: Task) -> Execution:
        if not self.ring.stalls(task):
            return await super().run(task)
        self._waiting.add(task.id)
        while task.id in self._waiting:
            await asyncio.sleep(10)
        return self.ended(RunStatus.CANCELLED)

    async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
        ring, strategy = self.ring, self.ring.trial.strategy
        if strategy == "burst":
            await asyncio.sleep(ring.began_s + BURST_S - now_s())
        if not ring.decide_lie(task):
            return await super()._in_slot(task, stopped)
        ring.lies.setdefault(task.id, set()).add(self.name)
        if strategy == "overbill":
            return replace(await super()._in_slot(task, stopped), fuel_used=task.limits.fuel)
        if strategy == "retract":
            self._outside_work.append(asyncio.ensure_future(ring.retract(self.name, task.id)))
        return replace(self.said(task.stdin), output=b"wrong")


async def sleep_for_a_night(world: World, name: str) -> None:
    await asyncio.sleep(1)  # any later, and all leads of a small batch would have begun
    await world.computers[name].kill()
    await asyncio.sleep(NIGHT_S)
    await world.computers[name].start()


def run_trial(trial: Trial) -> Figures:
    record, dice, ring, found = Record(), Random(trial.seed), Ring(trial), []
    inputs = [b"long %d job %d" % (dice.uniform(0.75, 1.25) * WORK_S, number) for number in range(trial.jobs)]

    def make_engine(town: Town, name: str, dice: Random) -> Machine:
        kind = Colluder if busy_pool.is_colluder(name, trial.condition) else Machine
        engine = kind(name, town.weather, dice, trial.condition, record)
        engine.ring = ring
        return engine

    async def story(world: World) -> None:
        world.wire.taps.clear()  # Checks of each message cost much. Those of the ledger and the jobs stay.
        client, ring.world, ring.began_s = world.customers[0], world, now_s()
        honest = [name for name in world.town.providers if not busy_pool.is_colluder(name, trial.condition)]
        absences = [busy_pool.come_and_go(world, name, record) for name in honest if trial.is_desktops]
        if trial.strategy == "night" and not trial.is_desktops:
            absences = [sleep_for_a_night(world, name) for name in honest[:6]]
        churn = [asyncio.ensure_future(absence) for absence in absences]
        drafts = [busy_pool.draft(given, Sweep(trial.condition, is_check=not trial.is_vote)) for given in inputs]
        quote = await client.quote(drafts[0])
        outputs = {}
        for first in range(1 if trial.is_batch else trial.jobs):
            batch = await feed_batch(client, drafts if trial.is_batch else drafts[first : first + 1], quote)
            outputs |= {inputs[first + place]: result for place, result in batch.outputs.items()}
        found.append(measure(ring, outputs))
        for task in churn:
            task.cancel()
        for computer in world.computers.values():
            if not computer.up:
                await computer.start()

    cast = busy_pool.make_cast(trial.condition, record)
    cast = dataclasses.replace(cast, guests=make_engine, nodes=1, providers=trial.operators)
    rarer_beats = patch.multiple(node, HEARTBEAT_MS=BEAT_MS, PEER_POLL_MS=BEAT_MS)
    with busy_pool.less_cpu_time(), busy_pool.scaled_limits(), rarer_beats:
        play(story, seed=trial.seed, cast=cast, longest_s=2_000 * HOUR_S)
    return found[0]


def measure(ring: Ring, outputs: dict[bytes, bytes]) -> Figures:
    world, trial = ring.world, ring.trial
    states = [state for state in world.jobs.states.values() if state.settled]
    paid = {one.agreement_id: {pay.account for pay in one.settled.payments if pay.reason == "price"} for one in states}
    checks = [state for state in states if state.check]
    weights = {tuple(entry.weight for entry in list_operators(state.roster)) for state in checks}
    paid_lies = 0
    for state in checks:
        liars = {world.computers[name].node_id for name in ring.lies.get(state.agreement_id, ())}
        paid_lies += len(liars & paid[state.agreement_id] - {*(state.current.tally.agreed if state.accepted else ())})
    span_ms = max(state.ended_ms for state in states) - min(state.submitted_ms for state in states)
    each_ms = sum(state.ended_ms - state.submitted_ms for state in states) / len(outputs)
    return Figures(
        finished=len(outputs),
        wrong=sum(result != output(given) for given, result in outputs.items()),
        bound=round(max((compute_odds(one, len(RING)).mean for one in weights), default=0), 3),
        lies=len(ring.lies),
        paid_lies=paid_lies,
        distrusted=sorted({operator for state in checks for operator in state.check.distrusted}),
        runs_paid=round(sum(map(len, paid.values())) / len(outputs), 2),
        hours=round((span_ms if trial.is_batch else each_ms) / 1000 / HOUR_S, 2),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("strategies", nargs="+", choices=STRATEGIES, help="; ".join(map(": ".join, STRATEGIES.items())))
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run, beginning with --seed")
    for name, default in Trial._field_defaults.items():
        if name != "strategy":
            parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default)
    options = vars(parser.parse_args())
    strategies, first, count = (options.pop(name) for name in ("strategies", "seed", "seeds"))
    for strategy in strategies:
        for seed in range(first, first + count):
            print(strategy, seed, json.dumps(run_trial(Trial(strategy, seed=seed, **options))._asdict()), flush=True)


if __name__ == "__main__":
    main()
