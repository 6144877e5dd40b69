"""Translates the bytecode of each supported Python into one set of instructions, which is close to that of Python 3.11.

The estimates in this package recognize short sequences of instructions, and newer Pythons rename, fuse and insert some.
An instruction that is not listed here becomes `UNKNOWN`, which the estimates count as a possible write.
"""

from __future__ import annotations

import dis
from collections.abc import Iterator
from types import CodeType
from typing import Any, NamedTuple

Position = tuple[int, int]
"""A line and a column of the source."""

UNKNOWN = "UNKNOWN"
_RENAMED = {
    "CALL_FUNCTION_EX": "CALL",
    "CALL_KW": "CALL",
    "LOAD_CLASSDEREF": "LOAD_DEREF",
    "LOAD_FAST_BORROW": "LOAD_FAST",
    "LOAD_FAST_CHECK": "LOAD_FAST",
    "LOAD_FROM_DICT_OR_DEREF": "LOAD_DEREF",
    "LOAD_FROM_DICT_OR_GLOBALS": "LOAD_NAME",
    "LOAD_METHOD": "LOAD_ATTR",
    "LOAD_SMALL_INT": "LOAD_CONST",
}
_FUSED = {
    "LOAD_FAST_BORROW_LOAD_FAST_BORROW": ("LOAD_FAST", "LOAD_FAST"),
    "LOAD_FAST_LOAD_FAST": ("LOAD_FAST", "LOAD_FAST"),
    "STORE_FAST_LOAD_FAST": ("STORE_FAST", "LOAD_FAST"),
    "STORE_FAST_STORE_FAST": ("STORE_FAST", "STORE_FAST"),
}
_OMITTED_NAMES = "END_FOR EXTENDED_ARG LOAD_FAST_AND_CLEAR NOT_TAKEN POP_ITER PRECALL PUSH_NULL TO_BOOL"
_KEPT_NAMES = """
    ASYNC_GEN_WRAP BEFORE_ASYNC_WITH BEFORE_WITH BINARY_OP BINARY_SLICE BINARY_SUBSCR BUILD_CONST_KEY_MAP
    BUILD_INTERPOLATION BUILD_LIST BUILD_MAP BUILD_SET BUILD_SLICE BUILD_STRING BUILD_TEMPLATE BUILD_TUPLE CALL
    CALL_INTRINSIC_1 CALL_INTRINSIC_2 CHECK_EG_MATCH CHECK_EXC_MATCH CLEANUP_THROW COMPARE_OP CONTAINS_OP CONVERT_VALUE
    COPY COPY_FREE_VARS DELETE_ATTR DELETE_DEREF DELETE_FAST DELETE_GLOBAL DELETE_NAME DELETE_SUBSCR DICT_MERGE
    DICT_UPDATE END_ASYNC_FOR END_SEND FORMAT_SIMPLE FORMAT_VALUE FORMAT_WITH_SPEC FOR_ITER GET_AITER GET_ANEXT
    GET_AWAITABLE GET_ITER GET_LEN GET_YIELD_FROM_ITER IMPORT_FROM IMPORT_NAME IMPORT_STAR IS_OP JUMP_BACKWARD
    JUMP_BACKWARD_NO_INTERRUPT JUMP_FORWARD JUMP_IF_FALSE_OR_POP JUMP_IF_TRUE_OR_POP KW_NAMES LIST_APPEND LIST_EXTEND
    LIST_TO_TUPLE LOAD_ASSERTION_ERROR LOAD_ATTR LOAD_BUILD_CLASS LOAD_CLOSURE LOAD_COMMON_CONSTANT LOAD_CONST
    LOAD_DEREF LOAD_FAST LOAD_GLOBAL LOAD_LOCALS LOAD_NAME LOAD_SPECIAL MAKE_CELL MAKE_FUNCTION MAP_ADD MATCH_CLASS
    MATCH_KEYS MATCH_MAPPING MATCH_SEQUENCE NOP POP_EXCEPT POP_JUMP_BACKWARD_IF_FALSE POP_JUMP_BACKWARD_IF_NONE
    POP_JUMP_BACKWARD_IF_NOT_NONE POP_JUMP_BACKWARD_IF_TRUE POP_JUMP_FORWARD_IF_FALSE POP_JUMP_FORWARD_IF_NONE
    POP_JUMP_FORWARD_IF_NOT_NONE POP_JUMP_FORWARD_IF_TRUE POP_JUMP_IF_FALSE POP_JUMP_IF_NONE POP_JUMP_IF_NOT_NONE
    POP_JUMP_IF_TRUE POP_TOP PREP_RERAISE_STAR PRINT_EXPR PUSH_EXC_INFO RAISE_VARARGS RERAISE RESUME RETURN_GENERATOR
    RETURN_VALUE SEND SETUP_ANNOTATIONS SET_ADD SET_FUNCTION_ATTRIBUTE SET_UPDATE STORE_ATTR STORE_DEREF STORE_FAST
    STORE_GLOBAL STORE_NAME STORE_SLICE STORE_SUBSCR SWAP UNARY_INVERT UNARY_NEGATIVE UNARY_NOT UNARY_POSITIVE UNPACK_EX
    UNPACK_SEQUENCE WITH_EXCEPT_START YIELD_VALUE
"""
_OMITTED = frozenset(_OMITTED_NAMES.split())
_KEPT = frozenset(_KEPT_NAMES.split())
_OPERANDS_FROM_TARGET = {
    "BINARY_OP": 2,
    "BINARY_SLICE": 3,
    "BINARY_SUBSCR": 2,
    "DELETE_ATTR": 1,
    "DELETE_SUBSCR": 2,
    "LOAD_ATTR": 1,
    "PUSH_NULL": 1,
    "STORE_ATTR": 1,
    "STORE_SLICE": 3,
    "STORE_SUBSCR": 2,
}
"""For `a.b`, `a[b]`, `a + b` and `a(b)`, how many values are on the stack from `a` upwards."""


