"""Does the same work in worlds of different sizes, and counts what each phase costs all nodes together."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator
from typing import NamedTuple

from tests.world.simulation.crowd import play_crowd
from tests.world.simulation.shared_tables import shared_tables
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World

from quorate.ledger.reputation import get_score
from quorate.model.network import SCORE_AT_START
from quorate.node.roles.requester.job_copies import PAUSE_S

REQUESTERS = 4
JOBS = 40
NEWCOMERS = 5
IDLE_S = 2
LIAR_ONE_IN = 10
DISTANT = Weather(delay_ms_min=20, delay_ms_max=40)


class Cost(NamedTuple):
    messages: int
    size_bytes: int
    cpu_s: float


def measure_phases(nodes: int, *, copies: bool = False) -> dict[str, Cost]:
    """Return the costs of `start`, `idle`, `jobs` and `joins` in a world that begins with so many nodes."""
    costs: dict[str, Cost] = {}
    began_s = time.process_time()

    async def story(world: World) -> None:
        def read() -> Cost:
            counts = world.wire.network.counts
            return Cost(counts.sent, counts.sent_bytes, time.process_time() - began_s)

        @contextlib.contextmanager
        def phase(name: str) -> Iterator[None]:
            before = read()
            yield
            costs[name] = Cost(*(late - early for early, late in zip(before, read(), strict=True)))

        await asyncio.sleep(2)
        costs["start"] = read()
        with phase("idle"):
            await asyncio.sleep(IDLE_S)
        with phase("jobs"):
            await _run_jobs(world)
            if copies:
                await asyncio.sleep(PAUSE_S)  # for the copies of the settlements
        await admit_together(world, 1)  # so that the ledger has heard what each node knows, as in a grown network
        with phase("joins"):
            await admit_together(world, NEWCOMERS)

    providers = nodes - REQUESTERS - 1
    with shared_tables():
        play_crowd(
            story,
            providers,
            nodes=REQUESTERS,
            weather=DISTANT,
            copies=copies,
            members={"wrong_byte": nodes // LIAR_ONE_IN},
        )
    return costs


async def _run_jobs(world: World) -> None:
    """Run voted jobs, and check that only honest providers gain reputation. The world checks results and payments."""
    await world.work(JOBS, Habits(jobs_per_second=40, proofs=("quorum 4 of 5",)))
    while len(world.money.settlements) < JOBS:
        await asyncio.sleep(0.1)
    await asyncio.sleep(0.5)
    assert world.ends() == {"completed": JOBS}, world.ends()
    providers = (world.computers[name].node_id for name in world.town.providers)
    risen = {one for one in providers if get_score(world.money.state, one) > SCORE_AT_START}
    drawn = {slot.member for job in world.jobs.states.values() for past in job.rounds for slot in past.slots}
    assert drawn & world.town.liars()
    assert len(risen) >= JOBS
    assert risen <= drawn - world.town.liars()


async def admit_together(world: World, newcomers: int) -> None:
    """Admit providers 10 ms apart, and wait until every node knows them all."""
    first = len(world.town.providers)
    joining = []
    for number in range(first, first + newcomers):
        joining.append(asyncio.ensure_future(world.join(f"p{number:02}")))
        await asyncio.sleep(0.01)
    await asyncio.gather(*joining)
    while any(one.node.members.known < len(world.money.state.changes) for one in world.computers.values()):
        await asyncio.sleep(0.1)
    await asyncio.sleep(0.3)
