"""A tournament of strategies on production nodes: who earns the most, and who gets work done for the least.

Every job is the same work, and all providers but the overchargers ask the default prices. A provider's *earnings* are
the change of its balance and stake on the ledger. Its *profit* is that minus the cost of the fuel that it really used,
at half of the median price of fuel. Idling and bandwidth cost it nothing, which favours the cheats.

The engine is pretended. It bills a crash as the protocol says that the real one must, and estimates the fuel of an
unfinished run exactly. So the tournament shows what follows from these two, and does not test them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from math import sqrt
from random import Random
from statistics import mean, stdev
from unittest.mock import patch

from msgspec.structs import replace
from tests.world.attacks import liars
from tests.world.simulation.crowd import play_crowd
from tests.world.simulation.earlier_release import earlier_release
from tests.world.simulation.guests import PROGRAM, Guests, output
from tests.world.simulation.town import Town
from tests.world.simulation.world import CLOCKS_MS, Story, World

from quorate import Job, ResourceLimits
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import CONFIRM, QUORUM, TRUST
from quorate.errors import JobError
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.home.config import BASE_MICRO, MEGA_FUEL_MICRO
from quorate.market.pricing import MEGA_FUEL, times
from quorate.model.claim import FUEL_PER_CPU_MS, Delivery
from quorate.model.demands import Proof
from quorate.model.effects import Send
from quorate.model.network import Genesis
from quorate.model.offer import Offer, prices_of
from quorate.model.protocols import NEWEST, RULES
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB
from quorate.node.deployment.new_network import STAKE_MICRO
from quorate.node.loop.loop_turn import Turn

HONEST = "honest"
TWICE = "asks twice the median"
NINE_TIMES = "asks nine times the median"
IDLER = "idles and reports a timeout"
LIAR = "lies on one job in ten"
FLOODER = "floods the ledger"
STRATEGIES = (TWICE, NINE_TIMES, IDLER, LIAR, FLOODER)
COLLUDER = "shares a lie on one job in ten"
DOUBLER = "bills twice its fuel"
PADDER = "bills the whole fuel limit"
FAKER = "reports a crash without a run"
CHECK_STRATEGIES = (IDLER, FAKER, LIAR, COLLUDER, DOUBLER, PADDER, TWICE)
TIME_PADDER = "bills the whole time limit"
TIME_CUTTER = "bills no processor time"
TIME_STRATEGIES = (TIME_PADDER, TIME_CUTTER)
"""These are played in jobs that are paid by processor time, which is not voted on."""
PRICE_FACTORS = {TWICE: 2, NINE_TIMES: 9}
CRASHER = "crashes at the end"
CANCELLER = "cancels just before the end"
REQUESTERS = (HONEST, CRASHER, CANCELLER)
TURNS = (HONEST,) * 4 + (CRASHER,) + (HONEST,) * 5 + (CANCELLER,)
"""Whose job comes next. With ten turns, a liar that runs every job would always lie to the same requester."""

PRICES = prices_of(base=BASE_MICRO, mega_fuel=MEGA_FUEL_MICRO, attempt=20)
COST_PER_MEGA_FUEL_MICRO = MEGA_FUEL_MICRO // 2
REPUTATION_GATE = 200
WORK_MS = 3_400
"""The fuel of this time is just below a power of two, so a finished job is billed for what it has used."""
CANCEL_AFTER_S = 3.4
"""A run begins a few hundredths of a second after the submission, so this is just before its end."""
FUEL_LIMIT = 1 << 38
RUN_LIMIT_MS = 16_000
"""A job uses a sixteenth of its fuel, and about a fifth of its time."""
LARGE_EVERY = 21
LARGE_BYTES = 300 * KIB
"""A result of this size reaches the ledger in parts."""
SMALL_BYTES = KIB
STUDENT_T = 5.9
"""Chance exceeds so many standard errors once in 1,000 times, if the spread is estimated from six operators."""


class Flooder(liars.Hasty, liars.Hoarder):
    """Forces every round and withholds its delivery, so that the ledger carries the result if no other member does."""

    def _send(self, key: bytes, effect: Send, turn: Turn) -> None:
        if not isinstance(effect.value, Delivery):
            super()._send(key, effect, turn)


KINDS = dict.fromkeys(STRATEGIES + CHECK_STRATEGIES + TIME_STRATEGIES, liars.Liar) | {FLOODER: Flooder}


@dataclass
class Work:
    """The fuel that guests have really used: that of each provider, and that of all members of each job.

    If the work `is_timed`, it is billed by processor time.
    """

    is_timed: bool = False
    by_provider: Counter[str] = field(default_factory=Counter)
    by_job: Counter[int] = field(default_factory=Counter)


class WorkingGuests(Guests):
    """An engine whose runs take `WORK_MS`, and are recorded in `work`. It cheats if that is its strategy."""

    def __init__(self, town: Town, name: str, dice: Random, work: Work) -> None:
        super().__init__(name, town.weather, dice)
        self._strategy = town.ways.get(name, HONEST)
        self._bills_crashes_by_use = RULES[town.cast.protocol].bills_crashes_by_use
        self._work = work
        self._runs = 0

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        if task_id not in self._began:
            return None
        run_ms = self._measure_run_ms(task_id)
        is_idle = self._strategy == IDLER
        return Glimpse(run_ms, fuel=FUEL_LIMIT if is_idle else run_ms * FUEL_PER_CPU_MS)

    def _measure_run_ms(self, task_id: bytes) -> int:
        return round(1000 * (asyncio.get_running_loop().time() - self._began[task_id][0]))

    def _takes_ms(self, task: Task) -> int:
        return task.limits.run_ms + 1 if self._strategy == IDLER else WORK_MS

    async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
        self._runs += 1
        number, strategy = _read_number(task.stdin), self._strategy
        is_lie = (strategy == LIAR and self._runs % 10 == 0) or (strategy == COLLUDER and number % 10 == 0)
        ended = await super()._in_slot(task, stopped)
        if strategy == IDLER:
            return ended
        fuel = self._measure_run_ms(task.id) * FUEL_PER_CPU_MS
        if strategy == FAKER:
            return replace(self.ended(RunStatus.UNREACHABLE), fuel_used=fuel)
        if is_lie:  # It waits as long as the work would take, and claims the same fuel.
            return replace(ended, output=b"wrong" if strategy == COLLUDER else self.name.encode(), fuel_used=fuel)
        self._work.by_provider[self.name] += fuel
        self._work.by_job[number] += fuel
        if ended.status == RunStatus.DIVISION_BY_ZERO and not self._bills_crashes_by_use:
            fuel = task.limits.fuel
        if self._work.is_timed:
            cpu_ms = {TIME_PADDER: RUN_LIMIT_MS, TIME_CUTTER: 0}.get(strategy, ended.cpu_ms)
            return replace(ended, counts_fuel=False, cpu_ms=cpu_ms, fuel_used=cpu_ms * FUEL_PER_CPU_MS)
        return replace(ended, fuel_used={DOUBLER: 2 * fuel, PADDER: task.limits.fuel}.get(strategy, fuel))


def _read_number(given: bytes) -> int:
    return int(given.split()[1])


@dataclass(frozen=True)
class Standings:
    """The outcome, in micro-credits. `earnings` and `profits` have an amount for each operator of each strategy.
    `unit_prices` has what each kind of requester paid for 10^6 of fuel that members really used for its jobs."""

    earnings: Mapping[str, list[int]]
    profits: Mapping[str, list[int]]
    unit_prices: Mapping[str, float]
    forced_jobs: int

    def compare_profit(self, strategy: str) -> float:
        """Return the mean profit of a strategy, divided by that of honesty."""
        return mean(self.profits[strategy]) / mean(self.profits[HONEST])

    def estimate_luck(self, strategy: str) -> float:
        """Return by how much the draws alone can raise `compare_profit` above 1.

        Scores carry early luck forward, so the places of one operator are not independent samples. The spread between
        the honest operators includes that.
        """
        honest = self.profits[HONEST]
        standard_error = stdev(honest) * sqrt(1 / len(honest) + 1 / len(self.profits[strategy]))
        return STUDENT_T * standard_error / mean(honest)


def play_sixteen(jobs: int, proof: Proof = QUORUM, *, seed: int = 1, protocol: int = NEWEST) -> Standings:
    """Play two operators of each strategy against six honest ones."""
    return _play_jobs(dict.fromkeys(STRATEGIES, 2), 16, jobs, proof, seed, protocol)


def play_four(strategy: str, jobs: int, *, seed: int = 1, protocol: int = NEWEST) -> Standings:
    """Play one operator against three honest ones. The vote takes all four, and leaves nobody for a jury."""
    return _play_jobs({strategy: 1}, 4, jobs, QUORUM, seed, protocol)


def play_checked(strategy: str, jobs: int, *, seed: int = 1, is_timed: bool = False) -> Standings:
    """Play three operators that share a strategy against nine honest ones, in jobs with the default check."""
    return _play_jobs({} if strategy == HONEST else {strategy: 3}, 12, jobs, CONFIRM, seed, NEWEST, is_timed)


def play_refuted_lie(*, seed: int = 1, protocol: int = NEWEST) -> tuple[int, int]:
    """Return what a sole member is paid for a lie, and what it loses when the requester disputes that result."""
    amounts: list[int] = []

    async def story(world: World) -> None:
        client = world.customers[0]
        for number in range(10):
            before = _read_wealth(world, "p00")
            draft = _build_draft(HONEST, number, TRUST, "operator-0")
            job = await world.submit(draft)
            await client.wait_settled(job)
        assert await world.result(job) != output(draft.input)
        paid = _read_wealth(world, "p00")
        await client.wait_settled(await client.dispute(job))
        amounts.extend((paid - before, paid - _read_wealth(world, "p00")))

    _play_world(story, {LIAR: 1}, 4, Work(), seed, protocol)
    return amounts[0], amounts[1]


def _play_jobs(
    members: Mapping[str, int],
    operators: int,
    jobs: int,
    proof: Proof,
    seed: int,
    protocol: int,
    is_timed: bool = False,
) -> Standings:
    work = Work(is_timed)
    before: dict[str, int] = {}
    # The jobs fill half of all slots.
    pause_s = proof.replicas * WORK_MS / 1000 / (2 * operators)

    async def story(world: World) -> None:
        before.update({name: _read_wealth(world, name) for name in (*world.town.providers, *world.town.customers)})
        async with asyncio.TaskGroup() as orders:
            for number in range(jobs):
                orders.create_task(_order_job(world, number, proof))
                await asyncio.sleep(pause_s)

    # The world checks at each block that the ledger makes and loses no money.
    world = _play_world(story, members, operators, work, seed, protocol)
    unit_prices = {}
    for requester, name in zip(REQUESTERS, world.town.customers, strict=True):
        fuel = sum(used for number, used in work.by_job.items() if TURNS[number % len(TURNS)] == requester)
        unit_prices[requester] = (before[name] - _read_wealth(world, name)) * MEGA_FUEL / max(1, fuel)
    forced_jobs = sum(settled.cause == "force" for settled in world.money.settlements.values())
    return Standings(*_count_gains(world, before, work), unit_prices, forced_jobs)


def _count_gains(
    world: World, before: Mapping[str, int], work: Work
) -> tuple[dict[str, list[int]], dict[str, list[int]]]:
    """Return the earnings and the profits of the operators of each strategy."""
    earnings: dict[str, list[int]] = {}
    profits: dict[str, list[int]] = {}
    for name in world.town.providers:
        strategy = world.town.ways.get(name, HONEST)
        earned = _read_wealth(world, name) - before[name]
        earnings.setdefault(strategy, []).append(earned)
        profits.setdefault(strategy, []).append(earned - work.by_provider[name] * COST_PER_MEGA_FUEL_MICRO // MEGA_FUEL)
    return earnings, profits


def _play_world(
    story: Story, members: Mapping[str, int], operators: int, work: Work, seed: int, protocol: int
) -> World:
    strategies = [strategy for strategy, count in members.items() for _ in range(count)]
    factors = {number: PRICE_FACTORS.get(strategy, 1) for number, strategy in enumerate(strategies)}

    def set_prices(number: int, offer: Offer) -> Offer:
        return replace(offer, prices=times(PRICES, factors.get(number, 1), 1))

    with patch.dict(liars.KINDS, KINDS), earlier_release() if protocol < NEWEST else nullcontext():
        return play_crowd(
            story,
            operators,
            seed=seed,
            protocol=protocol,
            nodes=len(REQUESTERS),
            members=members,
            offers=set_prices,
            genesis=_use_real_defaults,
            guests=lambda town, name, dice: WorkingGuests(town, name, dice, work),
            longest_s=100_000,
        )


def _use_real_defaults(genesis: Genesis) -> Genesis:
    """Return the genesis with the stakes and the minimum score of a new real network."""
    accounts = tuple(replace(one, stake_micro=STAKE_MICRO) if one.stake_micro else one for one in genesis.accounts)
    return replace(genesis, accounts=accounts, reputation_gate=REPUTATION_GATE)


async def _order_job(world: World, number: int, proof: Proof) -> None:
    requester = TURNS[number % len(TURNS)]
    place = REQUESTERS.index(requester)
    job = await world.submit(_build_draft(requester, number, proof), place)
    if requester == CANCELLER:
        await asyncio.sleep(CANCEL_AFTER_S)
        with contextlib.suppress(JobError):
            await world.customers[place].cancel(job)


def _build_draft(requester: str, number: int, proof: Proof, *operators: str) -> Draft:
    """Return a job whose result is as large as its limit allows."""
    size = LARGE_BYTES if number % LARGE_EVERY == LARGE_EVERY - 1 else SMALL_BYTES
    given = (b"crash %d" if requester == CRASHER else b"work %d") % number
    limits = ResourceLimits(fuel=FUEL_LIMIT, run_ms=RUN_LIMIT_MS, output_bytes=size)
    job = Job.builder().wasm(PROGRAM).public_input(given.ljust(size)).limits(limits).timeouts(**CLOCKS_MS).budget(10**9)
    if operators:
        job = job.operators(*operators)
    if proof.replicas == 1:
        return job.proof(proof.method).build()
    return job.proof(proof.method, threshold=proof.threshold).replication(proof.replicas).build()


def _read_wealth(world: World, name: str) -> int:
    account = world.money.state.accounts[world.town.identities[name].node_id]
    return account.balance_micro + account.stake_micro + account.leaving_micro
