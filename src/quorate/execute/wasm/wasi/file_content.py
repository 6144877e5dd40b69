"""The content of the files that exist when a guest starts. It is read lazily, when the guest reads it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeAlias

from quorate.execute.wasm.wasi.meter import FuelMeter


class Content(Protocol):
    @property
    def size(self) -> int: ...

    def read(self, offset: int, size: int, /) -> bytes:
        """Return exactly this range, which is within the content and has from one byte to one MiB. An exception ends
        the run without a vote: the engine re-raises a UserError, and treats any other as a failure of the host."""


Mount: TypeAlias = Callable[[FuelMeter], Iterable[tuple[str, Content]]]
"""A function that lists read-only files by path, such as `/usr/lib/python.zip`. They are never part of the result. It
is called at most once per run. Content that is expensive to read charges its cost to the meter."""


class HeldContent:
    """Content that is in memory, or mapped into it."""

    def __init__(self, data: bytes | memoryview) -> None:
        self._data = data
        self.size = len(data)

    def read(self, offset: int, size: int) -> bytes:
        return bytes(self._data[offset : offset + size])
