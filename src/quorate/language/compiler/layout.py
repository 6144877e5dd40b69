"""Lays out a contract's memory: first constants, then static buffers, then the arguments of a call.

It includes only what the linked code uses. A constant that is a substring of another is not stored again.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.errors import CompileError
from quorate.language import abort_texts
from quorate.language.binary import ALIGNMENT

DATA_BYTES_MAX: Final = 0xFFFF


class Layout:
    """The constants and buffers of a contract, by symbol name. `place` assigns their addresses."""

    def __init__(self) -> None:
        self.constants: dict[str, bytes] = {}
        self.buffers: dict[str, int] = {}
        self.texts: dict[object, str] = {}

    def constant(self, value: bytes) -> str:
        """Register constant bytes, and return their symbol."""
        name = f"constant:{value.hex()}"
        self.constants[name] = value
        return name

    def abort_text(self, text: str) -> int:
        """Register an error message, and return its ABORT code. `texts` maps that code to the message's symbol."""
        code = abort_texts.code_of(text)
        self.texts[code] = self.constant(abort_texts.record_of(text))
        return code

    def buffer(self, name: str, size: int) -> str:
        """Register a static buffer, and return its symbol."""
        self.buffers[name] = size
        return name

    def place(self, used: Iterable[str]) -> tuple[bytes, dict[str, int], int]:
        """Return the data segment, each used symbol's address, and the address of the arguments. Raises
        CompileError."""
        names = set(used)
        data, places = bytearray(), {}
        values = {name: value for name, value in self.constants.items() if name in names}
        for name, value in sorted(values.items(), key=lambda pair: (-len(pair[1]), pair[1])):
            at = data.find(value)
            places[name] = at if at >= 0 else len(data)
            data += value if at < 0 else b""
        if len(data) > DATA_BYTES_MAX:
            raise CompileError(
                f"the contract has {len(data)} bytes of constants, which is too many",
                field="source",
                limit=f"{DATA_BYTES_MAX} bytes",
            )
        end = _aligned(len(data))
        for name, size in self.buffers.items():
            if name in names:
                places[name] = end
                end = _aligned(end + size)
        return bytes(data), places, end


def _aligned(at: int) -> int:
    return at + -at % ALIGNMENT
