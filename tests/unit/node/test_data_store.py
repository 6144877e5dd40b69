"""Which data sets a node keeps, and which go first."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.fakes.memory_store import MemoryStore
from tests.support.programs.data_sets import noise, sealed_set

from quorate.adapters.chunk_folder import ChunkFolder
from quorate.crypto.data_sealing import chunk_list, use_of
from quorate.errors import DiskFull, QuotaReached
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataUse, stored_bytes
from quorate.model.units import DAY_MS, Digest
from quorate.node.transfers import data_set_store
from quorate.node.transfers.data_set_store import DataStore, KeepTerms

SIZE = 1_000
SETS = {name: sealed_set({"file": noise(SIZE)}, name) for name in "abcd"}
USES = {name: use_of(chunk_list(data)) for name, (data, _) in SETS.items()}


class Room:
    """A store with room for three sets."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.store, self.time_ms = folder / "data", MemoryStore(), 0
        self.needed: list[DataUse] = []
        self.restart()

    def restart(self, free_bytes_min: int = 0) -> None:
        chunks = ChunkFolder(self.folder, 3 * stored_bytes(SIZE), free_bytes_min)
        self.data = DataStore(chunks, self.store, SimpleNamespace(now_ms=lambda: self.time_ms), 0)
        self.data.needs.append(lambda: self.needed)

    async def fetch(self, names: str, organisation: str = "") -> None:
        for name in names:
            self.time_ms += 1
            await self.data.expect(USES[name], organisation)
            await self.data.put(USES[name].digest, 0, SETS[name][1][0])

    async def hold(self, name: str, holder: bytes = b"user") -> None:
        await self.data.hold(holder, chunk_list(SETS[name][0]))
        await self.data.put(USES[name].digest, 0, SETS[name][1][0])

    def on_disk(self) -> str:
        return "".join(name for name, use in USES.items() if (self.folder / use.digest.hex()).exists())


@pytest.fixture
def room(tmp_path: Path) -> Room:
    return Room(tmp_path)


async def test_what_was_fetched_is_not_missing_after_a_restart(room: Room) -> None:
    await room.fetch("a")
    room.restart()
    assert [room.data.missing(USES[name]) for name in "ab"] == [[], [0]]


@pytest.mark.parametrize("failing", ["nothing", "making", "storing"])
async def test_chunks_are_made_in_order_while_one_is_stored_and_an_error_stops_both(room: Room, failing: str) -> None:
    use = DataUse(USES["a"].digest, 6 * CHUNK_BYTES)
    room.data.chunks.bytes_max = stored_bytes(use.size_bytes)
    await room.data.expect(use)
    made: list[int] = []
    stored: list[int] = []
    has_made_second = asyncio.Event()
    put = room.data.put

    async def make(number: int) -> bytes:
        assert made == list(range(number))
        assert number - len(stored) <= 1
        await asyncio.sleep(0)
        if (failing, number) == ("making", 2):
            raise DiskFull(failing)
        made.append(number)
        if number == 1:
            has_made_second.set()
        return bytes([number])

    async def put_late(data: Digest, number: int, chunk: bytes) -> None:
        await asyncio.wait_for(has_made_second.wait(), 60)
        if failing == "storing" and number >= 2:
            raise DiskFull(failing)
        await put(data, number, chunk)
        stored.append(number)

    room.data.put = put_late
    with nullcontext() if failing == "nothing" else pytest.raises(DiskFull, match=failing):
        await room.data.put_each(use.digest, range(6), make)
    assert room.data.missing(use) == ([] if failing == "nothing" else [2, 3, 4, 5])
    assert all(room.data.chunks.read(use.digest, number, 0, 9) == bytes([number]) for number in stored)


@pytest.mark.parametrize(
    ("parallel_chunks", "expected"), [(0, (1, 2)), (3, (1, 2)), (12, (3, 3))], ids=["slow", "slowed", "fast"]
)
async def test_only_a_fast_link_gets_several_chunks_at_once(
    room: Room, parallel_chunks: int, expected: tuple[int, int]
) -> None:
    use = DataUse(USES["a"].digest, 12 * CHUNK_BYTES)
    room.data.chunks.bytes_max = stored_bytes(use.size_bytes)
    await room.data.expect(use)
    started: list[int] = []
    making: set[int] = set()
    places: list[None] = []
    counts: list[tuple[int, int]] = []

    @asynccontextmanager
    async def reserve() -> AsyncIterator[None]:
        places.append(None)
        yield
        places.pop()

    async def make(number: int) -> bytes:
        started.append(number)
        making.add(number)
        for _ in range(10):
            await asyncio.sleep(0)
        if number >= 6 or parallel_chunks == 12:
            counts.append((len(making), len(places)))
        making.remove(number)
        return bytes([number])

    await room.data.put_each(use.digest, range(12), make, reserve, lambda: len(started) < parallel_chunks)
    assert (started, room.data.missing(use)) == (list(range(12)), [])
    assert max(counts) == expected


async def keep_new(room: Room, name: str, made: list[int], holder: bytes = b"job") -> None:
    async def make(number: int) -> bytes:
        made.append(number)
        return SETS[name][1][number]

    await room.data.keep_new(holder, SIZE, KeepTerms(DAY_MS, b"reader"), make, lambda: chunk_list(SETS[name][0]))


async def test_a_new_result_is_made_once_and_may_equal_a_stored_one(room: Room) -> None:
    made: list[int] = []
    await keep_new(room, "a", made)
    await keep_new(room, "a", made, b"other job")
    await room.data.drop_kept(b"job")
    room.restart()
    await room.data.sweep()
    assert made == [0, 0]
    assert [path.name for path in room.folder.iterdir()] == [USES["a"].digest.hex()]
    assert room.data.chunks.read(USES["a"].digest, 0, 0, 2 * SIZE) == SETS["a"][1][0]


