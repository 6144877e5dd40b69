"""Downloads over links of different speeds, from holders that lie, stall and go away. Time is virtual."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import io
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

import pytest
from tests.support.fakes.memory_blobs import MemoryBlobs
from tests.world.simulation.clock import Life, VirtualLoop
from tests.world.simulation.weather import Weather
from tests.world.simulation.wire import Wire

from quorate.crypto.digests import blob_digest
from quorate.model.units import Digest, NodeId
from quorate.node import package_transfer
from quorate.node.transfers.blob_fetcher import ABSENCE_S_MAX, RANGE_BYTES, Fetcher, FetchLimits

RANGES = 24
BLOB = Random(1).randbytes(RANGES * RANGE_BYTES - 5)
ROUND_TRIP_S = 0.1
NEVER = 1e6
Lie = Callable[[int, bytes], bytes | None]
LIES: dict[str, Lie] = {
    "other bytes": lambda offset, part: bytes(len(part)),
    "only later": lambda offset, part: bytes(len(part)) if offset else part,
    "too short": lambda offset, part: part[:100],
    "endless": lambda offset, part: part.ljust(RANGE_BYTES),
    "empty": lambda offset, part: b"",
    "denies it": lambda offset, part: None if offset else part,
}


@dataclass
class Holder:
    """Its link carries one range in `range_s`, also for a question that was given up. It hears nothing while `away`."""

    range_s: float = 0
    lie: Lie = lambda offset, part: part
    away: tuple[float, float] = (0, 0)
    blob: bytes = BLOB
    sent: int = 0
    _free_at: float = 0

    async def serve(self, peer: bytes, digest: Digest, offset: int, size: int) -> bytes | None:
        now, part = asyncio.get_running_loop().time(), self.blob[offset : offset + size]
        if self.away[0] <= now < self.away[1]:
            raise OSError
        self.sent += len(part)
        self._free_at = max(now, self._free_at) + self.range_s * len(part) / RANGE_BYTES
        await asyncio.sleep(self._free_at - now)
        return self.lie(offset, part)


class End(NamedTuple):
    whole: bool
    took_s: float


def download(*holders: Holder, begun: bytes = b"", size_max: int | None = None, is_package: bool = False) -> End:
    """The first holder has announced the blob, unless it `is_package`. `begun` is on the disk already."""

    async def ignore(sender: NodeId, message: bytes) -> None:
        pass

    async def story() -> End:
        wire, shelf, digest = Wire(Random(1)), MemoryBlobs(), blob_digest(holders[0].blob)
        wire.change(Weather(delay_ms_min=50, delay_ms_max=50))
        own, *peers = (NodeId(bytes([number]) * 32) for number in range(1 + len(holders)))
        for peer, holder in zip(peers, holders, strict=True):
            await wire.end(peer).start(ignore, holder.serve)
        await (end := wire.end(own)).start(ignore, lambda peer, *wanted: shelf.read_range(*wanted))
        await shelf.append(digest, 0, begun)
        fetcher = Fetcher(shelf, end, len(BLOB) + RANGE_BYTES)
        if is_package:
            file = io.BytesIO()
            has_come = await package_transfer.download(
                fetcher, hashlib.sha256(BLOB).digest(), len(BLOB), file, (), peers
            )
            assert has_come == (file.getvalue() == BLOB)
            return End(has_come, asyncio.get_running_loop().time())
        missing = await fetcher.fetch([digest], peers[:1], peers, allowed=FetchLimits(size_max=size_max))
        assert await shelf.has(digest) == (not missing)
        return End(await shelf.get(digest) == holders[0].blob, asyncio.get_running_loop().time())

    async def lived() -> End:
        life = Life("download")
        try:
            return await asyncio.wait_for(life.begin(story()), 1000)
        finally:
            await life.end()

    with contextlib.closing(VirtualLoop()) as loop:
        return loop.run_until_complete(lived())


def took_s(*holders: Holder) -> float:
    end = download(*holders)
    assert end.whole
    return end.took_s


@pytest.mark.parametrize("size", [0, 1, RANGE_BYTES - 1])
def test_a_short_blob_takes_one_round_trip_and_nobody_else_is_asked(size: int) -> None:
    other = Holder()
    assert took_s(Holder(blob=BLOB[:size]), other) < 1.1 * ROUND_TRIP_S
    assert not other.sent


def test_a_blob_may_end_with_a_whole_range() -> None:
    assert download(Holder(blob=BLOB[: 2 * RANGE_BYTES])).whole


def test_a_blob_that_is_larger_than_its_caller_allows_does_not_come() -> None:
    assert download(Holder(blob=BLOB[:RANGE_BYTES]), size_max=RANGE_BYTES).whole
    assert not download(Holder(blob=BLOB[: RANGE_BYTES + 1]), size_max=RANGE_BYTES).whole


@pytest.mark.slow
def test_ranges_do_not_wait_for_each_other_and_come_once() -> None:
    holder = Holder()
    assert took_s(holder) < RANGES * ROUND_TRIP_S / 3
    assert holder.sent == len(BLOB)


@pytest.mark.slow
def test_three_holders_are_more_than_twice_as_fast_as_one() -> None:
    assert took_s(Holder(0.5), Holder(0.5), Holder(0.5)) < took_s(Holder(0.5)) / 2


@pytest.mark.slow
def test_the_fastest_holder_sends_the_most_and_the_slow_ones_are_not_waited_for() -> None:
    fast = Holder(0.05)
    assert took_s(Holder(5), Holder(5), fast) < 5
    assert fast.sent > 0.9 * len(BLOB)


@pytest.mark.slow
@pytest.mark.parametrize(("range_s", "wasted"), [(6, 0), (15, 1)])
def test_a_slow_link_is_not_flooded_with_repeated_questions(range_s: float, wasted: int) -> None:
    holder = Holder(range_s)
    assert download(holder).whole
    assert holder.sent == len(BLOB) + wasted * RANGE_BYTES


@pytest.mark.slow
@pytest.mark.parametrize("place", [0, 1])
def test_a_holder_that_stalls_costs_seconds(place: int) -> None:
    holders = [Holder(0.05)]
    holders.insert(place, Holder(10_000))
    assert took_s(*holders) < 4


@pytest.mark.parametrize("place", [0, 1])
@pytest.mark.parametrize("lie", LIES)
@pytest.mark.slow
def test_a_fast_liar_cannot_spoil_a_download(lie: str, place: int) -> None:
    liar, holders = Holder(lie=LIES[lie]), [Holder(0.2)]
    holders.insert(place, liar)
    assert download(*holders).whole
    assert liar.sent > 1


@pytest.mark.slow
def test_nothing_is_stored_if_all_holders_lie() -> None:
    assert not download(Holder(lie=LIES["endless"]), Holder(lie=LIES["other bytes"])).whole


def test_a_download_goes_on_after_a_cut() -> None:
    holder = Holder(0.2, away=(2, 40))
    assert took_s(holder) > 40
    assert holder.sent == len(BLOB)


@pytest.mark.slow
def test_a_holder_that_stays_away_is_given_up() -> None:
    end = download(Holder(away=(0, NEVER)))
    assert not end.whole
    assert end.took_s < 2 * ABSENCE_S_MAX


@pytest.mark.slow
def test_a_download_goes_on_after_a_restart() -> None:
    holder = Holder()
    assert download(holder, begun=BLOB[:5_000_000]).whole
    assert holder.sent == len(BLOB) - 5_000_000


@pytest.mark.slow
def test_the_only_holder_is_not_blamed_for_what_a_power_cut_damaged() -> None:
    assert download(Holder(), begun=bytes(RANGE_BYTES)).whole


@pytest.mark.parametrize("lie", LIES)
@pytest.mark.slow
def test_a_package_comes_by_its_sha256_past_a_liar(lie: str) -> None:
    assert not download(Holder(lie=LIES[lie]), is_package=True).whole
    assert download(Holder(lie=LIES[lie]), Holder(0.1), is_package=True).whole


@pytest.mark.slow
def test_a_silent_or_slowing_peer_costs_a_package_bounded_time() -> None:
    def slower(offset: int, part: bytes) -> bytes:
        dripping.range_s = 20 if len(part) > 1 else 9
        return part

    dripping = Holder(lie=slower)
    assert download(Holder(NEVER * NEVER), is_package=True) == (False, pytest.approx(10, abs=1))
    assert download(dripping, is_package=True) == (
        False,
        pytest.approx(package_transfer.download_timeout_s(len(BLOB)), abs=1),
    )
