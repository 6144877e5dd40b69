"""Compiles loops. The test runs once on entry and then after the body, so that an iteration needs only one jump."""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorate.language.compiler import conditions, expressions, sequences
from quorate.language.compiler.scope import Loop, NameScope
from quorate.language.compiler.syntax import at, call, is_name, library_call, read, stored_names
from quorate.language.compiler.value_types import Declared, Kind
from quorate.language.opcodes import Op


def statement(scope: NameScope, node: ast.stmt) -> bool:
    """Compile `node` if it is `while`, `for`, `break` or `continue`, and return whether it was."""
    if isinstance(node, ast.While):
        _while(scope, node)
    elif isinstance(node, ast.For):
        _for(scope, node)
    elif isinstance(node, ast.Break):
        loop = scope.loops[-1]
        loop.broken.extend([scope.assigned] if scope.code.alive else [])
        scope.code.jump(Op.JMP, loop.end)
    elif isinstance(node, ast.Continue):
        scope.code.jump(Op.JMP, scope.loops[-1].again)
    else:
        return False
    return True


def _heap_mark(scope: NameScope, node: ast.While | ast.For) -> ast.expr | None:
    """Save the heap's fill level, so that each iteration can free the previous one's bytes. Return None if it must not.

    Freeing is unsafe if the loop reassigns a bytes variable (it takes two `cells`) that was set before the loop: only
    such a variable can carry bytes from one iteration to the next. A library's loops (in a named module) never free.
    """
    if not scope.has_heap or scope.module.name:
        return None
    carried = scope.assigned.intersection(stored_names(node), scope.variables)
    if any(scope.variables[name].kind.cells == 2 for name in carried):
        return None
    return expressions.held(scope, at(node, library_call("heap.used")))


def _compile_body(scope: NameScope, node: ast.While | ast.For, loop: Loop, mark: ast.expr | None) -> None:
    if mark is not None:
        expressions.expression(scope, at(node, library_call("heap.release", mark)))
    scope.loops.append(loop)
    scope.block(scope, node.body)
    scope.loops.pop()
    scope.code.mark(loop.again)


def _else(scope: NameScope, node: ast.While | ast.For, loop: Loop, done: int) -> None:
    """Compile the `else` block and the end of a loop. `done` is the label for leaving it without a `break`."""
    if node.orelse:
        scope.code.mark(done)
        scope.block(scope, node.orelse)
        scope.merge([scope.here, *loop.broken])
    scope.code.mark(loop.end)


def _while(scope: NameScope, node: ast.While) -> None:
    loop = Loop(scope.code.label(), scope.code.label(), [])
    body = scope.code.label()
    done = scope.code.label() if node.orelse else loop.end
    conditions.jump(scope, node.test, done, False)
    mark = _heap_mark(scope, node)
    before = scope.assigned
    scope.code.mark(body)
    _compile_body(scope, node, loop, mark)
    scope.assigned = before
    conditions.jump(scope, node.test, body, True)
    _else(scope, node, loop, done)
    if scope.fold(node.test):
        scope.merge(loop.broken)


class _Range(NamedTuple):
    """The bounds and step of a `range` loop. `sure` is true if the loop is known to run at least once."""

    start: ast.expr
    stop: ast.expr
    step: int
    sure: bool


def _range(scope: NameScope, node: ast.For) -> _Range | None:
    """Return the range of a `for` loop, or None unless it iterates over a `range` with a constant step."""
    if not isinstance(node.iter, ast.Call) or not is_name(node.iter.func, "range"):
        return None
    start, stop, stride = sequences.range_bounds(scope, node.iter)
    step = scope.fold(stride)
    if not isinstance(step, int):
        return None
    first, last = scope.fold(start), scope.fold(stop)
    known = isinstance(first, int) and isinstance(last, int)
    return _Range(start, stop, step, known and bool(range(int(first or 0), int(last or 0), step)))


def _stored(body: Sequence[ast.stmt]) -> set[str]:
    """Return the names that `body` assigns to."""
    return {name for one in body for name in stored_names(one)}


def _read_elsewhere(root: ast.AST, loop: ast.For, name: str) -> Iterator[ast.Name]:
    """Yield the reads of `name` outside of `loop`, except in other loops that have it as their loop variable."""
    for child in ast.iter_child_nodes(root):
        inside = isinstance(root, ast.For) and child in root.body
        own = isinstance(root, ast.For) and isinstance(root.target, ast.Name) and root.target.id == name
        if inside and own and (root is loop or loop not in ast.walk(root)):
            continue
        if isinstance(child, ast.Name) and child.id == name and not _is_target(root, child):
            yield child
        yield from _read_elsewhere(child, loop, name)


def _is_target(root: ast.AST, child: ast.Name) -> bool:
    return isinstance(child.ctx, ast.Store) and not isinstance(root, ast.AugAssign)


