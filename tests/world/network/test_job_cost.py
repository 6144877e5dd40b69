"""What one sealed job with a vote of three costs all parties together. These are counts, so no machine changes them.

A change that raises one makes every job slower. If one falls, lower it here and in docs/internals/job-path.md.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

import pytest
from tests.world.network.job_traffic import KEEPERS_READY_S, measure_kib
from tests.world.simulation.disks import SyncedStore
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.api.endpoints import jobs as endpoints
from quorate.crypto import batch
from quorate.crypto.signing import Identity
from quorate.jobs.requester.state import JobState
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.submission import Await
from quorate.model.units import JobId, NodeId
from quorate.node.loop.rows import unpack
from quorate.node.node import Node

pytestmark = pytest.mark.slow


STEADY = Weather(delay_ms_min=2, delay_ms_max=2, save_ms_min=1, save_ms_max=1, run_ms_min=10, run_ms_max=10)
COST = {"requests": 3, "signatures": 12, "verifications": 36, "turns": 45, "saves": 28, "messages": 48, "envelopes": 43}
COUNTED = {
    "signatures": (Identity, "sign"),
    "verifications": (batch, "verify"),
    "turns": (Node, "_turn"),
}
JOBS = 4


def counted(world: World, patch: pytest.MonkeyPatch) -> Counter[str]:
    counts, last_saves = Counter[str](), dict[int, float]()

    def count_calls(name: str, owner: object, function: str) -> None:
        true = getattr(owner, function)

        def counting(*given: Any) -> Any:
            counts[name] += 1
            return true(*given)

        patch.setattr(owner, function, counting)

    def heard(source: NodeId, target: NodeId, envelope: bytes) -> None:
        opened = decode(envelope, Envelope)
        counts.update(envelopes=1, messages=len(opened.plain) + len(opened.leaves))

    def save(store: SyncedStore, rows: Any, true: Any = SyncedStore.save) -> Any:
        now = asyncio.get_running_loop().time()
        counts["saves"] += last_saves.get(id(store)) != now  # blobs and rows of one moment share a commit
        last_saves[id(store)] = now
        return true(store, rows)

    for name, place in COUNTED.items():
        count_calls(name, *place)
    count_calls("requests", world.customers[0].api, "ask")
    patch.setattr(SyncedStore, "save", save)
    world.wire.taps.append(heard)
    return counts


def test_the_cost_of_one_job(monkeypatch: pytest.MonkeyPatch) -> None:
    costs: list[Counter[str]] = []

    async def story(world: World) -> None:
        await asyncio.sleep(KEEPERS_READY_S)
        counts = counted(world, monkeypatch)
        for _ in range(JOBS):
            counts.clear()
            assert (await world.customers[0].run(world.draft(b"count", private=True))).decrypt() == b"tnuoc"
            job = next(reversed(world.jobs.states.values())).job_id
            await asyncio.sleep(0.02)
            while world.nodes[0].node.expiry_index.rows.load("job_uncopied", job) is not None:
                await asyncio.sleep(0.02)
            costs.append(counts.copy())

    play(story, weather=STEADY, providers=3, nodes=1, copies=True)
    # The first job also sends its program, and a heartbeat may fall into any other.
    assert {name: min(cost[name] for cost in costs) for name in costs[0]} == COST


def test_the_bytes_of_a_job_in_a_batch() -> None:
    """The mean of many draws is 220 KiB, and that of five has a standard error of 2.5."""
    assert measure_kib(nodes=20, jobs=30) <= 220 + 3 * 2.5


def test_a_result_comes_after_its_save_and_before_its_settlement_is_signed() -> None:
    async def story(world: World) -> None:
        node = world.nodes[0].role.node
        job = JobId(bytes.fromhex(await world.submit(world.draft(b"early", private=True))))
        await world.nodes[0].role.waiting.until(lambda state: state.ended_ms, [job], least=1, timeout_ms=1_000)
        saved = unpack(node.ports.store.load("job", job), JobState)
        assert (saved.stage, node.transactions.pending) == ("settling", {})
        assert node.ports.blobs.small(saved.acknowledged[0])
        assert node.ports.blobs.small(saved.value.input_digest)

    play(story, weather=STEADY, providers=3, nodes=1)


@pytest.mark.parametrize(
    "endpoint", [endpoints.wait, endpoints.status, endpoints.result], ids=["wait", "status", "result"]
)
def test_a_request_that_arrives_during_the_save_of_a_result_waits_for_it(endpoint: Any) -> None:
    async def story(world: World) -> None:
        role, client = world.nodes[0].role, world.customers[0]
        job = JobId(bytes.fromhex(await world.submit(world.draft(b"slow disk", private=True))))
        while not role.jobs.live[job].ended_ms:
            await asyncio.sleep(0.01)
        result = role.jobs.live[job].acknowledged[0]
        assert not role.node.ports.blobs.small(result)
        poll = Await(jobs=(job,), wait_ms=0, final=False, results=True)
        await client.api.ask(endpoint, poll if endpoint is endpoints.wait else endpoints.JobName(job.hex()))
        assert role.node.ports.blobs.small(result)
        await client.wait_settled(job.hex())
        assert not role.unsaved_ends

    play(story, weather=Weather(save_ms_min=150, save_ms_max=150), providers=3, nodes=1)
