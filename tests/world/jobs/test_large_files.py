"""The large files of a result in a whole network, with kills, full disks and members that lie or stay silent.

The engine of these tests lists three chunks as large files, because no node cares whether they exceed 64 MiB.
"""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.data_sets import PEEK, noise, sealed_set
from tests.world.ledger.test_retention import DAY_S, later, leap
from tests.world.network.test_restore import restore
from tests.world.simulation import genesis
from tests.world.simulation.computers import Computer
from tests.world.simulation.guests import Guests
from tests.world.simulation.town import Town
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.client.draft import Draft
from quorate.client.results.result_chunks import fetch_chunk
from quorate.crypto.data_sealing import DataCipher, chunk_list, derive_result_key, use_of
from quorate.errors import ContradictoryOptions, DiskFull, JobError, ResultGone
from quorate.execute.engine import Execution, Task
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.model.job_parts.dataset import CHUNK_BYTES, SEALED_CHUNK_BYTES, ChunkList
from quorate.model.offer import Offer
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import MIB, JobId, Millis
from quorate.node.roles.requester.result_fetcher import choose_list
from quorate.node.transfers.kept_results import name_release
from quorate.verify.methods import OWN

pytestmark = pytest.mark.slow


FILES = {"a.bin": noise(CHUNK_BYTES + 5, "a"), "empty": b"", "tables/b.bin": noise(CHUNK_BYTES + 1_000, "b")}
CONTENT = b"".join(FILES.values())
LISTED = LargeFiles(
    files=tuple(LargeFile(path, len(content), hashlib.sha256(content).digest()) for path, content in FILES.items())
)
CHUNKS = 3
OUTPUT_BYTES = 128 * MIB
PROGRAM, LOCK = native_program(NO_PACKAGES, edition=NEWEST_EDITION)
PROGRAM = replace(PROGRAM, entry="environment of the world")
FALSE_LIST = chunk_list(sealed_set({"false": b"content"})[0])


class LargeGuests(Guests):
    async def run(self, task: Task) -> Execution:
        execution = await super().run(task)
        if not task.result_folder:
            return execution
        for path, content in FILES.items():
            Path(task.result_folder, path).parent.mkdir(exist_ok=True)
            Path(task.result_folder, path).write_bytes(content)
        return replace(execution, files=(RunFile(LARGE_RESULTS_FILE, encode(LISTED)),))


@pytest.fixture(autouse=True)
def large_world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """No test may leave plaintext on a provider's disk."""
    usual = Town._provider_resources
    monkeypatch.setattr(genesis, "LIMITS", replace(genesis.LIMITS, output_bytes=OUTPUT_BYTES))
    monkeypatch.setattr(Town, "guests", lambda town, name, dice: LargeGuests(name, town.weather, dice))
    monkeypatch.setattr(
        Town,
        "_provider_resources",
        lambda town, name, *more: usual(town, name, *more)._replace(result_root=tmp_path / name),
    )
    yield
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def offer_native(number: int, offer: Offer) -> Offer:
    return replace(offer, capabilities=(*offer.capabilities, *PROGRAM.capabilities))


def run_story(story: Callable[[World], Any], providers: int = 3, **parts: Any) -> None:
    play(story, providers=providers, offers=offer_native, longest_s=40 * DAY_S, **parts)


def make_draft(replicas: int = 3, output_bytes: int = OUTPUT_BYTES) -> Draft:
    job = Job.builder().wasm(PEEK).limits(replace(LIMITS, output_bytes=output_bytes))
    job = job.workspace(replace(NO_WORKSPACE, name="script")).private_input(b"").with_ownership_proof()
    job = job.replication(replicas).proof("quorum", threshold=replicas) if replicas > 1 else job.proof("trust")
    return dataclasses.replace(job.build(), program=PROGRAM, module=LOCK)


def list_members(world: World) -> list[Computer]:
    return [world.computers[name] for name in world.town.providers]


async def finish_job(world: World, replicas: int = 3) -> str:
    job = await world.customers[0].submit(make_draft(replicas))
    assert list((await world.customers[0].wait(job)).files()) == list(FILES)
    return job


async def finish_job_at_full_node(world: World, replicas: int = 3) -> str:
    """Return a paid job whose chunks are still only at its members."""
    world.nodes[0].disk.chunks.disk_bytes = CHUNK_BYTES
    return await finish_job(world, replicas)


async def download(world: World, job: str) -> bytes:
    client = world.customers[0]
    keys = await client._job_keys.unless_public(JobId(bytes.fromhex(job)))
    cipher = DataCipher(derive_result_key(keys.out_key, LISTED), len(CONTENT))
    return b"".join([await fetch_chunk(client.api, job, cipher, number, Event()) for number in range(CHUNKS)])


async def restart(computer: Computer) -> None:
    await computer.kill()
    await computer.start()