def _by_index(scope: NameScope, node: ast.For) -> ast.For:
    """Rewrite a loop over a sequence as a loop over its indices."""
    over = sequences.indexed(scope, node.iter)
    index = scope.hidden(node, Kind.INT)
    scope.naturals.names.add(index)
    body = node.body
    if not is_name(node.target, scope.discarded):
        body = [ast.Assign([node.target], over.item(read(index))), *body]
    return at(node, ast.For(ast.Name(index, ast.Store()), call("range", over.length), body, node.orelse))


def _for(scope: NameScope, node: ast.For) -> None:
    over = _range(scope, node)
    if over is None or not isinstance(node.target, ast.Name):
        _for(scope, _by_index(scope, node))
        return
    name = node.target.id
    expressions.wanted(scope, over.start, Kind.INT, "a bound")
    stop = _kept_stop(scope, node, over.stop)
    if name not in scope.variables:
        scope.declare(node.target, name, Declared(Kind.INT))
    if not Kind.INT.accepts(scope.variables[name].kind):
        raise scope.error(
            node.target,
            f"the loop variable {name} is {scope.variables[name].kind}, but has to be int",
            "use another name for the loop variable",
        )
    counter = scope.hidden(node, Kind.INT) if name in _stored(node.body) or _restricted(scope, name) else name
    loop = Loop(scope.code.label(), scope.code.label(), [])
    body = scope.code.label()
    never = scope.code.label()
    done = scope.code.label() if node.orelse else loop.end
    mark = _heap_mark(scope, node)
    if not over.sure:
        scope.code.op(Op.DUP)
        _test(scope, stop, over.step)
        scope.code.jump(Op.JZ, never)
    before = scope.assigned
    scope.code.store(scope.variables[counter].slot)
    scope.code.mark(body)
    _begin_iteration(scope, node.target, counter)
    _compile_body(scope, node, loop, mark)
    _advance_counter(scope, counter, stop, over.step)
    scope.code.jump(Op.JNZ, body)
    if counter == name and next(_read_elsewhere(scope.function.node, node, name), None) is not None:
        _step_back(scope, counter, over.step)
    scope.code.jump(Op.JMP, done)
    if scope.code.mark(never):
        scope.code.op(Op.POP)
    scope.assigned = before
    _else(scope, node, loop, done)


def _restricted(scope: NameScope, name: str) -> bool:
    """Return whether the variable is a `nat` (non-negative) or `bool`, and so cannot be the loop's unchecked
    counter."""
    variable = scope.variables[name]
    return variable.natural or variable.kind is Kind.BOOL


def _kept_stop(scope: NameScope, node: ast.For, stop: ast.expr) -> ast.expr:
    """Return the bound to test in each iteration: `stop` itself if the loop cannot change it, or else a copy."""
    assert isinstance(node.target, ast.Name)
    is_local = isinstance(stop, ast.Name) and stop.id in scope.variables
    changed = _stored(node.body) | {node.target.id}
    if scope.fold(stop) is not None or (is_local and isinstance(stop, ast.Name) and stop.id not in changed):
        _check_bound(scope, stop)
        return stop
    expressions.wanted(scope, stop, Kind.INT, "a bound")
    name = scope.hidden(stop, Kind.INT)
    scope.code.store(scope.variables[name].slot)
    return ast.copy_location(ast.Name(name, ast.Load()), stop)


def _check_bound(scope: NameScope, stop: ast.expr) -> None:
    """Raise CompileError if the bound `stop` is not an int."""
    if isinstance(scope.fold(stop), bytes):
        raise scope.error(stop, "a bound has to be int, and this is bytes")
    if isinstance(stop, ast.Name) and stop.id in scope.variables and scope.variables[stop.id].kind.cells == 2:
        raise scope.error(stop, f"a bound has to be int, and this is {scope.variables[stop.id].kind}")


def _test(scope: NameScope, stop: ast.expr, step: int) -> None:
    """Emit code that replaces the counter on the stack with whether it is still before the bound."""
    expressions.wanted(scope, stop, Kind.INT, "a bound")
    scope.code.op(Op.LT if step > 0 else Op.GT)


def _begin_iteration(scope: NameScope, target: ast.Name, counter: str) -> None:
    variable = scope.variables[target.id]
    if counter != target.id:
        scope.code.load(scope.variables[counter].slot)
        if variable.natural:
            expressions.test_natural(scope)
        scope.code.store(variable.slot)
    scope.assigned |= {target.id}


def _advance_counter(scope: NameScope, counter: str, stop: ast.expr, step: int) -> None:
    slot = scope.variables[counter].slot
    scope.code.load(slot)
    scope.code.push(abs(step))
    scope.code.ops(Op.ADD if step > 0 else Op.SUB, Op.DUP)
    scope.code.store(slot)
    _test(scope, stop, step)


def _step_back(scope: NameScope, counter: str, step: int) -> None:
    """Undo the counter's final step, so that it keeps the value of the last iteration, as in Python."""
    slot = scope.variables[counter].slot
    scope.code.load(slot)
    scope.code.push(abs(step))
    scope.code.op(Op.SUB if step > 0 else Op.ADD)
    scope.code.store(slot)
