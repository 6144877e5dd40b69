"""Joins lines of assembly into a contract, within the limits of its format."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

import msgspec

from quorate.errors import BadContract, NotProvable
from quorate.execute.contract_wasm.to_bytecode.module import too_large
from quorate.execute.contract_wasm.to_bytecode.operands import CODE_BYTES_MAX, STOP
from quorate.language import assembler, binary, decoding
from quorate.language.opcodes import TABLE, Immediate, Op

CYCLES_MAX: Final = 1_000_000
"""The cycles of a contract that takes only integers. Released proofs name contracts with this number."""
BYTES_CYCLES_MAX: Final = 2_000_000
"""Those of one that takes bytes. The rows of the longest proof take about five cycles each."""
_LESS_CODE: Final = "build it with optimisation and with less data, or prove a smaller function"
_LEAVING: Final = ("JMP", "RET", "ABORT", "STOP")


@lru_cache(maxsize=4096)
def code_bytes(line: str) -> int:
    """Return the size of the code for one line."""
    word, _, operand = line.partition(" ")
    if line.startswith(STOP):
        word = "JMP"
    if word not in Op.__members__:
        return 0
    op = Op[word]
    return len(decoding.encode(op, int(operand) if TABLE[op].immediate is Immediate.CELL else 0))


def is_label(line: str) -> bool:
    return line.endswith(":") and " " not in line


def without_dead_code(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines of a function that are reachable from its start. The loader rejects unreachable code."""
    targets = set()
    is_alive = True
    for line in lines:
        is_alive = is_alive or line in targets
        if is_alive:
            yield line
            word, _, operand = line.partition(" ")
            if word in ("JMP", "JZ", "JNZ"):
                targets.add(f"{operand}:")
            is_alive = word not in _LEAVING


def link(
    lines: Iterable[str], name: str, memory_bytes: int, arguments_at: int = 0, cycles_max: int = CYCLES_MAX
) -> bytes:
    """Assemble a contract whose first function is exported as `name`, and whose arguments lie from this address on.

    Raises NotProvable if it exceeds a limit.
    """
    kept: list[str] = []
    size_bytes = functions = 0
    for line in lines:
        size_bytes += code_bytes(line)
        functions += line.startswith(".func")
        if size_bytes > CODE_BYTES_MAX:
            raise too_large("bytes of code and data", CODE_BYTES_MAX, _LESS_CODE)
        if functions > binary.FUNCTIONS_MAX:
            raise too_large("functions", binary.FUNCTIONS_MAX)
        # A stop marks untranslatable code, and becomes an endless loop, which has no proof. A trap could be proved, and
        # would be mistaken for a trap of the program. This way, verifiers need no rule for stops.
        if line.startswith(STOP):
            label = f"stop{len(kept)}"
            kept += [f"{label}:", f"JMP {label}"]
        else:
            kept.append(line)
    try:
        draft = assembler.parse("\n".join(kept))
    except BadContract as error:  # the operands fit, but not with the cells that their conversions need
        raise NotProvable(error.message, field="module", limit=error.limit, fix=_LESS_CODE) from None
    exports = (draft.exports[0]._replace(name=name),)
    return binary.encode(
        msgspec.structs.replace(
            draft, exports=exports, max_memory=memory_bytes, max_cycles=cycles_max, reserved=arguments_at
        )
    )
