"""The instructions that become a function of their own. A contract gets only those that it calls."""

from __future__ import annotations

from typing import Final

from quorate.execute.contract_wasm.to_bytecode.operands import MASK


def _lines(text: str) -> list[str]:
    """Instructions are separated by commas. `get n` and `set n` are short for the local n."""
    return [line.strip().replace("get", "LOAD local").replace("set", "STORE local") for line in text.split(",")]


def _move(local: int, by: int) -> str:
    return f"get {local}, PUSH {by}, ADD, set {local}"


def _while_left(label: str, size: int, step: str) -> str:
    """Repeats `step` while local 2 counts at least `size` bytes. It counts them off first."""
    test = f"{label}:, get 2, PUSH {size}, LT, JNZ {label}_done"
    return f"{test}, {_move(2, -size)}, {step}, JMP {label}, {label}_done:"


def _in_range(local: int) -> str:
    return f"get {local}, get 2, ADD, MSIZE, GT, JNZ outside"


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
    "copy": _lines(
        f".func copy/3 -> 0, {_in_range(0)}, {_in_range(1)}, get 0, get 1, GT, JNZ downwards,"
        f"{_UPWARDS}, RET, downwards:, {_DOWNWARDS}, RET, {_OUTSIDE}"
    ),
    "fill": _lines(
        f".func fill/3 -> 0, {_in_range(0)}, get 1, PUSH {MASK // 0xFF}, MUL, DUP, PUSH 32, SHL, OR, set 1,"
        f"{_FILLING}, RET, {_OUTSIDE}"
    ),
}
