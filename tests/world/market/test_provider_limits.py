"""Jobs take turns within the cores and the storage that an operator offers, and all of them finish."""

from __future__ import annotations

import asyncio
import dataclasses
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.data_sets import PEEK, noise
from tests.support.verification.proved_jobs import proved_draft
from tests.world.jobs.test_data_sets import providers, refusals, run
from tests.world.jobs.test_proved_jobs import results, state_of
from tests.world.simulation.enclaves import enclave_draft
from tests.world.simulation.guests import PROGRAM, SLOTS
from tests.world.simulation.town import Town
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.client.draft import Draft
from quorate.crypto.digests import blob_digest
from quorate.execute.core_limit import CoreLimit, WithCoreLimit
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.products.shares.node.engine import PartyHost

pytestmark = pytest.mark.slow

SET_BYTES = 6_000


@pytest.fixture
def one_core(monkeypatch: pytest.MonkeyPatch) -> None:
    usual = Town._provider_resources

    def limit(town: Town, *given: Any) -> ProviderResources:
        resources, cores = usual(town, *given), CoreLimit(1)
        for plugin in resources.plugins:
            if getattr(plugin, "func", None) is PartyHost:
                plugin.keywords["cores"] = cores
        return resources._replace(engine=WithCoreLimit(resources.engine, SLOTS, cores), cores=cores)

    monkeypatch.setattr(Town, "_provider_resources", limit)


def long_draft(seconds: int, replicas: int = 1) -> Draft:
    job = Job.builder().wasm(PROGRAM).limits(replace(LIMITS, run_ms=60_000)).timeouts(transfer_ms=40_000)
    job = job.proof("quorum").replication(replicas) if replicas > 1 else job.proof("trust")
    return job.public_input(b"long %d" % seconds).build()


async def seconds_for(work: Any) -> float:
    began_s = asyncio.get_running_loop().time()
    await work
    return asyncio.get_running_loop().time() - began_s


@pytest.mark.usefixtures("one_core")
def test_a_job_that_waits_for_a_core_keeps_its_place_and_has_not_started() -> None:
    async def story(world: World) -> None:
        await world.submit(long_draft(20))
        await asyncio.sleep(1)
        cancelled = await world.submit(world.draft(b"never", "trust"))
        job = await world.submit(world.draft(b"abc", "trust"))
        await asyncio.sleep(15)
        (slot,) = state_of(world, job).current.slots
        assert slot.ack
        assert (slot.started_ms, slot.gone) == (0, "")
        await world.customers[0].cancel(cancelled)
        assert await world.result(job) == b"cba"

    play(story, providers=1)


@pytest.mark.usefixtures("one_core")
def test_a_proof_keeps_the_core_of_its_run_and_then_frees_it() -> None:
    async def story(world: World) -> None:
        await world.submit(long_draft(3))
        await asyncio.sleep(1)
        proved = await world.submit(proved_draft(21))
        await asyncio.sleep(1)
        later = await world.submit(long_draft(50))
        await asyncio.sleep(5)
        assert world.town.provers["p00"].at_work
        assert not state_of(world, later).current.slots[0].started_ms
        assert await seconds_for(results(world, proved)) < 20
        assert await world.result(later) == b"long 50"[::-1]

    play(story, providers=1, proofs=True)


@pytest.mark.usefixtures("one_core")
def test_a_job_in_the_enclave_waits_for_the_core() -> None:
    async def story(world: World) -> None:
        await world.submit(long_draft(20, replicas=3))
        await asyncio.sleep(1)
        assert await seconds_for(run(world, enclave_draft(b"abc"))) > 15

    play(story, providers=3, enclaves=True)


@pytest.mark.usefixtures("one_core")
def test_jobs_on_shares_wait_for_the_core_and_not_for_each_other() -> None:
    pytest.importorskip("numpy", reason="shares need the extra [shares]")
    from tests.world.products.share_jobs import ANSWER, product

    async def story(world: World) -> None:
        await world.submit(long_draft(20, replicas=3))
        await asyncio.sleep(1)
        sessions = [asyncio.ensure_future(run(world, product())) for _ in range(3)]
        done, _ = await asyncio.wait(sessions, timeout=15)
        assert not done
        assert await asyncio.gather(run(world, world.draft(b"abc")), *sessions) == [b"cba", *[ANSWER] * 3]

    play(story, providers=3, shares=True)


