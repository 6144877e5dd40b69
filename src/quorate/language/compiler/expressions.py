"""Compiles expressions. The emitted code leaves the value on the stack, and the functions here return its kind."""

from __future__ import annotations

import ast
from typing import Final

from quorate.language.compiler.builtin_names import BUILTINS
from quorate.language.compiler.constants import Constant
from quorate.language.compiler.emit import Symbol
from quorate.language.compiler.module import Field
from quorate.language.compiler.scope import NOT_NATURAL, NameScope
from quorate.language.compiler.subset import outside, too_large
from quorate.language.compiler.syntax import assign, at, read
from quorate.language.compiler.value_types import Declared, Kind, Pushed, kind_of_constant
from quorate.language.opcodes import Mode, Op

INT_BYTES: Final = 8
_SCRATCH: Final = "$scratch"


def expression(scope: NameScope, node: ast.expr) -> Pushed:
    """Push the value of `node`."""
    scope.code.line = getattr(node, "lineno", scope.code.line)
    value = scope.fold(node)
    if value is not None:
        return push_constant(scope, value)
    form = scope.forms.get(type(node))
    if form is None:
        raise _no_form(scope, node)
    return form(scope, node)


def _no_form(scope: NameScope, node: ast.expr) -> Exception:
    if not isinstance(node, ast.Constant):
        return outside(scope.module.file, node)
    if isinstance(node.value, int):
        return too_large(scope.module.file, node)
    if isinstance(node.value, str):
        return _text_as_value(scope, node)
    if isinstance(node.value, float):
        return scope.error(
            node,
            "a float is outside the subset of Python that contracts support",
            "count in smaller units, such as cents",
        )
    return scope.error(node, f"`{ast.unparse(node)}` is not a value in a contract", "use an int or bytes, such as 0")


def _text_as_value(scope: NameScope, node: ast.expr) -> Exception:
    return scope.error(node, "a str can only be used in `assert` and `raise`", "move it there, or write b'text'")


def held(scope: NameScope, node: ast.expr) -> ast.expr:
    """Evaluate `node` once, and return a constant or temporary variable (`hidden`) that can be reused in its place."""
    if scope.fold(node) is not None:
        return node
    value = hold_top(scope, node, expression(scope, node).kind)
    if scope.naturals.holds(node):
        scope.naturals.names.add(value.id)
    return value


def hold_top(scope: NameScope, node: ast.expr, kind: Kind) -> ast.Name:
    """Move the value on top of the stack into a temporary variable, and return that variable."""
    if kind is Kind.NONE:
        raise scope.error(node, "this expression has no value", "call it in a line of its own")
    hidden = scope.hidden(node, kind)
    scope.code.store(scope.variables[hidden].slot, kind)
    return at(node, read(hidden))


def kind_of(scope: NameScope, node: ast.expr) -> Kind:
    """Return the kind of a node that `held` returned."""
    value = scope.fold(node)
    if value is not None:
        return kind_of_constant(value)
    assert isinstance(node, ast.Name)
    return scope.variables[node.id].kind


def push_constant(scope: NameScope, value: Constant) -> Pushed:
    if isinstance(value, bytes):
        scope.code.push(Symbol(scope.layout.constant(value)))
        scope.code.push(len(value))
        return Pushed(Kind.BYTES, len(value))
    scope.code.push(int(value))
    return Pushed(Kind.BOOL if isinstance(value, bool) else Kind.INT)


def wanted(scope: NameScope, node: ast.expr, kind: Kind, what: str) -> Pushed:
    """Push the value of `node`. Raises CompileError, which calls the value `what`, if it is not of `kind`."""
    value = expression(scope, node)
    if not kind.accepts(value.kind):
        fix = conversion(scope, kind, value.kind)
        raise scope.error(node, f"{what} has to be {kind}, and this is {value.kind}", fix)
    return value


def conversion(scope: NameScope, kind: Kind, given: Kind) -> str:
    """Return advice on converting `given` to `kind`. For state values it names the byte order, as Python's differs."""
    if (kind, given) == (Kind.BOOL, Kind.INT):
        return "compare it: `x != 0`"
    if (kind, given) == (Kind.BUFFER, Kind.BYTES):
        return "only a buffer is written to; declare a variable that holds both as `name: bytes`"
    if given is Kind.NONE:
        return "return a value from the function"
    fix = "int.from_bytes(data" if kind.cells == 1 else "number.to_bytes(8"
    if "state" not in scope.module.imports:
        return f"write `{fix})`"
    return f'use `state.number` and `state.set_number` for ints in the state, or `{fix}, "little", signed=True)`'


