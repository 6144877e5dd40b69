"""Long jobs and operators, for the stories of stoppable jobs, reservations and friends."""

from __future__ import annotations

import asyncio
from typing import Any

from tests.world.simulation.customers import customer
from tests.world.simulation.genesis import LIMITS
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World

from quorate import Job
from quorate.client.client import Client
from quorate.client.draft import Draft, ResourceLimits


def job_of(given: bytes, way: str = "now", replicas: int = 1, run_ms: int = LIMITS.run_ms // 2, **terms: Any) -> Draft:
    limits = ResourceLimits(fuel=10**9, run_ms=run_ms)
    job = Job.builder().wasm(PROGRAM).limits(limits).private_input(given).with_ownership_proof().buy(way, **terms)
    return (job if way != "now" and replicas == 1 else job.replication(replicas)).build()


def operator(world: World, name: str) -> Client:
    computer, dice = world.computers[name], world.town.dice(f"operator of {name}")
    return customer(computer, computer.identity, world.town.genesis, world._folder / f"operator of {name}", dice)


def at_work(world: World, name: str) -> int:
    return len(world.computers[name].role.engine._running)


def now_ms(world: World) -> int:
    return world.nodes[0].clock.now_ms()


async def fill(world: World, name: str, jobs: int, seconds: int) -> list[str]:
    """Firm jobs at one provider."""
    draft = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=1000 * (seconds + 60))).proof("trust")
    draft = draft.public_input(b"long %d" % seconds).operators(f"operator-{int(name[1:])}").build()
    submitted = [await world.submit(draft) for _ in range(jobs)]
    await asyncio.sleep(1)
    return submitted
