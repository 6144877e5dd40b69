"""A member can have the ledger end its round (R7). It must not end a job that goes on without it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import pytest
from tests.support.long_mode import LARGE
from tests.world.simulation.genesis import LIMITS
from tests.world.simulation.guests import PROGRAM, output
from tests.world.simulation.world import CLOCKS_MS, World, play

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits
from quorate.errors import JobRejected
from quorate.model.settlement import Settlement
from quorate.model.units import JobId

pytestmark = pytest.mark.slow

RUN_S = 200
"""Longer than both windows of the ledger, so that they end while another round runs."""
JOBS = 4
"""As many as a provider runs at a time."""


def draft(given: bytes, proof: str) -> Draft:
    limits = ResourceLimits(fuel=LIMITS.fuel // 10, run_ms=(RUN_S + 10) * 1_000)
    job = Job.builder().wasm(PROGRAM).public_input(given).limits(limits).timeouts(**CLOCKS_MS).budget(10**9)
    return (job.proof("rerun", one_in=1) if proof == "rerun" else job.proof("quorum").replication(3)).build()


async def alive(world: World) -> None:
    """Nothing happens to the requester's node."""


async def dies_in_the_second_round(world: World) -> None:
    """The node comes back when the ledger has settled everything."""
    await asyncio.sleep(2 * RUN_S - 10)
    await world.nodes[0].kill()
    while len(world.money.settlements) < JOBS:
        await asyncio.sleep(10)
    await world.nodes[0].start()


def settled(
    kind: str, proof: str, seed: int, fate: Callable[[World], Awaitable[None]] = alive
) -> list[tuple[World, Settlement]]:
    """The jobs in whose first round a member of this kind had a place. All jobs must have the right result."""
    jobs: list[str] = []

    async def story(world: World) -> None:
        given = [b"long %d %d" % (RUN_S, number) for number in range(JOBS)]
        for data in given:
            jobs.append(await world.submit(draft(data, proof)))
        await fate(world)
        for data, job in zip(given, jobs, strict=True):
            assert await world.result(job) == output(data)

    world = play(story, seed=seed, providers=6, members={kind: 1}, longest_s=5_000)
    states = [world.jobs.states[JobId(bytes.fromhex(job))] for job in jobs]
    liar = next(iter(world.town.liars()))
    with_it = [state for state in states if liar in {slot.member for slot in state.rounds[0].slots}]
    return [(world, world.money.settlements[state.agreement_id]) for state in with_it]


def paid(world: World, settlement: Settlement) -> dict[bytes, str]:
    liars = world.town.liars()
    return {item.account: item.reason for item in settlement.payments if item.account in liars}


@pytest.mark.parametrize("proof", ["quorum", "rerun"])
@pytest.mark.parametrize("kind", ["sore_loser", "hasty_winner"])
def test_who_forces_a_round_that_it_loses_ends_no_job(kind: str, proof: str) -> None:
    # Every change of the genesis changes the draws, so no single seed is sure to give the liar a place.
    found = next(filter(None, (settled(kind, proof, seed=seed) for seed in range(5, 12))), [])
    assert found, "no liar had a place"
    for world, settlement in found:
        assert settlement.accepted
        assert "price" not in paid(world, settlement).values()


def test_members_of_the_next_round_are_paid_although_the_requester_died() -> None:
    tries = (settled("sore_loser", "quorum", seed=seed, fate=dies_in_the_second_round) for seed in range(4, 12))
    found = next(filter(None, tries), [])
    assert found, "no liar had a place"
    for _, settlement in found:
        assert (settlement.cause, settlement.accepted) == ("force", True)
        assert [item.reason for item in settlement.payments].count("price") == 3


@pytest.mark.parametrize("members", [{}, {"hasty_winner": 1}], ids=["honest", "a liar forces"])
def test_a_re_execution_has_as_much_time_as_the_first_run(members: dict[str, int]) -> None:
    """Among three providers there is only one round. Both members run for almost as long as they may."""
    run_s, jobs = 1_000 if LARGE else 200, list[str]()
    clocks = CLOCKS_MS | {"run_ms": (run_s + 10) * 1_000}

    async def story(world: World) -> None:
        for number in range(3):
            given = b"long %d %d" % (run_s, number)
            limits = ResourceLimits(fuel=LIMITS.fuel // 10, run_ms=(run_s + 10) * 1_000)
            job = Job.builder().wasm(PROGRAM).public_input(given).limits(limits).timeouts(**clocks).budget(10**9)
            jobs.append(await world.submit(job.proof("rerun", one_in=1).build()))
        for job in jobs:
            with contextlib.suppress(JobRejected):
                await world.result(job)

    world = play(story, seed=4, providers=3, members=members, longest_s=5_000)
    for settlement in world.money.settlements.values():
        assert settlement.cause == "settle"
        reason = "price" if settlement.accepted else "attempt"
        assert [item.reason for item in settlement.payments] == [reason, reason, "refund"]
    assert all(settlement.accepted for settlement in world.money.settlements.values()) == (not members)
