"""The large files of a result as the next job's data set: who fetches what, who may use it, and what is removed."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter

import pytest
from msgspec.structs import replace
from tests.support.programs.data_sets import PEEK
from tests.world.jobs.test_data_sets import reading
from tests.world.jobs.test_large_files import (
    CHUNKS,
    CONTENT,
    FILES,
    LISTED,
    download,
    finish_job,
    finish_job_at_full_node,
    large_world,  # noqa: F401
    list_members,
    make_draft,
    restart,
    run_story,
    stay_silent,
)
from tests.world.network.tenants import person
from tests.world.simulation import checks
from tests.world.simulation.computers import Computer
from tests.world.simulation.world import World

from quorate import Job
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.client.drafting.segment_drafts import draft_first_segment, draft_next_segment
from quorate.crypto.data_sealing import DataCipher, chunk_list, derive_result_key, use_of
from quorate.crypto.digests import blob_digest
from quorate.crypto.sealing import public_result_tag
from quorate.errors import BadCommitment, DiskFull, InvalidField, NotFinished, ResultGone, UnknownData, UnknownJob
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataFile, DataSet
from quorate.model.runs.large_files import LARGE_RESULTS_FILE
from quorate.model.runs.output import Output
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import JobId
from quorate.node.transfers.data_set_store import KeepTerms
from quorate.verify.methods import OWN

pytestmark = pytest.mark.slow


async def require_readable(client: Client, data: DataSet) -> None:
    """Run a voted job that prints the digest of the data set."""
    assert (await client.run(reading(data))).decrypt() == blob_digest(CONTENT)


def count_reads(computer: Computer) -> Counter[int]:
    reads = Counter[int]()
    computer.disk.chunks.on_read = lambda number, part: reads.update([number])
    return reads


def list_sets(computer: Computer) -> set[bytes]:
    return {data for data, _ in computer.disk.chunks.files}


def digest_of(data: DataSet) -> bytes:
    return use_of(chunk_list(data)).digest


def test_nobody_transfers_a_result_again_that_the_members_still_have() -> None:
    async def story(world: World) -> None:
        client, node = world.customers[0], world.nodes[0]
        job = await finish_job_at_full_node(world)
        with pytest.raises(DiskFull, match="no disk space for"):
            await client.add_result_data(job, "state")
        node.disk.chunks.disk_bytes = 1 << 30
        reads = count_reads(node)
        data = await client.add_result_data(job[:12], "state")
        assert (await client.result(job)).large_files() == LISTED.files
        assert [(one.name, one.paths, one.missing_chunks) for one in await client.list_data()] == [
            ("state", tuple(FILES), 0)
        ]
        await asyncio.sleep(60)
        await require_readable(client, data)
        assert not reads

    run_story(story)


def test_newcomers_get_the_set_after_a_restart_when_its_members_and_its_result_are_gone() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await finish_job_at_full_node(world, replicas=1)
        (member,) = filter(list_sets, list_members(world))
        world.nodes[0].disk.chunks.disk_bytes = 1 << 30
        await client.add_result_data(job, "state")
        await member.kill()
        await client.remove_large_files(job)
        await restart(world.nodes[0])
        await asyncio.sleep(120)
        await require_readable(client, await client.data("state"))

    run_story(story, providers=4)


def test_a_replaced_result_is_removed_everywhere_and_the_newer_one_stays() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        first = await finish_job_at_full_node(world)
        with pytest.raises(DiskFull):
            await client.add_result_data(first, "state")
        world.nodes[0].disk.chunks.disk_bytes = 1 << 30
        older = await client.add_result_data(first, "state")
        second = await finish_job(world)
        newer = await client.add_result_data(second, "state")
        assert all(digest_of(older) in list_sets(computer) for computer in (world.nodes[0], *list_members(world)))
        for _ in range(2):
            await client.remove_large_files(first)
        await asyncio.sleep(5)
        assert list_sets(world.nodes[0]) == {digest_of(newer)}
        assert not any(digest_of(older) in list_sets(member) for member in list_members(world))
        with pytest.raises(ResultGone):
            await client.add_result_data(first, "state")
        assert await client.data("state") == newer
        await client.remove_data("state")
        assert await download(world, second) == CONTENT

    run_story(story)


async def run_segment(client: Client, draft: Draft) -> tuple[str, Draft]:
    """Run a segment, and return its job and the next segment. The node has finished its download before the call."""
    result = await client.run(draft)
    await asyncio.sleep(30)
    data = await client.add_result_data(result.job, "state")
    return result.job, draft_next_segment(draft, decode(result.canonical(), Output), data)


def test_the_members_of_a_segment_fetch_nothing_for_the_next() -> None:
    async def story(world: World) -> None:
        client, reads = world.customers[0], count_reads(world.nodes[0])
        _, second = await run_segment(client, draft_first_segment(make_draft(), 85, bytes(32)))
        await restart(list_members(world)[0])
        member_reads = [count_reads(member) for member in list_members(world)]
        assert (await client.run(second)).ok
        assert all(len(one) == CHUNKS for one in member_reads)
        assert not reads

    run_story(story)


def test_old_states_do_not_pile_up_at_members_that_come_and_go() -> None:
    async def story(world: World) -> None:
        client, reads = world.customers[0], count_reads(world.nodes[0])
        earlier, draft = await run_segment(client, draft_first_segment(make_draft(replicas=1), 85, bytes(32)))
        (first,) = filter(list_sets, list_members(world))
        await first.kill()
        await asyncio.sleep(120)
        for _ in range(3):
            job, draft = await run_segment(client, draft)
            await client.remove_large_files(earlier)
            earlier = job
        assert reads
        await asyncio.sleep(5)
        state = {digest_of(await client.data("state"))}
        (newcomer,) = set(list_members(world)) - {first}
        assert list_sets(world.nodes[0]) == list_sets(newcomer) == state

    run_story(story, providers=2)


def test_removing_a_result_ends_its_download() -> None:
    async def story(world: World) -> None:
        job = await finish_job_at_full_node(world, replicas=1)
        await world.customers[0].remove_large_files(job)
        await asyncio.sleep(5)
        assert not world.nodes[0].role.large_results.knows(bytes.fromhex(job))
        assert not list_sets(list_members(world)[0])

    run_story(story, providers=1)


def test_equal_public_results_share_a_set_until_the_last_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    honest = Output("success", 0, b"", (RunFile(LARGE_RESULTS_FILE, encode(LISTED)),))
    monkeypatch.setattr(checks, "honest_tag", lambda given: public_result_tag(encode(honest)))

    async def story(world: World) -> None:
        client = world.customers[0]
        sealed = make_draft(replicas=1)
        job = Job.builder().wasm(PEEK).limits(sealed.limits).workspace(replace(NO_WORKSPACE, name="script"))
        public = job.public_input(b"").proof("trust").build()
        public = dataclasses.replace(public, program=sealed.program, module=sealed.module)
        first, second = [(await client.run(public)).job for _ in range(2)]
        assert await client.add_result_data(first, "state") == await client.add_result_data(second, "state")
        await client.remove_large_files(first)
        await client.remove_data("state")
        assert len(world.nodes[0].disk.chunks.files) == CHUNKS
        await client.remove_large_files(second)
        assert not world.nodes[0].disk.chunks.files

    run_story(story, providers=1)


async def seal_other_content(world: World, job: str, member: Computer) -> None:
    """Replace a member's copy by zeros under the right key, which only the digests of the files reveal."""
    keys = await world.customers[0]._job_keys.unless_public(JobId(bytes.fromhex(job)))
    key = derive_result_key(keys.out_key, LISTED)
    cipher, zeros = DataCipher(key, len(CONTENT)), bytes(len(CONTENT))
    chunks = [cipher.seal_chunk(number, zeros[number * CHUNK_BYTES :][:CHUNK_BYTES]) for number in range(CHUNKS)]
    data = DataSet(key, (DataFile("zeros", len(zeros)),), tuple(map(blob_digest, chunks)))
    ((name, kept),) = member.node.data.kept.items()
    await member.node.data.keep(name, chunk_list(data), KeepTerms(kept.until_ms, kept.reader))
    for number, chunk in enumerate(chunks):
        await member.node.data.put(digest_of(data), number, chunk)