class Instruction(NamedTuple):
    """An instruction, with the start of its expression in the source."""

    opname: str
    argval: Any
    argrepr: str
    offset: int
    start: Position


def list_instructions(code: CodeType) -> list[Instruction]:
    """Return the instructions of the code, without those of its inner functions."""
    steps = list(dis.get_instructions(code))
    saved = {(_start(step), step.argval) for step in steps if step.opname == "LOAD_FAST_AND_CLEAR"}
    translated = [each for place in range(len(steps)) for each in _translate(steps, place)]
    # After an inlined comprehension, Python restores the variables that it has saved. That assigns nothing new.
    return [each for each in translated if each.opname != "STORE_FAST" or (each.start, each.argval) not in saved]


def find_comprehensions(code: CodeType) -> dict[Position, Position]:
    """Return the end of each comprehension by its start, if Python has inlined it, as it does from version 3.12."""
    ends = {}
    for step in dis.get_instructions(code):
        if step.opname == "LOAD_FAST_AND_CLEAR" and step.positions:
            ends[_start(step)] = (step.positions.end_lineno or 0, step.positions.end_col_offset or 0)
    return ends


def _translate(steps: list[dis.Instruction], place: int) -> Iterator[Instruction]:
    step = steps[place]
    opname = _RENAMED.get(step.opname, step.opname)
    plain = Instruction(opname, step.argval, step.argrepr, step.offset, _start(step))
    if opname in _OMITTED or (opname == "POP_TOP" and steps[place - 1].opname == "END_FOR"):
        return
    if opname in _KEPT:
        yield plain
    elif opname == "RETURN_CONST":
        yield plain._replace(opname="LOAD_CONST")
        yield plain._replace(opname="RETURN_VALUE", argval=None)
    elif opname == "LOAD_SUPER_ATTR":  # `self` is loaded just before, but is an argument of `super`
        yield plain._replace(opname="NOP", argval=None, start=_start(steps[place - 1]))
        yield plain._replace(opname="LOAD_ATTR")
    elif opname in _FUSED:
        first, second = _FUSED[opname]
        yield plain._replace(opname=first, argval=step.argval[0])
        start = _find_second_start(steps, place) if second == "LOAD_FAST" else plain.start
        yield plain._replace(opname=second, argval=step.argval[1], start=start)
    else:
        operands = step.argval if isinstance(step.argval, tuple) else (step.argval,)
        names = tuple(operand for operand in operands if isinstance(operand, str))
        load = "LOAD_FAST" if step.opcode in dis.haslocal else "LOAD_NAME"
        yield from (plain._replace(opname=load, argval=name) for name in names)
        yield plain._replace(opname=UNKNOWN, argval=names)


def _find_second_start(steps: list[dis.Instruction], place: int) -> Position:
    """Return a position for the variable that a fused instruction loads last. Python keeps only that of its first half.

    If the variable begins an expression such as `rows[0]`, the instruction that completes it has the position.
    Otherwise it is enough to know that the variable follows the first half.
    """
    depth = 1  # the number of values on the stack, from the variable upwards
    resumes_at = 0
    for step in steps[place + 1 :]:
        if step.offset < resumes_at:
            continue
        if _OPERANDS_FROM_TARGET.get(step.opname) == depth:
            return _start(step)
        if step.opname == "JUMP_FORWARD":  # only one branch of a conditional expression leaves a value
            resumes_at = step.argval
        effect = dis.stack_effect(step.opcode, step.arg, jump=False)
        depth += effect
        if depth < 1 or (depth == 1 and effect < 0 and not step.opname.startswith(("POP_", "STORE_"))):
            break
    line, column = _start(steps[place])
    return line, column + 1


def _start(step: dis.Instruction) -> Position:
    positions = step.positions or dis.Positions()
    return positions.lineno or 0, positions.col_offset or 0
