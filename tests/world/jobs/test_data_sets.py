"""Data sets in a whole network: sent once, fetched by members alone, and never the cause of a wrong vote."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.support.programs.data_sets import PEEK, noise, sealed_set
from tests.world.simulation.computers import Computer
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.api.endpoints import data_sets
from quorate.client.draft import Draft
from quorate.crypto.data_sealing import chunk_list, use_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.errors import DiskFull, InvalidField, JobError, UnknownData, UnreadableFile
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataOrder, DataSet, stored_bytes
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.model.units import DIGEST_BYTES, Digest, Millis
from quorate.node.transfers.bandwidth import Bandwidth

pytestmark = pytest.mark.slow


CONTENT = noise(2 * CHUNK_BYTES + 1_000)
RIGHT = blob_digest(CONTENT)
STORED = stored_bytes(len(CONTENT))
Files = dict[tuple[Digest, int], bytes]


def lose(files: Files, data: Digest) -> None:
    del files[data, 1]


def alter(files: Files, data: Digest) -> None:
    files[data, 1] = files[data, 1][:-1] + bytes([files[data, 1][-1] ^ 1])


def swap(files: Files, data: Digest) -> None:
    files[data, 0], files[data, 1] = files[data, 1], files[data, 0]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "trips.csv").write_bytes(CONTENT)
    return tmp_path / "trips.csv"


def reading(data: DataSet, replicas: int = 3) -> Draft:
    job = Job.builder().wasm(PEEK).workspace(msgspec.structs.replace(NO_WORKSPACE, data=(data,))).limits(LIMITS)
    return job.private_input(b"").with_ownership_proof().replication(replicas).proof("quorum", threshold=3).build()


async def added(world: World, file: Path, replicas: int = 3) -> Draft:
    await world.customers[0].add_data(file)
    return reading(await world.customers[0].data("trips"), replicas)


async def run(world: World, draft: Draft) -> bytes:
    return await world.result(await world.customers[0].submit(draft))


async def refusals(world: World, job: str) -> str:
    """Why a job failed. It must end without a result, and without a price."""
    with pytest.raises(JobError):
        await world.result(job)
    view = await world.customers[0].status(job)
    assert (view.paid_micro, view.agreed) == (0, 0)
    return view.detail


def providers(world: World) -> list[Computer]:
    return [world.computers[name] for name in world.town.offering]


def served(world: World, then: Callable[[], None] = lambda: None) -> Counter[int]:
    """Counts the bytes that the requester's node reads of each chunk from now on."""
    chunks, counts = world.nodes[0].disk.chunks, Counter[int]()

    def heard(number: int, part: bytes) -> None:
        counts[number] += len(part)
        then()

    chunks.on_read = heard
    return counts


def test_each_member_fetches_each_chunk_once_for_all_jobs(file: Path) -> None:
    async def story(world: World) -> None:
        draft, counts = await added(world, file), served(world)
        assert await asyncio.gather(run(world, draft), run(world, draft)) == [RIGHT, RIGHT]
        for computer in world.computers.values():
            await computer.kill()
        await world.begin()
        assert await run(world, draft) == RIGHT
        assert counts.total() == 3 * STORED

    play(story, providers=3)


def test_what_a_job_says_in_public_fetches_nothing(file: Path) -> None:
    async def story(world: World) -> None:
        draft = await added(world, file)
        assert "Others can see that jobs share a set" in (await world.customers[0].quote(draft)).who_sees[-1]
        assert await run(world, draft) == RIGHT
        (stranger,) = (one for one in providers(world) if not one.disk.chunks.files)
        address = value_digest(chunk_list(await world.customers[0].data("trips")))
        fetch, node = stranger.node.ports.transport.fetch, world.nodes[0].node_id
        assert await fetch(node, draft.data[0].digest, 0, 100, Millis(5_000)) is None
        assert await fetch(node, address, 0, 100, Millis(5_000)) is None
        holder = next(one for one in providers(world) if one.disk.chunks.files).node_id
        assert await fetch(holder, draft.data[0].digest, 0, 100, Millis(5_000)) is None
        assert await fetch(holder, address, 0, 100, Millis(5_000)) is None

    play(story, providers=4)


