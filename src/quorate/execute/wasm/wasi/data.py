"""Shows a guest the files of its data sets. Their blocks come from outside the worker when the guest reads them.

A run keeps its most recent blocks. Any other block costs fuel, so a guest that jumps about pays for the host's work.
Each run begins without blocks, so its fuel follows from its reads alone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from typing import NamedTuple

from quorate.execute.wasm.wasi.content import Content, Mount
from quorate.execute.wasm.wasi.meter import BLOCK_FUEL, BLOCKS_KEPT, Meter
from quorate.model.dataset import BLOCK_BYTES, DataSet


class DataContent(NamedTuple):
    """A file that begins at byte `start` of its set."""

    block: Callable[[int], bytes]
    start: int
    size: int

    def read(self, offset: int, size: int) -> bytes:
        begin, end = self.start + offset, self.start + offset + size
        edges = range(begin - begin % BLOCK_BYTES, end, BLOCK_BYTES)
        return b"".join([self.block(edge // BLOCK_BYTES)[max(0, begin - edge) : end - edge] for edge in edges])


def data_mount(data: Sequence[DataSet], ask: Callable[[int, int], bytes]) -> Mount:
    """`ask` gets the place of a set in `data` and the number of a block, and waits for its plaintext."""

    def mount(meter: Meter) -> Iterator[tuple[str, Content]]:
        @lru_cache(maxsize=BLOCKS_KEPT)
        def block(place: int, number: int) -> bytes:
            meter.pay(BLOCK_FUEL)
            return ask(place, number)

        for place, one in enumerate(data):
            start, blocks = 0, partial(block, place)
            for file in one.files:
                yield f"/{file.path}", DataContent(blocks, start, file.size_bytes)
                start += file.size_bytes

    return mount
