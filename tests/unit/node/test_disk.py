"""A node on a full disk waits for room and loses nothing; the store is the real one, with a bound on its file."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from quorate.adapters.blobs import FileBlobs
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.crypto.digests import blob_digest
from quorate.errors import DiskFull, WorldError
from quorate.files.private import lack_of_room
from quorate.node import disk_space as disk_module
from quorate.node.disk_space import Disk
from quorate.ports import Row

STORE_BYTES = 1 << 20
FILLER = ("filler", b"f")
LARGE = b"l" * (STORE_BYTES // 2)

Story = Callable[[SqliteStore, Disk], Awaitable[None]]


@pytest.fixture
def play(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[Story], None]:
    """Runs a story on a disk on which `LARGE` finds no room until the filler is removed."""
    monkeypatch.setattr(disk_module, "RETRY_S", 0.01)

    async def told(story: Story) -> None:
        store = SqliteStore(tmp_path / "store.db", store_bytes_max=STORE_BYTES)
        await store.save([Row(*FILLER, b"f" * (STORE_BYTES * 3 // 4))])
        try:
            async with asyncio.timeout(20):
                await story(store, Disk(store, FileBlobs(tmp_path / "blobs", rows=store), lambda: "", lambda: None))
        finally:
            await store.close()

    return lambda story: asyncio.run(told(story))


async def free(store: SqliteStore) -> None:
    await store.save([Row(*FILLER, None)])


def test_a_save_waits_until_there_is_room(play: Callable[[Story], None], caplog: pytest.LogCaptureFixture) -> None:
    async def story(store: SqliteStore, disk: Disk) -> None:
        saving = asyncio.ensure_future(disk.save({("job", b"k"): LARGE}, [b"blob"]))
        while not disk.lack:
            await asyncio.sleep(0.01)
        with pytest.raises(DiskFull, match="fix: free some space"):
            disk.require_room()
        assert "fix:" not in disk.lack
        await asyncio.sleep(0.1)
        assert not saving.done()
        assert store.load("job", b"k") is None
        await free(store)
        await saving
        assert store.load("job", b"k") == LARGE
        assert store.load("blob", blob_digest(b"blob")) == b"blob"
        disk.require_room()

    with caplog.at_level(logging.WARNING):
        play(story)
    assert [record.message.split(":")[0] for record in caplog.records] == [
        "the node accepts no new work",
        "there is enough disk space again, so the node accepts new work",
    ]


def test_an_older_row_never_replaces_a_newer_one(play: Callable[[Story], None]) -> None:
    """The second save finds room where the first did not; whoever waits for either is told once both are durable."""

    async def story(store: SqliteStore, disk: Disk) -> None:
        first = asyncio.ensure_future(disk.save({("job", b"k"): b"old", ("job", b"large"): LARGE}, []))
        second = asyncio.ensure_future(disk.save({("job", b"k"): b"new"}, []))
        while store.load("job", b"k") != b"new":
            await asyncio.sleep(0.01)
        assert not first.done()
        assert not second.done()
        await free(store)
        await asyncio.gather(first, second)
        assert (store.load("job", b"k"), store.load("job", b"large")) == (b"new", LARGE)

    play(story)


def test_another_fault_of_the_store_is_not_waited_for(play: Callable[[Story], None]) -> None:
    async def story(store: SqliteStore, disk: Disk) -> None:
        await store.close()
        with pytest.raises(WorldError, match="closed"):
            await disk.save({("job", b"k"): b"value"}, [])

    play(story)


def test_new_work_stops_before_the_disk_is_full(tmp_path: Path) -> None:
    assert lack_of_room(tmp_path, 0) == ""
    assert "1099511627776 MiB must stay free" in lack_of_room(tmp_path, 1 << 60)


def test_rows_do_not_overtake_a_save_that_waits_for_its_files(play: Callable[[Story], None]) -> None:
    async def story(store: SqliteStore, disk: Disk) -> None:
        await asyncio.gather(disk.save({("job", b"k"): b"older"}, [LARGE]), disk.save({("job", b"k"): b"newer"}, []))
        assert store.load("job", b"k") == b"newer"
        await asyncio.gather(disk.save({}, [], [blob_digest(b"again")]), disk.save({}, [b"again"]))
        assert store.load("blob", blob_digest(b"again")) == b"again"

    play(story)