def test_a_member_fetches_again_what_its_disk_lost_altered_or_swapped(file: Path) -> None:
    async def story(world: World) -> None:
        draft = await added(world, file)
        await run(world, draft)
        for damage, member in zip((lose, alter, swap), providers(world), strict=True):
            damage(member.disk.chunks.files, draft.data[0].digest)
        counts = served(world)
        assert await run(world, draft) == RIGHT
        assert counts == {0: stored_bytes(CHUNK_BYTES), 1: 3 * stored_bytes(CHUNK_BYTES)}

    play(story, providers=3)


@pytest.mark.parametrize(
    ("damage", "word", "chunks"), [(lose, "missing", 1), (alter, "damaged", 1), (swap, "damaged", 2)]
)
def test_a_bad_chunk_at_the_node_is_no_vote_and_adding_again_mends_it(
    file: Path, damage: Any, word: str, chunks: int
) -> None:
    async def story(world: World) -> None:
        draft, client = await added(world, file), world.customers[0]
        job = await client.submit(draft)
        damage(world.nodes[0].disk.chunks.files, draft.data[0].digest)
        assert f"of a data set is {word} at the node" in await refusals(world, job)
        assert (await client.add_data(file)).sent_bytes == chunks * stored_bytes(CHUNK_BYTES)
        assert await run(world, draft) == RIGHT

    play(story, providers=3)


def test_members_refuse_a_requester_that_lies_about_its_data(file: Path) -> None:
    async def story(world: World) -> None:
        client, door = world.customers[0], InnerDoor(world.nodes[0])
        data, (chunk,) = sealed_set({"a": b"sealed with another key"})
        data = msgspec.structs.replace(data, key=noise(32, "another"))
        use = use_of(chunk_list(data))
        await door.ask(data_sets.hold_data, DataOrder(label=Digest(bytes(DIGEST_BYTES)), chunks=chunk_list(data)))
        for number, body in ((0, chunk[::-1]), (1, chunk)):
            with pytest.raises(InvalidField, match=f"chunk {number}"):
                await door.ask(data_sets.put_chunk, data_sets.NamedChunk(use.digest.hex(), number, body))
        await door.ask(data_sets.put_chunk, data_sets.NamedChunk(use.digest.hex(), 0, chunk))
        assert "not sealed with its key" in await refusals(world, await client.submit(reading(data)))
        understated = dataclasses.replace(await added(world, file), data=(use,))
        assert "other data sets" in await refusals(world, await client.submit(understated))
        assert not any(one.disk.chunks.files for one in providers(world))

    play(story, providers=3)


def test_a_provider_without_room_refuses_and_goes_on_with_other_jobs(file: Path) -> None:
    async def story(world: World) -> None:
        providers(world)[0].disk.chunks.disk_bytes = STORED - 1
        job = await world.customers[0].submit(await added(world, file, replicas=4))
        assert await world.result(job) == RIGHT
        notes = (await world.customers[0].status(job)).notes
        assert any(f"disk full: no room for a data set of {len(CONTENT):,} bytes" in note.text for note in notes)
        assert await run(world, world.draft(b"abc", "quorum 4 of 4")) == b"cba"

    play(story, providers=4)


def test_a_set_above_the_storage_of_all_offers_finds_nobody(file: Path) -> None:
    async def story(world: World) -> None:
        draft = await added(world, file)
        larger = dataclasses.replace(draft, data=(msgspec.structs.replace(draft.data[0], size_bytes=1 << 30),))
        assert not (await world.customers[0].quote(draft)).removed
        assert "bytes of storage" in (await world.customers[0].quote(larger)).removed[0]

    play(story, providers=3)


def test_a_cancel_ends_the_fetching(file: Path) -> None:
    file.write_bytes(2 * CONTENT)  # After the first chunk, a fast link is asked for three at once.

    async def story(world: World) -> None:
        draft, begun = await added(world, file), asyncio.Event()
        counts, now = served(world, begun.set), asyncio.get_running_loop().time
        job = await world.customers[0].submit(draft)
        await begun.wait()
        began = now()
        assert (await world.customers[0].cancel(job)).state == "cancelled"
        assert now() - began < 2
        await asyncio.sleep(10)
        assert 4 not in counts

    play(story, providers=3)


def test_a_job_outlives_the_removal_of_its_set_and_a_restart_of_the_node(file: Path) -> None:
    async def story(world: World) -> None:
        draft, client, node = await added(world, file), world.customers[0], world.nodes[0]
        counts, job = served(world), await client.submit(draft)
        await client.remove_data("trips")
        await node.kill()
        assert counts.total() < 3 * STORED
        await asyncio.sleep(8)
        await node.start()
        assert await world.result(job) == RIGHT
        with pytest.raises(UnknownData):
            await client.submit(draft)
        await asyncio.sleep(601)
        assert not node.disk.chunks.files

    play(story, providers=3)


