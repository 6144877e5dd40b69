"""The bytes of a file that a guest finds at its start. They are read only when the guest reads them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeAlias

from quorate.execute.wasm.wasi.meter import FuelMeter


class Content(Protocol):
    @property
    def size(self) -> int: ...

    def read(self, offset: int, size: int, /) -> bytes:
        """Exactly these bytes. The range lies inside the content, and has between one byte and one MiB. An exception
        ends the run without a vote: the engine passes a UserError on, and takes any other for a fault of the host."""


Mount: TypeAlias = Callable[[FuelMeter], Iterable[tuple[str, Content]]]
"""Lists read-only files by their paths, such as `/usr/lib/python.zip`. They never come back with the result. A mount is
called at most once in a run. Content that is dear to read charges that to the meter."""


class HeldContent:
    """Content that is in memory, or mapped into it."""

    def __init__(self, data: bytes | memoryview) -> None:
        self._data = data
        self.size = len(data)

    def read(self, offset: int, size: int) -> bytes:
        return bytes(self._data[offset : offset + size])
