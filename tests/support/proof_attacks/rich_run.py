"""One short run that gives work to every table, in each of its ways."""

from __future__ import annotations

from functools import cache

from tests.support.proof_lab import Case

from quorate.language.assembler import assemble
from quorate.language.host import Call

_CODE = """.memory 64, .data "a memory with something in it", .func f(x: int) -> 1
LOAD local 0, PUSH -77777777777, MUL, PUSH 123456789012345, ADD, PUSH 9, SUB, PUSH 1000, DIV, PUSH 7, SHR
PUSH 255, OR, PUSH -3, XOR, PUSH -256, AND, CALL g, STORE local 0
PUSH 13, LOAD local 0, STORE i64, PUSH 7, LOAD local 0, STORE u16, PUSH 6, LOAD u32, PUSH 17, LOAD u8, LT, POP
PUSH 33554432, PUSH 1, GT, POP, PUSH 64, LOAD u8, RET
.func g/1 -> 1, LOAD local 0, NEG, RET"""


@cache
def rich_case(*, hidden: bool) -> Case:
    return Case.of(assemble(_CODE.replace(", ", "\n")), Call("f", (4321,)), ("x",) if hidden else ())