@pytest.mark.parametrize("victim", ["node", "provider"])
def test_a_job_survives_a_kill_while_its_providers_fetch(file: Path, victim: str) -> None:
    async def story(world: World) -> None:
        draft, member, has_begun = await added(world, file), providers(world)[0], asyncio.Event()
        killed = world.nodes[0] if victim == "node" else member
        served(world, lambda: member.disk.chunks.files and has_begun.set())
        member.node.fetcher.line = Bandwidth(CHUNK_BYTES // 2)
        job = await world.customers[0].submit(draft)
        await has_begun.wait()
        await killed.kill()
        assert 0 < len(member.disk.chunks.files) < 3
        await asyncio.sleep(8)
        await killed.start()
        assert await world.result(job) == RIGHT
        assert (await world.customers[0].status(job)).agreed == 3

    play(story, providers=3)


def after_first_chunk(step: str, act: Callable[[], object]) -> Callable[[str, int, int], None]:
    def progress(at: str, done: int, size: int) -> None:
        if (at, done) == (step, CHUNK_BYTES):
            act()

    return progress


@pytest.fixture
def one_chunk_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a test does after the first chunk then comes before the others are read."""
    monkeypatch.setattr("quorate.client.data.datasets.CHUNKS_AT_ONCE", 1)


@pytest.mark.usefixtures("one_chunk_at_once")
def test_adding_goes_on_where_it_stopped(file: Path) -> None:
    async def story(world: World) -> None:
        client, chunks = world.customers[0], world.nodes[0].disk.chunks
        with pytest.raises(DiskFull, match="not enough disk space for chunk 1"):
            await client.add_data(file, progress=after_first_chunk("sending", lambda: setattr(chunks, "disk_bytes", 0)))
        assert [(view.name, view.missing_chunks) for view in await client.list_data()] == [("trips", 2)]
        with pytest.raises(UnknownData, match=r"chunk 1 .* is missing"):
            await client.submit(reading(await client.data("trips")))
        chunks.disk_bytes = STORED
        assert (await client.add_data(file)).sent_bytes == STORED - stored_bytes(CHUNK_BYTES)
        with pytest.raises(DiskFull, match=f"needs {STORED:,} bytes"):
            await client.add_data(file, fresh=True)
        assert (await client.add_data(file)).sent_bytes == 0

    play(story, providers=1)


@pytest.mark.usefixtures("one_chunk_at_once")
@pytest.mark.parametrize("victim", ["client", "node"])
def test_an_upload_continues_after_a_kill(file: Path, victim: str) -> None:
    async def story(world: World) -> None:
        client, node, has_sent = world.customers[0], world.nodes[0], asyncio.Event()
        adding = asyncio.ensure_future(client.add_data(file, progress=after_first_chunk("sending", has_sent.set)))
        await has_sent.wait()
        if victim == "node":
            await node.kill()
        adding.cancel()
        await asyncio.gather(adding, return_exceptions=True)
        if victim == "node":
            await node.start()
        kept_bytes = sum(map(len, node.disk.chunks.files.values()))
        assert 0 < kept_bytes < STORED
        assert (await client.add_data(file)).sent_bytes == STORED - kept_bytes
        assert await run(world, reading(await client.data("trips"))) == RIGHT

    play(story, providers=3)


@pytest.mark.usefixtures("one_chunk_at_once")
def test_changed_content_is_never_sealed_under_an_earlier_key(file: Path) -> None:
    async def story(world: World) -> None:
        client, files = world.customers[0], world.nodes[0].disk.chunks.files
        change = after_first_chunk("sending", lambda: file.write_bytes(CONTENT[:-1] + bytes([CONTENT[-1] ^ 1])))
        with pytest.raises(UnreadableFile, match="changed while it was read"):
            await client.add_data(file, progress=change)
        keys = {(await client.data("trips", allow=["old-data"])).key}
        for fresh in (False, True):
            again = await client.add_data(file, fresh=fresh)
            assert (again.replaced, again.sent_bytes) == (True, STORED)
            assert {data.hex() for data, _ in files} == {again.digest}
            keys.add((await client.data("trips")).key)
        assert len(keys) == 3

    play(story, providers=1)