async def reading(world: World, folder: Path, names: str, seconds: int) -> Draft:
    """Return a job that reads one data set for each letter of `names`."""
    sets = []
    for name in names:
        (folder / f"{name}.bin").write_bytes(noise(SET_BYTES, name))
        await world.customers[0].add_data(folder / f"{name}.bin")
        sets.append(await world.customers[0].data(name))
    job = Job.builder().wasm(PEEK).workspace(replace(NO_WORKSPACE, data=tuple(sets)))
    job = job.limits(replace(LIMITS, run_ms=60_000)).timeouts(transfer_ms=40_000).proof("trust")
    return job.private_input(b"long %d" % seconds).with_ownership_proof().build()


def test_jobs_whose_data_sets_do_not_fit_together_take_turns(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        (provider,) = providers(world)
        provider.node.data.offered_bytes = 15_000
        names = ("ab", "cd", "bc")
        drafts = [await reading(world, tmp_path, each, 5) for each in names]
        jobs, peak_bytes = asyncio.gather(*(run(world, draft) for draft in drafts)), 0
        while not jobs.done():
            peak_bytes = max(peak_bytes, sum(map(len, provider.disk.chunks.files.values())))
            await asyncio.sleep(0.1)
        assert jobs.result() == [blob_digest(b"".join(noise(SET_BYTES, name) for name in each)) for each in names]
        assert 2 * SET_BYTES < peak_bytes <= 15_000

    play(story, providers=1)


def test_a_job_that_gets_no_storage_in_time_is_told_why(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        providers(world)[0].node.data.offered_bytes = 10_000
        first = await world.customers[0].submit(await reading(world, tmp_path, "a", 50))
        await asyncio.sleep(2)
        second = await world.customers[0].submit(await reading(world, tmp_path, "b", 1))
        assert "other jobs hold the storage" in await refusals(world, second)
        assert await world.result(first) == blob_digest(noise(SET_BYTES, "a"))

    play(story, providers=1)


def test_a_result_that_nobody_fetches_holds_up_another_job_for_five_minutes_at_most(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        store = providers(world)[0].node.data
        store.offered_bytes, store.count_owed_bytes = 10_000, lambda: 9_000
        draft = await reading(world, tmp_path, "a", 1)
        patient = dataclasses.replace(draft, timeouts=replace(draft.timeouts, transfer_ms=86_400_000))
        job = await world.customers[0].submit(patient)
        assert "other jobs hold the storage" in await refusals(world, job)
        state = state_of(world, job)
        assert 300_000 <= state.ended_ms - state.submitted_ms < 310_000

    play(story, providers=1)


@pytest.mark.usefixtures("one_core")
def test_an_array_that_has_begun_does_not_queue_behind_a_long_job() -> None:
    async def story(world: World) -> None:
        job = Job.builder().wasm(PROGRAM).limits(LIMITS).timeouts(run_ms=30_000).proof("trust")
        array = await world.submit(job.array([b"%d" % number for number in range(2_000)]).build())
        later = await world.submit(long_draft(50))
        await asyncio.sleep(0.2)
        assert not state_of(world, array).ended_ms
        assert (await world.customers[0].wait(array)).ok
        assert state_of(world, array).ended_ms - state_of(world, array).submitted_ms < 30_000
        assert await world.result(later) == b"long 50"[::-1]

    play(story, providers=1, weather=Weather(run_ms_min=200, run_ms_max=300), suspects=("p00",))


def test_a_result_may_take_the_room_of_its_jobs_data_sets(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        (provider,) = providers(world)
        provider.node.data.offered_bytes = 10_000
        sealer, in_use = provider.role.runs.sealer, []

        async def store(*given: Any, usual: Any = sealer.store_large_files) -> Any:
            in_use.append(provider.role._data_in_use())
            return await usual(*given)

        sealer.store_large_files = store
        job = await world.customers[0].submit(await reading(world, tmp_path, "a", 5))
        await asyncio.sleep(2)
        assert len(provider.role._data_in_use()) == 1
        await world.result(job)
        assert in_use == [[]]

    play(story, providers=1)