async def test_a_new_result_beyond_the_offer_is_refused_before_a_chunk_is_made(room: Room) -> None:
    made: list[int] = []
    room.data.offered_bytes = stored_bytes(SIZE) - 1
    with pytest.raises(DiskFull):
        await keep_new(room, "a", made)
    assert (made, room.data.sets) == ([], {})


@pytest.mark.parametrize("step", ["put", "move", "remove"])
async def test_a_kill_after_any_step_of_a_new_result_leaves_nothing(room: Room, step: str) -> None:
    usual = getattr(room.data.chunks, step)

    def act_and_die(*arguments: object) -> None:
        usual(*arguments)
        raise InterruptedError

    setattr(room.data.chunks, step, act_and_die)
    with pytest.raises(InterruptedError):
        await keep_new(room, "a", [])
    assert list(room.folder.glob("*/0"))
    room.time_ms += 1
    room.restart()
    await room.data.sweep()
    assert (list(room.folder.iterdir()), room.data.sets, room.data.kept) == ([], {}, {})


async def test_the_set_with_the_oldest_use_makes_room_but_only_for_bytes_that_came(room: Room) -> None:
    await room.fetch("abca")
    room.restart()
    await room.data.expect(USES["d"])
    assert room.on_disk() == "abc"
    await room.fetch("d")
    assert room.on_disk() == "acd"


async def test_held_and_needed_sets_never_make_room(room: Room) -> None:
    await room.hold("a")
    await room.fetch("bc")
    room.needed += [USES["b"], USES["c"]]
    with pytest.raises(DiskFull, match="needs 1,016 bytes, which is more than this node has free; limit: 0 are left"):
        await room.fetch("d")
    assert room.on_disk() == "abc"


async def test_a_fetched_set_goes_after_a_week_or_when_the_disk_fills(room: Room) -> None:
    await room.hold("a")
    await room.fetch("bc")
    room.time_ms += 7 * DAY_MS - 1
    await room.data.sweep()
    assert room.on_disk() == "ac"
    room.restart(free_bytes_min=1 << 62)
    await room.data.sweep()
    assert room.on_disk() == "a"


async def test_idle_sets_make_room_for_the_files_of_a_run(room: Room, monkeypatch: pytest.MonkeyPatch) -> None:
    await room.fetch("abc")
    monkeypatch.setattr(ChunkFolder, "free_bytes", lambda _: (3 - len(room.on_disk())) * SIZE)
    room.needed.append(USES["a"])
    await room.data.make_room(SIZE)
    assert room.on_disk() == "ac"
    await room.data.make_room(10 * SIZE, [USES["c"]])
    assert room.on_disk() == "ac"
    await room.data.make_room(10 * SIZE)
    assert room.on_disk() == "a"


async def test_a_set_goes_with_its_last_holder(room: Room) -> None:
    await room.hold("a", b"ann")
    await room.hold("a", b"ben")
    await room.data.release(b"ben")
    assert room.on_disk() == "a"
    await room.data.release(b"ann")
    room.restart()
    assert (room.on_disk(), room.data.sets, room.data.held) == ("", {}, {})


async def test_the_number_of_sets_is_limited(room: Room, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data_set_store, "SETS_MAX", 1)
    await room.fetch("ab")
    await room.hold("c")
    with pytest.raises(DiskFull, match="too many"):
        await room.fetch("d")
    assert room.on_disk() == "c"


async def test_an_organisation_pushes_out_its_own_sets_and_cannot_keep_the_room_busy(room: Room) -> None:
    await room.fetch("a", "modest")
    await room.fetch("bc", "greedy")
    room.restart()
    await room.fetch("d", "greedy")
    assert room.on_disk() == "acd"
    room.needed.append(USES["d"])
    with pytest.raises(QuotaReached, match="share for data sets here: 1,524 bytes"):
        await room.fetch("b", "greedy")
    await room.fetch("b", "modest")
    assert room.on_disk() == "abd"


async def keep_result(room: Room, name: str, reader: bytes) -> None:
    await room.data.keep(name.encode(), chunk_list(SETS[name][0]), KeepTerms(DAY_MS, reader))
    await room.data.put(USES[name].digest, 0, SETS[name][1][0])


async def test_a_provider_keeps_no_more_for_others_than_it_offers(room: Room) -> None:
    await room.fetch("abc")
    room.data.offered_bytes = 2 * stored_bytes(SIZE) - 1
    await room.data.sweep()
    assert room.on_disk() == "c"
    await room.fetch("d")
    assert room.on_disk() == "d"


async def test_the_offered_storage_does_not_limit_the_sets_and_results_of_the_owner(room: Room) -> None:
    room.data.offered_bytes = stored_bytes(SIZE)
    await room.fetch("a")
    await room.hold("b")
    await keep_result(room, "c", reader=b"")
    await room.data.sweep()
    assert room.on_disk() == "abc"


async def test_an_owed_result_fills_the_offered_storage_until_it_is_fetched(room: Room) -> None:
    room.data.offered_bytes = stored_bytes(SIZE)
    await room.fetch("a")
    await keep_result(room, "b", reader=b"peer")
    assert room.data.count_owed_bytes() == stored_bytes(SIZE)
    with pytest.raises(DiskFull):
        await room.fetch("c")
    with pytest.raises(DiskFull):
        await keep_result(room, "d", reader=b"peer")
    await room.data.sweep()
    assert room.on_disk() == "b"
    await room.data.keep_as_spare(b"b", DAY_MS)
    await room.fetch("c")
    assert (room.on_disk(), room.data.count_owed_bytes()) == ("c", 0)
