"""A sweep of hour-long jobs on a busy pool of twelve operators, with the production nodes on virtual time.

    python -m tests.world.market.busy_pool colluders steady --jobs 60 --seed 2

One virtual second stands for one minute, and all figures are in that scale. The jobs and their transfer timeouts are
scaled, and so are the limits in `scaled_limits`, which matter by their length beside a job. The timeouts for peers are
not: a member may be silent for five "minutes", and has ten to reveal its vote.
"""

from __future__ import annotations

import argparse
import asyncio
import math
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cache
from random import Random
from statistics import median
from typing import Any, ClassVar, NamedTuple
from unittest.mock import patch

from blake3 import blake3
from msgspec.structs import replace
from tests.world.market.batches import feed_batch
from tests.world.simulation import randomness, town
from tests.world.simulation.guests import PROGRAM, Guests, output
from tests.world.simulation.town import Cast
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits
from quorate.crypto.wrapping import WRAP_OVERHEAD, SealKey
from quorate.execute.engine import Execution, Task
from quorate.jobs.member import lease
from quorate.jobs.requester import absences, check_pace, checks, rounds, timeouts
from quorate.jobs.requester.state import JobState
from quorate.market import matching
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model.demands import Timeouts
from quorate.model.offer import Offer
from quorate.node import node as node_module
from quorate.node.roles.provider import job_heartbeats, runs
from quorate.node.roles.requester.buying import market_state
from quorate.privacy.tiers import sealed

HOUR_S = 60
MACHINES = [
    (4, 2.0),
    (6, 1.5),
    (3, 2.5),
    (2, 1.0),
    (8, 3.0),
    (2, 2.0),
    (4, 1.0),
    (8, 1.5),
    (3, 1.5),
    (6, 2.5),
    (5, 3.0),
    (5, 2.0),
]
"""Slots and speed of each operator's machine: 56 slots."""
WORK_S = 2 * HOUR_S
"""A job of the sweep takes this long at speed 1, give or take a quarter: an hour on the middle machine."""
SHORT_S, SHORT_JOBS = 2, 8
LIE_SHARE = 0.2
COLLUDERS = ("p00", "p01", "p02")
# In hours, from parameters.xml of the BOINC simulator ComBoS (github.com/arcos-combos/combos). For SETI@home, see
# Javadi, Kondo, Vincent and Anderson, IEEE TPDS 22(11), 2011.
UP_SHAPE, UP_SCALE, DOWN_MU, DOWN_SIGMA = 0.393, 2.964, -0.586, 2.844
DOWN_HOURS_MAX = 48

CONDITIONS = {
    "steady": "all machines stay up",
    "desktops": "all machines go away without a word, and return",
    "liar": "one provider returns a wrong result in a fifth of its runs",
    "colluders": "three providers offer 64 slots at top speed, and return one wrong result at once",
    "colluders+desktops": "those three stay up, and all others go away and return",
}


class Sweep(NamedTuple):
    """One requester submits `jobs` sealed jobs, at once or as a batch. `transfer_minutes` sets their timeout.
    They are plain votes unless `is_check`."""

    condition: str
    jobs: int = 200
    seed: int = 1
    replicas: int = 4
    threshold: int = 3
    transfer_minutes: int = 0
    is_batch: bool = False
    is_check: bool = False


class Figures(NamedTuple):
    """`ideal_hours` counts only the runs that must agree. `short_minutes` is the median of `short_waits`, the
    times until another user's results. `quoted_odds` are those of a wrong result that the quote gives for one draw, if
    three operators collude. Of all `rounds`, `lost_rounds` had enough colluders among the members drawn first."""

    finished: int
    wrong: int
    failures: dict[str, int]
    hours: float
    ideal_hours: float
    busy_share: float
    runs_paid: float
    short_minutes: float
    draws: int = 0
    quoted_odds: float = 0
    short_waits: tuple[float, ...] = ()
    rounds: int = 0
    lost_rounds: int = 0


@dataclass
class Record:
    """What the machines did. A run is its provider, its agreement, its start and its end."""

    runs: list[tuple[str, bytes, float, float]] = field(default_factory=list)
    away: list[tuple[str, float, float]] = field(default_factory=list)


