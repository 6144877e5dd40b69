"""Helper functions for WebAssembly instructions that are too long to inline. Unused helpers are not linked in."""

from __future__ import annotations

from typing import Final

from quorate.execute.contract_wasm.to_bytecode.operands import MASK, SIGN, STOP
from quorate.language.opcodes import CELL_MIN

WIDTHS: Final = (0, 1, 2, 4, 8)
"""Access sizes. If the memory can grow, the u32 at address 4 * width is the last address where `width` bytes fit."""
PAGES_ADDRESS: Final = 12
"""The address of the current number of pages, if the memory can grow."""


def _lines(text: str) -> list[str]:
    """Split comma-separated assembly into lines, expanding `get n` and `set n` to a load and a store of local n."""
    return [line.strip().replace("get", "LOAD local").replace("set", "STORE local") for line in text.split(",")]


def _move(local: int, by: int) -> str:
    return f"get {local}, PUSH {by}, ADD, set {local}"


def _while_left(label: str, size: int, step: str) -> str:
    """Return a loop that subtracts `size` from local 2 and runs `step`, while local 2 is at least `size`."""
    test = f"{label}:, get 2, PUSH {size}, LT, JNZ {label}_done"
    return f"{test}, {_move(2, -size)}, {step}, JMP {label}, {label}_done:"


def _in_range(local: int, end: str) -> str:
    return f"get {local}, get 2, ADD, {end}, GT, JNZ outside"


def wrapping_lines(op: str, label: str) -> list[str]:
    """Return the lines of an ADD or SUB that wraps at 64 bits, with labels that begin with `label`.

    If the signs allow an overflow, one operand's sign bit is flipped to prevent it, and the result's is flipped back.
    """
    is_safe = "LT" if op == "ADD" else "GTE"
    flip = f"PUSH {CELL_MIN}, XOR"
    return _lines(
        f"OVER, OVER, XOR, PUSH 0, {is_safe}, JNZ {label}_safe, {flip}, {op}, {flip}, JMP {label}_done,"
        f"{label}_safe:, {op}, {label}_done:"
    )


def _split(local: int) -> str:
    """Return code that splits `local` into a signed lower half, kept there, and an upper half in `local + 2`."""
    lower = f"get {local}, PUSH {MASK}, AND, PUSH {SIGN}, XOR, PUSH {SIGN}, SUB"
    return f"get {local}, PUSH 32, SHR, {lower}, DUP, set {local}, PUSH 0, LT, ADD, set {local + 2}"


def _bulk_routines(suffix: str, end: str) -> dict[str, list[str]]:
    """Return the routines `copy` and `fill`. `end` is the code that pushes the end address of the memory."""
    copy = (
        f".func copy{suffix}/3 -> 0, {_in_range(0, end)}, {_in_range(1, end)}, get 0, get 1, GT, JNZ downwards,"
        f"{_UPWARDS}, RET, downwards:, {_DOWNWARDS}, RET, {_OUTSIDE}"
    )
    fill = (
        f".func fill{suffix}/3 -> 0, {_in_range(0, end)}, get 1, PUSH {MASK // 0xFF}, MUL, DUP, PUSH 32, SHL, OR,"
        f"set 1, {_FILLING}, RET, {_OUTSIDE}"
    )
    return {f"copy{suffix}": _lines(copy), f"fill{suffix}": _lines(fill)}


_OUTSIDE = "outside:, MSIZE, LOAD u8, ABORT"  # the LOAD traps
_SIZES = ((8, "i64"), (1, "u8"))
_UPWARDS = ", ".join(
    _while_left(f"up{size}", size, f"get 0, get 1, LOAD {mode}, STORE {mode}, {_move(0, size)}, {_move(1, size)}")
    for size, mode in _SIZES
)
_DOWNWARDS = ", ".join(
    _while_left(f"down{size}", size, f"get 0, get 2, ADD, get 1, get 2, ADD, LOAD {mode}, STORE {mode}")
    for size, mode in _SIZES
)
_FILLING = ", ".join(
    _while_left(f"fill{size}", size, f"get 0, get 2, ADD, get 1, STORE {mode}") for size, mode in _SIZES
)
_HALVING = ", ".join(
    f"get 0, PUSH {1 << (32 - bits)}, GTE, JNZ top{bits},"
    f"PUSH {bits}, ADD, get 0, PUSH {1 << bits}, MUL, set 0, top{bits}:"
    for bits in (16, 8, 4, 2, 1)
)
_PLACE_OF_BIT = ", ".join(
    f"get 0, PUSH {mask}, AND, JZ not{place}, PUSH {place}, ADD, not{place}:"
    for place, mask in ((16, 0xFFFF0000), (8, 0xFF00FF00), (4, 0xF0F0F0F0), (2, 0xCCCCCCCC), (1, 0xAAAAAAAA))
)
_UPPER, _LOWER = "get 0, PUSH 32, SHR", f"get 0, PUSH {MASK}, AND"
_MOVING_ENDS = ", ".join(f"PUSH {4 * width}, DUP, LOAD u32, get 0, ADD, STORE u32" for width in WIDTHS)

