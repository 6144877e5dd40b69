"""Compiles statements: assignments, conditionals, `return`, `assert` and `raise`. Loops are in `loops.py`."""

from __future__ import annotations

import ast
from collections.abc import Callable, Sequence
from types import EllipsisType
from typing import Any, Final

from quorate.language.compiler import byte_slices, calls, conditions, expressions, loops, sequences
from quorate.language.compiler.scope import ASSERTION, NameScope
from quorate.language.compiler.subset import outside, quoted
from quorate.language.compiler.syntax import at, is_name, read
from quorate.language.compiler.value_types import Declared, Kind, returned
from quorate.language.opcodes import Mode, Op


def function_body(scope: NameScope) -> None:
    """Compile a whole function: the checks of its arguments if it is exported, its statements, and the final RET."""
    node, signature = scope.function.node, scope.function.signature
    scope.code.line = node.lineno
    if scope.function.exported:
        for name, kind in zip(signature.names, signature.parameters, strict=True):
            _test_parameter(scope, name, kind)
    block(scope, node.body)
    if scope.code.alive and signature.results:
        raise scope.error(
            node,
            f"{node.name} may end without a value, although the function declares a return type",
            "end every path with `return`",
        )
    scope.code.op(Op.RET)


def _test_parameter(scope: NameScope, name: str, kind: Declared) -> None:
    if kind.natural and kind.kind is Kind.INT:
        scope.code.load(scope.variables[name].slot)
        expressions.test_natural(scope)
        scope.code.op(Op.POP)
    elif kind.kind is Kind.BOOL:
        test = ast.Compare(ast.Constant(0), [ast.LtE(), ast.LtE()], [read(name), ast.Constant(1)])
        block(scope, [at(scope.function.node, ast.Assert(test, ast.Constant(f"{name} is neither True nor False")))])


def block(scope: NameScope, body: Sequence[ast.stmt]) -> None:
    for node in with_inline_reason(scope, body):
        scope.code.line = node.lineno
        form = _FORMS.get(type(node))
        if form is not None:
            form(scope, node)
        elif not loops.statement(scope, node):
            raise outside(scope.module.file, node)


def _assign(scope: NameScope, node: ast.Assign) -> None:
    value = sequences.held(scope, node.value) if len(node.targets) > 1 else node.value
    for target in node.targets:
        _assign_to(scope, target, value)


def _assign_to(scope: NameScope, target: ast.expr, value: ast.expr) -> None:
    if isinstance(target, ast.Tuple):
        _assign_several(scope, target, sequences.written_out(scope, value))
    elif isinstance(target, ast.Subscript):
        _assign_item(scope, target, value)
    elif isinstance(target, ast.Name):
        _assign_name(scope, target, value)
    else:
        raise scope.error(target, f"{quoted(target)} cannot be assigned to", "assign to a name, or to `state[key]`")


def _is_field(scope: NameScope, target: ast.Name) -> bool:
    if target.id not in scope.module.fields:
        return False
    if target.id not in scope.globals:
        raise scope.error(
            target,
            f"{target.id} is a state field, and is not declared global in this function",
            f"write `global {target.id}` before",
        )
    return True


def _assign_name(scope: NameScope, target: ast.Name, value: ast.expr) -> None:
    if target.id in scope.tables:
        scope.require_tuple_assigned(value)
        scope.assigned |= {target.id}
        return
    if _is_field(scope, target):
        expressions.push_constant(scope, scope.module.fields[target.id].key)
        expressions.wanted(scope, value, Kind.INT, target.id)
        calls.store_number(scope)
        return
    variable = scope.variables.get(target.id)
    if variable is None:
        kind = expressions.expression(scope, value).kind
        if target.id in scope.variables:  # a `:=` in the value has declared it
            _receive(scope, target, kind)
            return
        _declare(scope, target, kind)
    else:
        expressions.checked(scope, value, Declared(variable.kind, variable.natural), target.id)
    _store(scope, target)


