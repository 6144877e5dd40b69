"""The shared buffer shows the newest bytes of the present guest, nothing of another one, and survives a lying
worker."""

from __future__ import annotations

import os
from collections.abc import Iterator
from random import Random

import pytest

from quorate.execute.engine import Glimpse, Tail
from quorate.execute.shared_memory_buffer import SHARED_BUFFER_BYTES, SharedBuffer, new_shared_buffer
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.live_log import TAIL_BYTES
from quorate.model.units import AMOUNT_MAX


@pytest.fixture
def descriptor() -> Iterator[int]:
    with new_shared_buffer() as made:
        yield made


def test_it_has_the_newest_bytes_of_any_writes(descriptor: int) -> None:
    worker, pool, dice, written = SharedBuffer(descriptor), SharedBuffer(descriptor), Random(1), b""
    worker.begin(7)
    for size in (0, 1, TAIL_BYTES - 1, 5, TAIL_BYTES - 2, TAIL_BYTES, 3 * TAIL_BYTES + 9, 0, 70_000, 70_000):
        data = dice.randbytes(size)
        worker.wrote(2, data)
        written += data
        assert pool.glimpse(7, 0) == Glimpse(stderr=Tail(len(written), written[-TAIL_BYTES:]))


def test_fuel_goes_on_from_the_last_write(descriptor: int, monkeypatch: pytest.MonkeyPatch) -> None:
    worker, pool, times_ms = SharedBuffer(descriptor), SharedBuffer(descriptor), [400, 1_400]
    monkeypatch.setattr("time.process_time_ns", lambda: times_ms.pop(0) * 10**6)
    worker.begin(7)
    assert pool.glimpse(7, 900).fuel == 500 * FUEL_PER_CPU_MS
    worker.spent(9_000)
    assert [pool.glimpse(7, now_ms).fuel for now_ms in (1_400, 2_400)] == [9_000, 18_000]


def test_it_shows_nothing_of_another_guest(descriptor: int) -> None:
    worker, pool = SharedBuffer(descriptor), SharedBuffer(descriptor)
    worker.begin(7)
    worker.wrote(1, b"secret")
    worker.progressed(5)
    assert pool.glimpse(6, 0) == pool.glimpse(8, 0) == Glimpse()
    worker.end()
    worker.begin(8)
    assert pool.glimpse(8, 0) == Glimpse()
    assert b"secret" not in os.pread(descriptor, SHARED_BUFFER_BYTES, 0)


def test_a_worker_cannot_harm_the_pool_through_it(descriptor: int) -> None:
    with pytest.raises(PermissionError):
        os.ftruncate(descriptor, 0)
    os.pwrite(descriptor, b"\xff" * SHARED_BUFFER_BYTES, 0)
    most = Tail(AMOUNT_MAX, b"\xff" * TAIL_BYTES)
    assert SharedBuffer(descriptor).glimpse(2**64 - 1, 0) == Glimpse(0, None, most, most, AMOUNT_MAX)


@pytest.mark.parametrize(("start", "end", "found"), [(7, 9, b"bc"), (0, 8, b"ab"), (0, 5, b""), (7, 11, b"")])
def test_a_tail_gives_only_bytes_that_reach_to_the_end_asked_for(start: int, end: int, found: bytes) -> None:
    assert Tail(10, b"abcd").between(start, end) == found