def test_a_restored_node_fetches_again_while_the_members_have_room_for_a_spare() -> None:
    async def story(world: World) -> None:
        backup = world.nodes[0].backup()
        job = await finish_job(world)
        await asyncio.sleep(30)
        full, *others = list_members(world)
        full.disk.chunks.disk_bytes = full.disk.chunks.bytes_max = CHUNK_BYTES
        for member in list_members(world):
            await restart(member)
            await member.node.data.sweep()
        assert (full.node.data.kept, full.node.data.sets) == ({}, {})
        await restore(world, world.nodes[0], backup)
        await asyncio.sleep(30)
        await later(3)
        assert not any(member.node.data.sets for member in others)
        assert await download(world, job) == CONTENT

    run_story(story, copies=True)


def test_the_node_fetches_by_itself_releases_the_members_and_removes_the_set_with_the_result() -> None:
    async def story(world: World) -> None:
        job = await finish_job(world)
        await asyncio.sleep(5)
        assert not any(member.disk.chunks.files for member in list_members(world))
        await restart(world.nodes[0])
        assert await download(world, job) == CONTENT
        assert not any(CONTENT[:64] in chunk for chunk in world.nodes[0].disk.chunks.files.values())
        leap(31)
        await asyncio.sleep(5)
        assert not world.nodes[0].disk.chunks.files
        with pytest.raises(ResultGone, match="were removed"):
            await download(world, job)

    run_story(story)


def test_a_full_node_waits_and_says_so_and_the_result_survives_a_kill_of_everybody() -> None:
    async def story(world: World) -> None:
        job = await finish_job_at_full_node(world)
        with pytest.raises(DiskFull, match=f"no disk space for the {len(CONTENT):,} bytes"):
            await download(world, job)
        for computer in world.computers.values():
            await computer.kill()
        await world.begin()
        member = list_members(world)[0]
        member.disk.chunks.bytes_max = sum(map(len, member.disk.chunks.files.values()))
        with pytest.raises(DiskFull):  # The result does not make room for another set.
            await member.node.data.expect(use_of(FALSE_LIST))
        world.nodes[0].disk.chunks.disk_bytes = 1 << 30
        assert await download(world, job) == CONTENT

    run_story(story)


def test_a_killed_node_fetches_only_what_it_lacks() -> None:
    async def story(world: World) -> None:
        node, (member,), served = world.nodes[0], list_members(world), Counter[int]()
        job = await finish_job_at_full_node(world, replicas=1)
        hidden = {key: member.disk.chunks.files.pop(key) for key in list(member.disk.chunks.files) if key[1] == 2}
        node.disk.chunks.disk_bytes = 1 << 30
        await asyncio.sleep(30)
        assert len(node.disk.chunks.files) == 2
        await node.kill()
        member.disk.chunks.files |= hidden
        member.disk.chunks.on_read = lambda number, part: served.update([number])
        await node.start()
        assert await download(world, job) == CONTENT
        assert set(served) == {2}

    run_story(story, providers=1)


def test_a_provider_that_is_killed_while_it_sends_continues_after_its_restart() -> None:
    async def story(world: World) -> None:
        node, (member,), has_begun = world.nodes[0], list_members(world), asyncio.Event()
        job = await finish_job_at_full_node(world, replicas=1)
        member.disk.chunks.on_read = lambda number, part: number == 1 and has_begun.set()
        node.disk.chunks.disk_bytes = 1 << 30
        await has_begun.wait()
        await member.kill()
        await asyncio.sleep(60)
        assert 0 < len(node.disk.chunks.files) < CHUNKS
        await member.start()
        assert await download(world, job) == CONTENT

    run_story(story, providers=1)


def test_an_upgraded_node_fetches_what_its_earlier_release_has_ignored() -> None:
    async def story(world: World) -> None:
        world.nodes[0].role.large_results.note_state = lambda state, turn: None
        job = await finish_job(world, replicas=1)
        await restart(world.nodes[0])
        assert not world.nodes[0].disk.chunks.files
        assert await download(world, job) == CONTENT

    run_story(story, providers=1)


def give_false_list(member: Computer) -> None:
    async def answer(peer: bytes, name: bytes, offset: int, size: int) -> bytes:
        return encode(FALSE_LIST)

    member.node.package_sources.insert(0, answer)


def give_false_chunks(member: Computer) -> None:
    files = member.disk.chunks.files
    files.update({key: bytes(len(chunk)) for key, chunk in files.items()})


def stay_silent(member: Computer) -> None:
    member.node._restored.clear()