def _declare(scope: NameScope, target: ast.Name, kind: Kind) -> None:
    if kind is Kind.NONE:
        raise scope.error(
            target,
            f"there is no value for {target.id}, because the assigned expression returns nothing",
            "return one from the function",
        )
    scope.declare(target, target.id, Declared(kind))


def _store(scope: NameScope, target: ast.Name) -> None:
    variable = scope.variables[target.id]
    scope.code.store(variable.slot, variable.kind)
    scope.assigned |= {target.id}


def _assign_several(scope: NameScope, target: ast.Tuple, value: ast.expr) -> None:
    """Compile an assignment to a tuple of targets. All values are computed before the first is assigned."""
    names = [one for one in target.elts if isinstance(one, ast.Name) and one.id not in scope.module.fields]
    kept = [name.id for name in names if name.id != scope.discarded]
    any_order = len(names) == len(target.elts) and len(set(kept)) == len(kept)
    kinds: tuple[Kind, ...] = ()
    if isinstance(value, (ast.Tuple, ast.List)) and len(value.elts) == len(target.elts):
        if not any_order:
            _assign_in_order(scope, target, [sequences.held(scope, one) for one in value.elts])
            return
        kinds = tuple(_given(scope, name, one) for name, one in zip(names, value.elts, strict=True))
    elif isinstance(value, ast.Call):
        kinds = calls.results_of(scope, value)
    if len(kinds) != len(target.elts) or not isinstance(value, (ast.Tuple, ast.List, ast.Call)):
        raise scope.error(
            value, f"the assignment needs {len(target.elts)} values, one for each name", "give as many values as names"
        )
    if not any_order:
        _assign_in_order(scope, target, [expressions.hold_top(scope, value, kind) for kind in reversed(kinds)][::-1])
        return
    for name, kind in reversed(list(zip(names, kinds, strict=True))):
        _receive(scope, name, kind)


def _assign_in_order(scope: NameScope, target: ast.Tuple, values: Sequence[ast.expr]) -> None:
    for one, value in zip(target.elts, values, strict=True):
        if not is_name(one, scope.discarded):
            _assign_to(scope, one, value)


def _given(scope: NameScope, name: ast.Name, value: ast.expr) -> Kind:
    variable = scope.variables.get(name.id)
    if variable is None or name.id == scope.discarded:
        return expressions.expression(scope, value).kind
    expressions.checked(scope, value, Declared(variable.kind, variable.natural), name.id)
    return variable.kind


def _receive(scope: NameScope, name: ast.Name, kind: Kind) -> None:
    """Pop a value of `kind` into the local `name`, or discard it for `_`. A `natural` variable rejects negatives."""
    if name.id == scope.discarded:
        scope.code.pop(kind.cells)
        return
    variable = scope.variables.get(name.id)
    if variable is None:
        _declare(scope, name, kind)
    elif not variable.kind.accepts(kind):
        raise scope.error(name, f"{name.id} has to be {variable.kind}, and this is {kind}", "choose another name")
    elif variable.natural:
        expressions.test_natural(scope)
    _store(scope, name)


def _assign_item(scope: NameScope, target: ast.Subscript, value: ast.expr) -> None:
    _require_changeable(scope, target)
    if not is_name(target.value, "state"):
        if isinstance(target.slice, ast.Slice):
            raise scope.error(target, "a slice cannot be assigned to", "write `memory.copy(target[a:b], source)`")
        byte_slices.write(scope, target, value)
        return
    scope.require_state(target)
    if _is_value_first(scope, target.slice, value):
        value = expressions.held(scope, value)
    expressions.wanted(scope, target.slice, Kind.BYTES, "a key")
    if not Kind.BYTES.accepts(expressions.expression(scope, value).kind):
        raise scope.error(
            value,
            "an entry has to be bytes to be stored in the contract's state",
            "write `state.set_number(key, value)` for an int",
        )
    scope.code.op(Op.STORE, Mode.STATE)


