"""Large inputs become a data set before their job is submitted, are sent once, and do not pile up."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest
from tests.support.programs.data_sets import PEEK, noise
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.client.data import automatic_data
from quorate.client.draft import Draft
from quorate.client.keys.sealing import seal
from quorate.crypto.digests import blob_digest
from quorate.errors import DiskFull, InvalidField, NoNetwork, UnreadableFile
from quorate.execute.containers.task import IMAGE_PATH
from quorate.model.job_parts.dataset import CHUNK_BYTES, stored_bytes
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.model.units import Millis

pytestmark = pytest.mark.slow


CONTENT = noise(CHUNK_BYTES + 1_000)


def draft_with(source: Path, content: bytes = CONTENT) -> Draft:
    """Return a job that prints the digest of its large input."""
    source.write_bytes(content)
    file = LocalFile("trips.csv", str(source), len(content), source.stat().st_mtime_ns)
    job = Job.builder().wasm(PEEK).workspace(NO_WORKSPACE).local_files((file,)).limits(LIMITS)
    return job.private_input(b"").with_ownership_proof().proof("trust").build()


def test_a_quote_tells_an_image_from_large_files(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        draft = draft_with(tmp_path / "trips.csv")
        (file,) = draft.local_files
        image = file._replace(path=IMAGE_PATH)
        for files, name in (((image,), "your image"), ((image, file), "your image and large files")):
            quote = await world.customers[0].quote(replace(draft, local_files=files))
            assert f"Data sets: {name} ({len(files) * len(CONTENT)} bytes)" in " ".join(quote.who_sees)

    play(story)


def test_large_inputs_are_sent_once_and_not_for_a_quote(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], draft_with(tmp_path / "trips.csv")
        assert f"your large files ({len(CONTENT)} bytes)" in " ".join((await client.quote(draft)).who_sees)
        assert await client.list_data() == ()
        job = await client.submit(draft, "night")
        assert await world.result(job) == blob_digest(CONTENT)
        assert await client.submit(draft, "night") == job

        (before,) = await client.list_data()
        stored = dict(world.nodes[0].disk.chunks.files)
        steps: list[str] = []
        client.report_uploads(lambda step, done, total: steps.append(step))
        for again in await client.submit_many([draft, draft]):
            assert await world.result(again) == blob_digest(CONTENT)
        assert steps == ["reading", "reading", "sending", "sending"], "two chunks, checked once for both jobs"
        assert await client.list_data() == (before,)
        assert all(world.nodes[0].disk.chunks.files[key] is chunk for key, chunk in stored.items())

        changed = draft_with(tmp_path / "trips.csv", CONTENT[::-1])
        assert await world.result(await client.submit(changed)) == blob_digest(CONTENT[::-1])
        assert [view.name for view in await client.list_data()] == [before.name]

    play(story, providers=1)


def test_no_job_exists_without_its_large_inputs(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], draft_with(tmp_path / "trips.csv")
        with pytest.raises(InvalidField, match=r"trips\.csv is too large to be sealed"):
            seal(draft, client.parties, Millis(0), os.urandom)
        world.nodes[0].disk.chunks.disk_bytes = CHUNK_BYTES
        with pytest.raises(DiskFull, match="the data set needs"):
            await client.submit(draft)
        (file,) = draft.local_files
        with pytest.raises(UnreadableFile, match="changed while it was read"):
            await client.submit(replace(draft, local_files=(file._replace(modified_ns=1),)))
        assert await client.list() == ()

    play(story, providers=1)


def test_unused_sets_go_when_they_are_many_or_in_the_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]

        async def run_with(name: str, content: bytes) -> int:
            await world.result(await client.submit(draft_with(tmp_path / name, content)))
            return len(await client.list_data())

        (tmp_path / "named").write_bytes(b"stays")
        await client.add_data(tmp_path / "named")
        assert [await run_with(name, b"small") for name in "abcde"] == [2, 3, 4, 5, 6], "recent sets stay"
        monkeypatch.setattr(automatic_data, "RECENT_S", float("-inf"))
        assert await run_with("f", b"small") == 1 + automatic_data.SETS_KEPT
        world.nodes[0].disk.chunks.disk_bytes = stored_bytes(1_000) + stored_bytes(len(b"stays"))
        assert await run_with("g", bytes(1_000)) == 2

    play(story, providers=1)


@pytest.mark.parametrize("fault", [UnreadableFile, NoNetwork])
def test_an_upload_stops_if_a_sent_part_changes_or_the_node_dies(tmp_path: Path, fault: type[Exception]) -> None:
    source = tmp_path / "trips.csv"

    def disturb(step: str, done: int, total: int) -> None:
        if step == "sending" and done == total:
            if fault is NoNetwork:
                raise NoNetwork("no node responds", fix="start it")
            os.utime(source, ns=(1, 1))

    async def story(world: World) -> None:
        client = world.customers[0]
        client.report_uploads(disturb)
        said = "the same command then continues the upload" if fault is NoNetwork else "changed while it was read"
        with pytest.raises(fault, match=said):
            await client.submit(draft_with(source, b"small"))
        assert await client.list() == ()

    play(story, providers=1)