def chance_of_at_least(wrong: int, draws: int, odds: float) -> float:
    return sum(
        math.comb(draws, count) * odds**count * (1 - odds) ** (draws - count) for count in range(wrong, draws + 1)
    )


def now_s() -> float:
    return asyncio.get_running_loop().time()


def machine(name: str, condition: str) -> tuple[int, float]:
    return (64, 3.0) if is_colluder(name, condition) else MACHINES[int(name[1:])]


def is_colluder(name: str, condition: str) -> bool:
    return "colluders" in condition and name in COLLUDERS


class Machine(Guests):
    def __init__(self, name: str, weather: Any, dice: Random, condition: str, record: Record) -> None:
        super().__init__(name, weather, dice)
        slots, self._speed = machine(name, condition)
        self._slots = asyncio.Semaphore(slots)
        self._condition, self._record = condition, record

    def _takes_ms(self, task: Task) -> int:
        return 200 if is_colluder(self.name, self._condition) else int(super()._takes_ms(task) / self._speed)

    async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
        began_s = now_s()
        try:
            return await super()._in_slot(task, stopped)
        finally:
            self._record.runs.append((self.name, task.id, began_s, now_s()))

    def said(self, given: bytes) -> Execution:
        lies = self._condition == "liar" and self.name == "p00" and self._dice.random() < LIE_SHARE
        honest = super().said(given)
        return replace(honest, output=b"wrong") if lies or is_colluder(self.name, self._condition) else honest