def _is_value_first(scope: NameScope, key: ast.expr, value: ast.expr) -> bool:
    """Return whether `state[key] = value` must evaluate the value before the key, as Python does.

    Earlier releases evaluated the key first. A source without heap, tuples and `:=` keeps that order, so that it still
    compiles to the same binary.
    """
    parts = [one for side in (key, value) for one in ast.walk(side) if isinstance(one, ast.expr)]
    if any(isinstance(one, ast.NamedExpr) for one in parts):
        return True
    matters = not isinstance(key, (ast.Name, ast.Constant)) and any(isinstance(one, ast.Call) for one in parts)
    return matters and (scope.has_heap or any(map(scope.is_of_tuple, parts)))


def _require_changeable(scope: NameScope, target: ast.Subscript) -> None:
    if scope.is_of_tuple(target):
        raise scope.error(target, "a tuple or list cannot be changed in a contract", "use a buffer, or the state")


def _delete(scope: NameScope, node: ast.Delete) -> None:
    for target in node.targets:
        known = isinstance(target, ast.Subscript) and isinstance(target.value, ast.Name) and target.value.id == "state"
        if not isinstance(target, ast.Subscript) or not known:
            raise outside(scope.module.file, node)
        scope.require_state(node)
        expressions.wanted(scope, target.slice, Kind.BYTES, "a key")
        scope.code.push(0)
        scope.code.push(-1)
        scope.code.op(Op.STORE, Mode.STATE)


def _annotated(scope: NameScope, node: ast.AnnAssign) -> None:
    if not isinstance(node.target, ast.Name):
        raise scope.error(node, "only a plain name can have a type annotation", "remove the annotation")
    if node.target.id in scope.tables and node.value is not None:
        _assign_name(scope, node.target, node.value)
        return
    variable = scope.annotated(node, node.target.id)
    if node.value is not None:
        expressions.checked(scope, node.value, Declared(variable.kind, variable.natural), node.target.id)
        _store(scope, node.target)


def _augmented(scope: NameScope, node: ast.AugAssign) -> None:
    target = node.target
    if isinstance(target, ast.Subscript) and not isinstance(target.slice, ast.Slice):
        _require_changeable(scope, target)
        whole = target.value if is_name(target.value, "state") else expressions.held(scope, target.value)
        target = at(target, ast.Subscript(whole, expressions.held(scope, target.slice), ast.Store()))
    _assign_to(scope, target, at(node, ast.BinOp(target, node.op, node.value)))


def _match(scope: NameScope, node: ast.Match) -> None:
    subject = expressions.held(scope, node.subject)
    chain: list[ast.stmt] = []
    for case in reversed(node.cases):
        test = _matches(scope, subject, case.pattern)
        test = ast.BoolOp(ast.And(), [test, case.guard]) if case.guard else test
        chain = [at(case.pattern, ast.If(test, case.body, chain))]
    block(scope, chain)


def _matches(scope: NameScope, subject: ast.expr, pattern: ast.pattern) -> ast.expr:
    match pattern:
        case ast.MatchValue(value):
            return ast.Compare(subject, [ast.Eq()], [value])
        case ast.MatchOr(patterns):
            return ast.BoolOp(ast.Or(), [_matches(scope, subject, one) for one in patterns])
        case ast.MatchAs(None, None):
            return ast.Constant(True)
    raise scope.error(pattern, "a `case` takes numbers, bytes, `|` and `_`", "write `if` and `elif`")


def _if(scope: NameScope, node: ast.If) -> None:
    other, end = scope.code.label(), scope.code.label()
    conditions.jump(scope, node.test, other, False)
    before = scope.assigned
    block(scope, node.body)
    after = scope.here
    if node.orelse:
        scope.code.jump(Op.JMP, end)
    reached = scope.code.mark(other)
    scope.assigned = before
    block(scope, node.orelse)
    otherwise = scope.here if reached else None
    scope.code.mark(end)
    scope.merge((after, otherwise))


def _return(scope: NameScope, node: ast.Return) -> None:
    wanted = scope.function.signature.results
    values = returned(node)
    if len(wanted) > 1 and len(values) == 1 and isinstance(values[0], ast.Call):
        _return_call(scope, values[0], wanted)
    elif len(values) != len(wanted):
        raise scope.error(
            node,
            f"the function returns {len(values)} values, and {len(wanted)} are declared",
            "change the type after `->`",
        )
    else:
        for value, want in zip(values, wanted, strict=True):
            expressions.checked(scope, value, want, "the result")
    scope.code.op(Op.RET)


