"""Compiles indexing, slicing and item assignment of bytes with Python's bounds. A bad index aborts the run."""

from __future__ import annotations

import ast

from quorate.language.compiler import expressions, sequences
from quorate.language.compiler.emit import Symbol
from quorate.language.compiler.scope import BYTE_RANGE, INDEX_RANGE, NameScope
from quorate.language.compiler.value_types import Kind, Pushed
from quorate.language.opcodes import Mode, Op

BYTE_MAX = 255


def subscript(scope: NameScope, node: ast.Subscript) -> Pushed:
    if isinstance(node.value, ast.Name) and node.value.id == "state":
        return _entry(scope, node)
    if scope.is_of_tuple(node):
        return expressions.expression(scope, sequences.written_out(scope, node))
    if isinstance(node.slice, ast.Slice):
        return _part(scope, node, node.slice)
    place(scope, node, Kind.BYTES)
    scope.code.op(Op.LOAD, Mode.U8)
    return Pushed(Kind.INT)


def _entry(scope: NameScope, node: ast.Subscript) -> Pushed:
    """Compile `state[key]`. The key is tested here, so that a KeyError points to the contract's own line."""
    scope.require_state(node)
    expressions.wanted(scope, node.slice, Kind.BYTES, "a key")
    scope.code.ops(Op.OVER, Op.OVER)
    expressions.test_key(scope, Op.GTE)
    scope.abort_unless(scope.layout.abort_text("KeyError: the state has no such key"))
    expressions.push_constant(scope, b"")
    scope.code.op(Op.CALL, scope.prelude("entry_or", "heap"))
    return Pushed(Kind.BYTES)


def _constant_place(scope: NameScope, node: ast.Subscript) -> int | None:
    """Return the offset for a constant, in-range index into a module-level buffer, or else None."""
    index = scope.fold(node.slice)
    if not isinstance(node.value, ast.Name) or node.value.id in scope.variables or not isinstance(index, int):
        return None
    size = scope.module.buffers.get(node.value.id, 0)
    return index + size * (index < 0) if -size <= index < size else None


def place(scope: NameScope, node: ast.Subscript, kind: Kind) -> None:
    """Push the address of the byte that `node` indexes."""
    known = _constant_place(scope, node)
    if known is not None and isinstance(node.value, ast.Name):
        name = f"{scope.module.name}:{node.value.id}"
        size = scope.module.buffers[node.value.id]
        scope.code.push(Symbol(scope.layout.buffer(name, size), known))
        return
    expressions.wanted(scope, node.value, kind, "what is indexed")
    expressions.wanted(scope, node.slice, Kind.INT, "an index")
    if not scope.naturals.holds(node.slice):
        scope.code.op(Op.CALL, scope.prelude("item_address"))
        return
    scope.code.ops(Op.SWAP, Op.OVER, Op.GT)
    scope.abort_unless(INDEX_RANGE)
    scope.code.op(Op.ADD)


def write(scope: NameScope, target: ast.Subscript, value: ast.expr) -> None:
    """Compile `BUFFER[index] = value`. The value is computed first, as in Python."""
    expressions.wanted(scope, value, Kind.INT, "a byte")
    if not _is_byte(scope, value):
        scope.code.ops(Op.DUP, Op.DUP)
        scope.code.push(BYTE_MAX)
        scope.code.ops(Op.AND, Op.EQ)
        scope.abort_unless(BYTE_RANGE)
    place(scope, target, Kind.BUFFER)
    scope.code.op(Op.SWAP)
    scope.code.op(Op.STORE, Mode.U8)


def _is_byte(scope: NameScope, node: ast.expr) -> bool:
    """Return whether `node` is known to be from 0 to 255."""
    value = scope.fold(node)
    if value is not None:
        return isinstance(value, int) and 0 <= value <= BYTE_MAX
    if isinstance(node, ast.Subscript):
        return not isinstance(node.slice, ast.Slice) and not scope.is_of_tuple(node)
    if isinstance(node, ast.Call):
        return isinstance(node.func, ast.Name) and scope.module.builtins.get(node.func.id) == "u8"
    if isinstance(node, ast.Compare):
        return True
    if isinstance(node, ast.BinOp):
        right = scope.fold(node.right)
        known = isinstance(right, int)
        if isinstance(node.op, ast.BitAnd):
            return (known and _is_byte(scope, node.right)) or _is_byte(scope, node.left)
        return known and isinstance(node.op, ast.Mod) and 0 < int(right or 0) <= BYTE_MAX + 1
    return False


def _part(scope: NameScope, node: ast.Subscript, bounds: ast.Slice) -> Pushed:
    if bounds.step is not None:
        raise scope.error(
            bounds.step, "a slice with a step is outside the subset of Python that contracts support", "write a loop"
        )
    value = expressions.wanted(scope, node.value, Kind.BYTES, "what is cut")
    given = [bound for bound in (bounds.lower, bounds.upper) if bound is not None]
    for bound in given:
        expressions.wanted(scope, bound, Kind.INT, "a bound")
    if all(map(scope.naturals.holds, given)):
        _cut(scope, bounds)
    elif len(given) == 2:
        scope.code.op(Op.CALL, scope.prelude("part"))
    else:
        scope.code.op(Op.CALL, scope.prelude("part_from" if bounds.upper is None else "part_to"))
    return Pushed(value.kind, _known_size(scope, value, bounds))


def _cut(scope: NameScope, bounds: ast.Slice) -> None:
    """Compile a slice whose bounds are known not to be negative (`naturals`): shorten the length, then move the
    start."""
    if bounds.lower is not None and bounds.upper is not None:
        scope.code.ops(Op.ROT, Op.MIN, Op.SWAP)
    elif bounds.upper is not None:
        scope.code.op(Op.MIN)
    if bounds.lower is not None:
        scope.code.ops(Op.OVER, Op.MIN, Op.SWAP, Op.OVER, Op.SUB, Op.ROT, Op.ROT, Op.ADD, Op.SWAP)


def _known_size(scope: NameScope, value: Pushed, bounds: ast.Slice) -> int:
    """Return the length of the slice if it is known at compile time, or else -1."""
    lower = scope.fold(bounds.lower) if bounds.lower is not None else 0
    upper = scope.fold(bounds.upper) if bounds.upper is not None else value.size
    if value.size < 0 or not isinstance(lower, int) or not isinstance(upper, int):
        return -1
    return len(range(value.size)[lower:upper])