def draft(given: bytes, sweep: Sweep, hours: int = 4) -> Draft:
    """Return a sealed job that may run for so many hours."""
    job = Job.builder().wasm(PROGRAM).private_input(given).with_ownership_proof().budget(10**8)
    job = job.limits(ResourceLimits(fuel=10**12, run_ms=hours * HOUR_S * 1000))
    if sweep.is_check:
        job = job.proof("confirm")
    else:
        job = job.proof("quorum", threshold=sweep.threshold).replication(sweep.replicas)
    if sweep.transfer_minutes:
        return job.timeouts(transfer_ms=sweep.transfer_minutes * 1000).build()
    usual = job.build()  # the product's own defaults, which are scaled below
    transfer_ms = usual.without_slot_wait().timeouts.transfer_ms
    wait_ms = usual.timeouts.until_start_ms - transfer_ms
    return job.timeouts(transfer_ms=transfer_ms * HOUR_S // 3600, wait_ms=wait_ms * HOUR_S // 3600).build()


async def come_and_go(world: World, name: str, record: Record) -> None:
    dice, computer = world.town.dice(f"desktop {name}"), world.computers[name]
    while True:
        await asyncio.sleep(1 + HOUR_S * dice.weibullvariate(UP_SCALE, UP_SHAPE))
        away_s = 1 + HOUR_S * min(DOWN_HOURS_MAX, dice.lognormvariate(DOWN_MU, DOWN_SIGMA))
        record.away.append((name, now_s(), now_s() + away_s))
        await computer.kill()
        await asyncio.sleep(away_s)
        await computer.start()


async def submit_short_jobs(world: World, sweep: Sweep) -> list[str]:
    jobs = []
    for number in range(SHORT_JOBS):
        await asyncio.sleep(HOUR_S / 2)
        jobs += await world.customers[1].submit_many([draft(b"long %d short %d" % (SHORT_S, number), sweep)])
    return jobs


async def submit_at_once(client: Any, drafts: list[Draft]) -> dict[str, int]:
    return {job: place for place, job in enumerate(await client.submit_many(drafts))}


async def submit_as_batch(client: Any, drafts: list[Draft], quote: Any) -> dict[str, int]:
    return (await feed_batch(client, drafts, quote)).places


def run_sweep(sweep: Sweep) -> Figures:
    record, dice, found = Record(), Random(sweep.seed), []
    inputs = [b"long %d job %d" % (dice.uniform(0.75, 1.25) * WORK_S, number) for number in range(sweep.jobs)]

    async def story(world: World) -> None:
        world.wire.taps.clear()  # Checks of each message cost much. Those of the ledger and the jobs stay.
        client, began_s = world.customers[0], now_s()
        honest = [name for name in world.town.providers if not is_colluder(name, sweep.condition)]
        desktops = honest if "desktops" in sweep.condition else []
        churn = [asyncio.ensure_future(come_and_go(world, name, record)) for name in desktops]
        drafts = [draft(given, sweep) for given in inputs]
        quote = await client.quote(drafts[0], 1000 * len(COLLUDERS) // len(MACHINES))
        sending = submit_as_batch(client, drafts, quote) if sweep.is_batch else submit_at_once(client, drafts)
        places, short = await asyncio.gather(sending, submit_short_jobs(world, sweep))
        long = list(places)
        while not all(state.ended_ms for state in states_of(world, [*long, *short])):
            await asyncio.sleep(1)
        for task in churn:
            task.cancel()
        for computer in world.computers.values():
            if not computer.up:
                await computer.start()
        await client.wait_all(long)
        wrong = 0
        for job, state in zip(long, states_of(world, long), strict=True):
            if state.accepted:
                wrong += (await client.wait(job)).decrypt() != output(inputs[places[job]])
        pool = Pool(sweep.condition, honest, record, began_s)
        work_s = sweep.threshold * sum(int(given.split()[1]) for given in inputs)
        figures = measure(pool, states_of(world, long), states_of(world, short), work_s, wrong)
        colluders = {world.computers[name].node_id for name in world.town.providers if name not in honest}
        drawn = [one.slots[: one.drawn] for state in states_of(world, long) for one in state.rounds]
        lost = sum(sum(slot.member in colluders for slot in slots) >= sweep.threshold for slots in drawn)
        figures = figures._replace(rounds=len(drawn), lost_rounds=lost)
        found.append(figures._replace(draws=len(long), quoted_odds=quote.risk.worst_wrong_ppb / 10**9))

    with less_cpu_time(), scaled_limits():
        play(story, seed=sweep.seed, cast=make_cast(sweep.condition, record), longest_s=400 * HOUR_S)
    return found[0]


def make_cast(condition: str, record: Record) -> Cast:
    def offer_of(number: int, offer: Offer) -> Offer:
        slots, speed = machine(f"p{number:02}", condition)
        return replace(offer, slots=slots, fuel_per_s=int(speed * 10**9))

    return Cast(
        providers=len(MACHINES),
        nodes=2,
        offers=offer_of,
        suspects=tuple(f"p{number:02}" for number in range(len(MACHINES))),  # wrong results are counted, not forbidden
        guests=lambda built, name, dice: Machine(name, built.weather, dice, condition, record),
    )


def states_of(world: World, jobs: list[str]) -> list[JobState]:
    return [world.jobs.states[bytes.fromhex(job)] for job in jobs]


class Pool(NamedTuple):
    """The honest machines of a sweep that began at `began_s`."""

    condition: str
    names: list[str]
    record: Record
    began_s: float

    def up_s(self, name: str, span_s: float) -> float:
        gaps = (min(end, self.began_s + span_s) - begin for who, begin, end in self.record.away if who == name)
        return span_s - sum(gap for gap in gaps if gap > 0)

    def capacity_s(self, span_s: float) -> float:
        """Return how much work at speed 1 all slots could do in this time."""
        return sum(math.prod(machine(name, self.condition)) * self.up_s(name, span_s) for name in self.names)


def measure(pool: Pool, long: list[JobState], short: list[JobState], work_s: int, wrong: int) -> Figures:
    finished = sum(bool(state.accepted) for state in long)
    span_s = (max(state.ended_ms for state in long) - min(state.submitted_ms for state in long)) / 1000
    ideal_s = next(second for second in range(1, 10**5) if pool.capacity_s(second) >= work_s)
    agreements = {state.agreement_id for state in long if state.agreement}
    busy_s = sum(end - begin for name, key, begin, end in pool.record.runs if name in pool.names and key in agreements)
    slots_s = sum(machine(name, pool.condition)[0] * pool.up_s(name, span_s) for name in pool.names)
    paid = sum(pay.reason == "price" for state in long if state.settled for pay in state.settled.payments)
    waits = [(state.ended_ms - state.submitted_ms) / 1000 for state in short if state.accepted]
    return Figures(
        finished=finished,
        wrong=wrong,
        failures=dict(Counter(state.fault[0] for state in long if not state.accepted)),
        hours=round(span_s / HOUR_S, 1),
        ideal_hours=round(ideal_s / HOUR_S, 1),
        busy_share=round(busy_s / slots_s, 2),
        runs_paid=round(paid / max(1, finished), 2),
        short_minutes=round(median(waits)) if waits else math.nan,
        short_waits=tuple(round(wait, 1) for wait in waits),
    )


class PretendedWraps:
    """Stands in for the world's ML-KEM in Python. It hides nothing, but opens only for the same key and purpose."""

    def __init__(self, dice: Random) -> None:
        pass

    def encrypt(self, secret: bytes, public: bytes, info: bytes) -> bytes:
        return blake3(public[-32:] + info).digest(WRAP_OVERHEAD) + secret

    def decrypt(self, wrapped: bytes, private: Any, info: bytes) -> bytes:
        if wrapped[:WRAP_OVERHEAD] != self.encrypt(b"", self.publics[id(private)], info):
            raise ValueError
        return wrapped[WRAP_OVERHEAD:]

    publics: ClassVar[dict[int, bytes]] = {}


@contextmanager
def scaled_limits() -> Iterator[None]:
    limits = (
        (absences, "QUICK_START_MS"),
        (absences, "TRANSFER_MS"),
        (lease, "QUICK_START_MS"),
        (timeouts, "TRANSFER_MS"),
        (check_pace, "TRANSFER_MS"),
        (check_pace, "LATE_MS_MIN"),
        (lease, "REPORT_AFTER_MS"),
        (matching, "SLEEP_MS_MAX"),
        (matching, "TERM_MARGIN_MS"),
    )

    def waits_for_sleepers(signed: Timeouts) -> bool:
        return signed.until_start_ms >= SLOT_WAIT_MS * HOUR_S // 3600

    with ExitStack() as patches:
        for module in (matching, timeouts):
            patches.enter_context(patch.object(module, "waits_for_sleepers", waits_for_sleepers))
        for module, name in limits:
            patches.enter_context(patch.object(module, name, getattr(module, name) * HOUR_S // 3600))
        yield


@contextmanager
def less_cpu_time() -> Iterator[None]:
    """No message is lost here, so rarer repetitions change little but the cost of the simulation."""
    make_key = SealKey.__init__

    def make_known_key(key: SealKey, seed: bytes) -> None:
        make_key(key, seed)
        PretendedWraps.publics[id(key._private)] = key.public

    changes = (
        (SealKey, "__init__", make_known_key),
        (town, "_seal_key", cache(town._seal_key.__wrapped__)),  # other tests have made keys that are not known here
        (randomness, "SeededSuite", PretendedWraps),
        (sealed, "verify_ownership", cache(sealed.verify_ownership)),  # all parties check the same bytes
        (sealed, "check_input", cache(sealed.check_input)),
        (runs, "QUEUED_LOOK_S", 1),
        (rounds, "SKIPPED_RESENDS", 59),
        (checks, "SKIPPED_RESENDS", 23),
        (checks, "PROBE_MS", 5_000),
        (job_heartbeats, "MUTE_AFTER_MS", 0),
        (job_heartbeats, "MUTE_BEATS", 20),
        (node_module, "PEER_POLL_MS", 1_000),
        (market_state, "ASK_EVERY_MS", 5_000),
    )
    with ExitStack() as patches:
        for change in changes:
            patches.enter_context(patch.object(*change))
        yield


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("conditions", nargs="+", choices=CONDITIONS)
    for name, default in Sweep._field_defaults.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default)
    options = vars(parser.parse_args())
    for condition in options.pop("conditions"):
        print(condition, run_sweep(Sweep(condition, **options)), flush=True)


if __name__ == "__main__":
    main()