@pytest.mark.parametrize("is_honest", [True, False])
def test_the_client_reads_chunks_that_no_majority_has_listed(is_honest: bool) -> None:
    async def story(world: World) -> None:
        client, node = world.customers[0], world.nodes[0]
        job = await finish_job_at_full_node(world, replicas=2)
        silent, other = list_members(world)
        stay_silent(silent)
        await node.node.data.drop_kept(bytes.fromhex(job))
        if not is_honest:
            await seal_other_content(world, job, other)
        node.disk.chunks.disk_bytes = 1 << 30
        await restart(node)
        if is_honest:
            assert (await client.add_result_data(job, "state")).size_bytes == len(CONTENT)
            return
        with pytest.raises(BadCommitment, match="are not the large files"):
            await client.add_result_data(job, "state")
        assert await client.list_data() == ()

    run_story(story, providers=2)


def test_a_tenant_uses_its_own_result_without_an_upload_and_no_other_tenant_does() -> None:
    async def story(world: World) -> None:
        ann = (await person(world, "ann", "research")).client
        eve = (await person(world, "eve", "sales")).client
        job = (await ann.run(make_draft())).job
        data = await ann.add_result_data(job, "state")
        for call in (eve.add_result_data(job, "state"), eve.remove_large_files(job)):
            with pytest.raises(UnknownJob):
                await call
        await eve._data.hold(data, "state", "")
        with pytest.raises(UnknownData, match="is missing at the node"):
            await eve.submit(reading(data))
        await restart(world.nodes[0])
        await require_readable(ann, data)

    run_story(story)


def test_the_result_of_a_job_on_the_own_node_becomes_a_data_set() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        result = await client.run(dataclasses.replace(make_draft(replicas=1), proof=OWN))
        reads = count_reads(world.nodes[0])
        data = await client.add_result_data(result.job, "state")
        await client.remove_large_files(result.job)
        assert (list_sets(world.nodes[0]), reads) == ({digest_of(data)}, Counter())

    run_story(story, providers=0, both=1)


def test_a_job_without_a_result_or_without_large_files_is_refused() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await client.submit(world.draft(b"long 1", "trust"))
        for call in (client.add_result_data(job, "state"), client.remove_large_files(job)):
            with pytest.raises(NotFinished):
                await call
        await client.wait(job)
        with pytest.raises(InvalidField, match="has no large files"):
            await client.add_result_data(job, "state")

    run_story(story, providers=1)