ROUTINES: Final = {
    "clz": _lines(f".func clz/1 -> 1, get 0, PUSH 0, EQ, {_HALVING}, RET"),
    "ctz": _lines(
        f".func ctz/1 -> 1, get 0, DUP, NEG, AND, set 0, get 0, PUSH 0, EQ, PUSH 32, MUL, {_PLACE_OF_BIT}, RET"
    ),
    "popcnt": _lines(
        f".func popcnt/1 -> 1, get 0, DUP, PUSH 1, SHR, PUSH {0x55555555}, AND, SUB, set 0,"
        f"get 0, PUSH {0x33333333}, AND, get 0, PUSH 2, SHR, PUSH {0x33333333}, AND, ADD,"
        f"PUSH 17, MUL, PUSH {0xF0F0F0F0}, AND, PUSH {0x01010101}, MUL, PUSH 28, SHR, PUSH 63, AND, RET"
    ),
    **_bulk_routines("", "MSIZE"),
    **_bulk_routines("_growing", "PUSH 0, LOAD u32"),
    # The parameters are the pages to add, the module's maximum, and the maximum that fits in the contract.
    "grow": _lines(
        f".func grow/3 -> 1 locals 4, PUSH {PAGES_ADDRESS}, LOAD u32, DUP, get 0, ADD, set 3,"
        f"get 3, get 1, LTE, JNZ allowed, POP, PUSH {MASK}, RET, allowed:,"
        f"get 3, get 2, LTE, JNZ fits, {STOP}memory.grow beyond 16 MiB, fits:,"
        f"PUSH {PAGES_ADDRESS}, get 3, STORE u32, get 0, PUSH 65536, MUL, set 0, {_MOVING_ENDS}, RET"
    ),
    "clz64": _lines(
        f".func clz64/1 -> 1, {_UPPER}, DUP, JZ lower, CALL clz, RET, lower:, get 0, CALL clz, ADD, PUSH 32, ADD, RET"
    ),
    "ctz64": _lines(
        f".func ctz64/1 -> 1, {_LOWER}, DUP, JZ upper, CALL ctz, RET, upper:, {_UPPER}, CALL ctz, ADD, PUSH 32, ADD,RET"
    ),
    "popcnt64": _lines(f".func popcnt64/1 -> 1, {_UPPER}, CALL popcnt, {_LOWER}, CALL popcnt, ADD, RET"),
    # A signed lower half times an upper half always fits a cell, even after a 32-bit number is added.
    "multiply": [
        *_lines(
            f".func multiply/2 -> 1 locals 4, get 0, get 1, OR, PUSH {-SIGN}, AND, JNZ large, get 0, get 1, MUL, RET,"
            f"large:, {_split(0)}, {_split(1)}, get 0, get 3, MUL, PUSH {MASK}, AND, get 1, get 2, MUL, ADD,"
            "PUSH 32, SHL, get 0, get 1, MUL"
        ),
        *wrapping_lines("ADD", "sum"),
        "RET",
    ],
    # Returns the unsigned quotient and remainder. With a divisor of 2^63 or more, the quotient is 0 or 1. A dividend of
    # 2^63 or more is halved, and its last bit is brought down as in long division.
    "divide": _lines(
        ".func divide/2 -> 2 locals 4, get 1, PUSH 0, LT, JNZ huge, get 0, PUSH 0, LT, JNZ halve,"
        "get 0, get 1, DIV, DUP, set 2, get 0, get 2, get 1, MUL, SUB, RET,"
        "huge:, get 0, PUSH 0, LT, get 0, get 1, GTE, AND, DUP, set 2, get 0, get 2, get 1, MUL, SUB, RET,"
        "halve:, get 0, PUSH 1, SHR, DUP, get 1, DIV, DUP, set 2, get 1, MUL, SUB, set 3, get 2, PUSH 1, SHL,"
        "get 3, get 0, PUSH 1, AND, ADD, get 1, get 3, SUB, SUB, DUP, set 3, PUSH 0, LT, JNZ less,"
        "PUSH 1, OR, get 3, RET, less:, get 3, get 1, ADD, RET"
    ),
}
