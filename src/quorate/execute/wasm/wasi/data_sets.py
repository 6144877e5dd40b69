"""Exposes the files of data sets to a guest. Their blocks are fetched from outside the worker when they are read.

A run caches its most recent blocks. Any other block costs fuel, so a guest pays for the work that random access causes.
Each run starts with an empty cache, so its fuel depends only on its own reads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple, TypeAlias

from quorate.execute.wasm.wasi.file_content import Content
from quorate.execute.wasm.wasi.meter import BLOCK_FUEL, BLOCKS_KEPT, FuelMeter
from quorate.model.job_parts.dataset import BLOCK_BYTES, HIDDEN_PATH, DataSet

BlockFetcher: TypeAlias = Callable[[int, int], bytes]
"""A blocking function that returns a decrypted block, given the data set's index in the workspace and its number."""


class DataContent(NamedTuple):
    """A file that begins at byte `start` of its data set."""

    block: Callable[[int], bytes]  # returns the data set's block with this number
    start: int
    size: int

    def read(self, offset: int, size: int) -> bytes:
        begin, end = self.start + offset, self.start + offset + size
        edges = range(begin - begin % BLOCK_BYTES, end, BLOCK_BYTES)
        return b"".join([self.block(edge // BLOCK_BYTES)[max(0, begin - edge) : end - edge] for edge in edges])


class RecentBlocks:
    """A worker's LRU cache of blocks. The eviction order affects fuel, so it must not depend on a library."""

    def __init__(self) -> None:
        self._kept: dict[tuple[int, int], bytes] = {}

    def mount(self, data: Sequence[DataSet], fetch: BlockFetcher, meter: FuelMeter) -> Iterator[tuple[str, Content]]:
        """Yield the files of the data sets. With `data` and `fetch` bound, this method is a `file_content.Mount`."""
        self.forget()
        for place, one in enumerate(data):
            start, block = 0, partial(self._block, fetch, meter, place)
            for file in one.files:
                if file.path != HIDDEN_PATH:
                    yield f"/{file.path}", DataContent(block, start, file.size_bytes)
                start += file.size_bytes

    def forget(self) -> None:
        self._kept.clear()

    def _block(self, fetch: BlockFetcher, meter: FuelMeter, place: int, number: int) -> bytes:
        block = self._kept.pop((place, number), None)
        if block is None:
            meter.pay(BLOCK_FUEL)
            block = fetch(place, number)
        self._kept[place, number] = block
        if len(self._kept) > BLOCKS_KEPT:
            del self._kept[next(iter(self._kept))]
        return block