@pytest.mark.parametrize(
    ("replicas", "misbehave"), [(3, give_false_list), (3, give_false_chunks), (3, stay_silent), (2, stay_silent)]
)
def test_one_bad_member_does_not_stop_the_download(replicas: int, misbehave: Callable[[Computer], None]) -> None:
    async def story(world: World) -> None:
        job = await finish_job_at_full_node(world, replicas)
        bad, *honest = list_members(world)
        misbehave(bad)
        world.nodes[0].disk.chunks.disk_bytes = 1 << 30
        await asyncio.sleep(30)
        assert await download(world, job) == CONTENT
        # The word of one member out of two is no majority, so that member keeps its copy.
        assert [bool(member.disk.chunks.files) for member in honest] == [replicas == 2] * len(honest)

    run_story(story, providers=replicas)


def test_only_a_majority_confirms_a_list_and_a_tie_chooses_none() -> None:
    true = chunk_list(sealed_set({"true": b"content"}, "other key")[0])
    assert choose_list({b"a": true, b"b": FALSE_LIST, b"c": true}, 3) == (true, True)
    assert choose_list({b"a": true, b"b": None, b"c": true}, 4) == (true, False)
    assert choose_list({b"a": true, b"b": FALSE_LIST}, 3) == (None, False)


def test_a_list_above_the_output_limit_is_not_fetched() -> None:
    async def story(world: World) -> None:
        job = await finish_job_at_full_node(world, replicas=1)
        chunks = FALSE_LIST.chunks * (OUTPUT_BYTES // CHUNK_BYTES + 1)
        oversized = encode(replace(FALSE_LIST, size_bytes=OUTPUT_BYTES + 1, chunks=chunks))
        list_members(world)[0].node.data.load_kept_list = lambda name: oversized
        world.nodes[0].disk.chunks.disk_bytes = 1 << 30
        with pytest.raises(ResultGone, match="does not have chunk 0"):
            await download(world, job)
        assert not world.nodes[0].node.data.sets

    run_story(story, providers=1)


def test_only_the_requesters_node_gets_the_list_and_members_keep_their_copy_for_a_week() -> None:
    async def story(world: World) -> None:
        job = await finish_job_at_full_node(world, replicas=1)
        (member,), (own, stranger) = list_members(world), (node.node.ports.transport for node in world.nodes)
        (agreement,) = member.node.data.kept
        for name in (agreement, name_release(agreement)):
            assert await stranger.fetch(member.node_id, name, 0, MIB, Millis(5_000)) is None
        listing = await own.fetch(member.node_id, agreement, 0, MIB, Millis(5_000))
        assert decode(listing, ChunkList).size_bytes == len(CONTENT)
        for days, is_kept in ((6, True), (1, False)):
            leap(days)
            await asyncio.sleep(5)
            assert bool(member.disk.chunks.files) == is_kept
        with pytest.raises(ResultGone, match="for 7 days"):
            await download(world, job)

    run_story(story, providers=1, nodes=2)


def test_a_member_with_a_full_disk_refuses_without_a_vote() -> None:
    async def story(world: World) -> None:
        (member,) = list_members(world)
        member.disk.chunks.disk_bytes = SEALED_CHUNK_BYTES
        job = await world.customers[0].submit(make_draft(replicas=1))
        with pytest.raises(JobError, match="disk full: no room for the large files"):
            await world.customers[0].wait(job)
        assert (await world.customers[0].status(job)).paid_micro == 0
        assert not member.disk.chunks.files
        assert not member.node.data.kept

    run_story(story, providers=1)


def test_a_member_that_is_killed_while_it_seals_runs_again(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        (member,), has_stored = list_members(world), asyncio.Event()
        put = member.node.data.put

        async def put_and_hang(*chunk: Any) -> None:
            await put(*chunk)
            has_stored.set()
            await asyncio.Event().wait()

        member.node.data.put = put_and_hang
        job = await world.customers[0].submit(make_draft(replicas=1))
        await has_stored.wait()
        plain_bytes = sum(path.stat().st_size for path in tmp_path.rglob("*") if path.is_file())
        assert plain_bytes == (CHUNKS - 2) * CHUNK_BYTES  # one is stored, and the next is sealed
        await member.kill()
        (tmp_path / member.name / "left by a power cut").write_bytes(CONTENT[:100])
        await member.start()
        assert (await world.customers[0].wait(job)).ok
        assert await download(world, job) == CONTENT

    run_story(story, providers=1)


def test_a_job_on_the_own_node_keeps_its_large_files_there() -> None:
    async def story(world: World) -> None:
        job = await world.customers[0].submit(dataclasses.replace(make_draft(replicas=1), proof=OWN))
        assert list((await world.customers[0].wait(job)).files()) == list(FILES)
        await restart(world.nodes[0])
        assert await download(world, job) == CONTENT

    run_story(story, providers=0, both=1)


def test_other_jobs_get_no_folder_and_no_limit_above_64_mib() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        assert (await client.wait(await client.submit(make_draft(1, 64 * MIB)))).files() == {}
        with pytest.raises(ContradictoryOptions, match="only a single native job"):
            await client.submit(dataclasses.replace(world.draft(b"", "trust"), limits=make_draft().limits))

    run_story(story, providers=1)