def checked(scope: NameScope, node: ast.expr, want: Declared, what: str) -> None:
    """Push `node` as the declared type `want`. For `nat`, a non-negative int, add a run-time test where needed."""
    wanted(scope, node, want.kind, what)
    if want.natural and want.kind is Kind.INT and not scope.naturals.holds(node):
        test_natural(scope)


def test_natural(scope: NameScope) -> None:
    """Emit code that aborts the run if the int on top of the stack is negative."""
    scope.code.op(Op.DUP)
    scope.code.push(0)
    scope.code.op(Op.GTE)
    scope.abort_unless(NOT_NATURAL)


def name(scope: NameScope, node: ast.Name) -> Pushed:
    found = node.id
    variable = scope.variables.get(found)
    if variable is not None:
        scope.require_assigned(node)
        scope.code.load(variable.slot, variable.kind)
        return Pushed(variable.kind)
    if found in scope.module.buffers:
        return push_buffer(scope, found)
    if found in scope.module.fields:
        return _field(scope, scope.module.fields[found])
    if scope.is_of_tuple(node):
        raise scope.error(
            node,
            f"{found} is a constant tuple or list, which cannot be used as a value",
            "index it, loop over it, or search it by `in`",
        )
    if scope.module.text(node) is not None:
        raise _text_as_value(scope, node)
    known = found in scope.module.functions or found in BUILTINS or found in scope.module.imports
    fix = "call it" if known else "assign to it first, or import it from mhr"
    raise scope.error(node, f"{found} is not a value here", fix)


def push_buffer(scope: NameScope, name: str) -> Pushed:
    size = scope.module.buffers[name]
    scope.code.push(Symbol(scope.layout.buffer(f"{scope.module.name}:{name}", size)))
    scope.code.push(size)
    return Pushed(Kind.BUFFER, size)


def push_scratch(scope: NameScope) -> None:
    """Push the address of the eight scratch bytes through which ints in the state are read and written."""
    scope.code.push(Symbol(scope.layout.buffer(_SCRATCH, INT_BYTES)))


def load_state(scope: NameScope) -> None:
    scope.code.op(Op.LOAD, Mode.STATE)


def test_key(scope: NameScope, comparison: Op) -> None:
    """Emit code that pops a key and compares the size of its state entry with 0. A missing entry has size -1."""
    scope.code.push(0)
    scope.code.push(0)
    load_state(scope)
    scope.code.push(0)
    scope.code.op(comparison)


def _field(scope: NameScope, field: Field) -> Pushed:
    """Push the value of a state field. Its default goes into the scratch bytes, where a stored value overwrites it."""
    push_scratch(scope)
    scope.code.push(field.default)
    scope.code.op(Op.STORE, Mode.I64)
    push_constant(scope, field.key)
    return fetch_number(scope)


def fetch_number(scope: NameScope) -> Pushed:
    """Emit code that pops a key and pushes its int from the state, or the int in the scratch bytes if it has none."""
    push_scratch(scope)
    scope.code.push(INT_BYTES)
    load_state(scope)
    scope.code.op(Op.POP)
    push_scratch(scope)
    scope.code.op(Op.LOAD, Mode.I64)
    return Pushed(Kind.INT)


def attribute(scope: NameScope, node: ast.Attribute) -> Pushed:
    raise scope.error(
        node, f"{ast.unparse(node)} is not a value here", "use a dot only for constants of an imported library"
    )


def kept(scope: NameScope, node: ast.NamedExpr) -> Pushed:
    """Compile `name := value`. Names that begin with `$` are the compiler's temporaries for chained comparisons."""
    if not node.target.id.startswith("$"):
        scope.block(scope, [at(node, assign(node.target.id, node.value))])
        return name(scope, node.target)
    wanted(scope, node.value, Kind.INT, "what is compared twice")
    scope.code.op(Op.DUP)
    scope.code.store(scope.variables[node.target.id].slot)
    return Pushed(Kind.INT)