def _return_call(scope: NameScope, value: ast.Call, wanted: tuple[Declared, ...]) -> None:
    kinds = calls.results_of(scope, value)
    if kinds != tuple(one.kind for one in wanted) or any(one.natural and one.kind is Kind.INT for one in wanted):
        raise scope.error(
            value,
            "this call returns other values than the enclosing function declares",
            "assign them to names and return these",
        )


def _expression(scope: NameScope, node: ast.Expr) -> None:
    if isinstance(node.value, ast.Call):
        kinds = calls.results_of(scope, node.value)
        scope.code.pop(sum(kind.cells for kind in kinds))
    elif not (isinstance(node.value, ast.Constant) and isinstance(node.value.value, (str, EllipsisType))):
        expressions.expression(scope, node.value)  # raises a more specific error if it is unsupported
        raise scope.error(node, "the value of this expression is not used", "assign it, or call a function")


def _global(scope: NameScope, node: ast.Global) -> None:
    unknown = [name for name in node.names if name not in scope.module.fields]
    if unknown:
        raise scope.error(node, f"{unknown[0]} is not a state field", 'write `name: int = stored(b"key", 0)` above')
    scope.globals.update(node.names)


def _pass(scope: NameScope, node: ast.Pass) -> None:
    """Compile `pass`, which emits no code."""


# `assert` and `raise` both end the run as ABORTED, with a code or a message.


def assertion(scope: NameScope, node: ast.Assert) -> None:
    code = ASSERTION if node.msg is None else _code(scope, node.msg, "")
    good = scope.code.label()
    conditions.jump(scope, node.test, good, True)
    _abort(scope, code)
    scope.code.mark(good)


def raising(scope: NameScope, node: ast.Raise) -> None:
    match node.exc:
        case ast.Name(name) | ast.Call(ast.Name(name), [], []) if scope.module.is_exception(name):
            _abort(scope, scope.layout.abort_text(name))
        case ast.Call(ast.Name(name), [reason], []) if scope.module.is_exception(name):
            _abort(scope, _code(scope, reason, f"{name}: "))
        case _:
            raise scope.error(node, "`raise` takes an exception with one reason", 'write `raise ValueError("why")`')


def with_inline_reason(scope: NameScope, body: Sequence[ast.stmt]) -> Sequence[ast.stmt]:
    """Merge `message = "why"` into a following `raise Error(message)`, because no variable can hold a string."""
    match body:
        case [*first, ast.Assign([ast.Name(name)], text), ast.Raise(ast.Call(error, [ast.Name(given)], []))]:
            if name == given and scope.module.text(text) is not None:
                return [*first, at(body[-1], ast.Raise(ast.Call(error, [text], [])))]
    return body


def _code(scope: NameScope, reason: ast.expr, prefix: str) -> int:
    value = scope.fold(reason)
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    text = value.decode(errors="replace") if isinstance(value, bytes) else scope.module.text(reason)
    if text is None:
        raise scope.error(
            reason,
            "the reason of an `assert` or `raise` must be a constant text or number",
            "write it as a literal, or call `abort(code)`",
        )
    return scope.layout.abort_text(prefix + text)


def _abort(scope: NameScope, code: int) -> None:
    scope.code.push(code)
    scope.code.op(Op.ABORT)


_FORMS: Final[dict[type[ast.stmt], Callable[[NameScope, Any], None]]] = {
    ast.Assign: _assign,
    ast.AnnAssign: _annotated,
    ast.AugAssign: _augmented,
    ast.Assert: assertion,
    ast.Raise: raising,
    ast.Match: _match,
    ast.Delete: _delete,
    ast.Expr: _expression,
    ast.Global: _global,
    ast.If: _if,
    ast.Pass: _pass,
    ast.Return: _return,
}
