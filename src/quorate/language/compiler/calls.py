"""Compiles calls of a contract's own functions, library functions, builtins and methods of `state`."""

from __future__ import annotations

import ast
import builtins
from typing import Final

from quorate.language.compiler import conditions, expressions, keywords, python_calls, sequences
from quorate.language.compiler.builtin_names import BUILTINS, OPTIONAL_OUT
from quorate.language.compiler.module import SourceFunction
from quorate.language.compiler.scope import TOO_SHORT, NameScope
from quorate.language.compiler.subset import outside
from quorate.language.compiler.syntax import at, is_name, library_call
from quorate.language.compiler.value_types import Declared, Kind, Pushed
from quorate.language.host import DEPOSIT_ID
from quorate.language.opcodes import Mode, Op

_OPS: Final[dict[str, tuple[tuple[Op, int], ...]]] = {
    "balance": ((Op.BALANCE, 0),),
    "deposit": ((Op.POP, 0), (Op.BALANCE, 0)),
    "transfer": ((Op.TRANSFER, 0),),
    "emit": ((Op.EMIT, 0),),
    "log": ((Op.LOG, 0),),
    "self_id": ((Op.SELF, 0),),
    "sender": ((Op.SENDER, 0),),
    "digest": ((Op.HASH, 0),),
    "verify_sig": ((Op.VERIFY_SIG, 0),),
    "verify_vrf": ((Op.VERIFY_VRF, 0),),
    "epoch": ((Op.EPOCH, 0),),
    "memory_size": ((Op.MSIZE, 0),),
    "abort": ((Op.ABORT, 0),),
    "halt": ((Op.HALT, 0),),
    "address": ((Op.POP, 0),),
    "view": (),
    "u8": ((Op.LOAD, Mode.U8),),
    "u16": ((Op.LOAD, Mode.U16),),
    "u32": ((Op.LOAD, Mode.U32),),
    "i64": ((Op.LOAD, Mode.I64),),
    "set_u8": ((Op.STORE, Mode.U8),),
    "set_u16": ((Op.STORE, Mode.U16),),
    "set_u32": ((Op.STORE, Mode.U32),),
    "set_i64": ((Op.STORE, Mode.I64),),
    "quotient": ((Op.DIV, 0),),
    "remainder": ((Op.MOD, 0),),
    "shift_left": ((Op.SHL, 0),),
    "shift_right": ((Op.SHR, 0),),
}


def call(scope: NameScope, node: ast.Call) -> Pushed:
    """Compile a call that returns at most one value."""
    kinds = results_of(scope, node)
    if len(kinds) > 1:
        raise scope.error(
            node,
            f"{ast.unparse(node.func)} gives {len(kinds)} values, but only one can be used here",
            "write `a, b = function(...)`",
        )
    return Pushed(kinds[0]) if kinds else Pushed(Kind.NONE)


def results_of(scope: NameScope, node: ast.Call) -> tuple[Kind, ...]:
    """Compile a call that may return several values, and return their kinds."""
    for argument in node.args:
        if isinstance(argument, ast.Starred):
            raise outside(scope.module.file, argument)
    function = scope.called(node)
    if function is not None:
        return _function(scope, node, function)
    simpler = python_calls.simplified(scope, node)
    if isinstance(simpler, ast.Call):
        return results_of(scope, at(node, simpler))
    if simpler is not None:
        return (expressions.expression(scope, at(node, simpler)).kind,)
    if isinstance(node.func, ast.Attribute):
        return _method(scope, node, node.func)
    name = ast.unparse(node.func)
    if name in _PYTHON:
        return (_PYTHON[name](scope, node).kind,)
    if name not in scope.module.builtins:
        raise scope.error(node, f"{name} is not a function here", _suggest_fix(name))
    return _builtin(scope, node, scope.module.builtins[name])


def _suggest_fix(name: str) -> str:
    if name in BUILTINS:
        return f"write `from mhr import {name}`"
    if name in sequences.ONLY_IN_LOOPS:
        return f"loop over it: `for x in {name}(...)`"
    if name in ("buffer", "bytearray"):
        return "write `NAME = buffer(size)` at the top of the file"
    if name == "print":
        return "write `log(data)`, from mhr"
    return "compute with ints and bytes" if hasattr(builtins, name) else "define it, or import its library from mhr"


def _require_arity(scope: NameScope, node: ast.Call, *expected: int) -> None:
    called = ast.unparse(node.func)
    if node.keywords:
        raise scope.error(node, f"{called} takes no keyword in a contract", "omit the keyword, or write a loop")
    if len(node.args) not in expected:
        wanted = "1 argument" if expected == (1,) else f"1 to {expected[-1]} arguments"
        raise scope.error(node, f"{called} does not take {len(node.args)} arguments here", f"give it {wanted}")


def _function(scope: NameScope, node: ast.Call, function: SourceFunction) -> tuple[Kind, ...]:
    signature = function.signature
    arguments = keywords.in_order(scope, node, signature.names, function.defaults)
    for name, want, argument in zip(signature.names, signature.parameters, arguments, strict=True):
        expressions.checked(scope, argument, want, name)
    scope.code.line = node.lineno
    scope.code.op(Op.CALL, scope.key_of(node, function))
    return tuple(one.kind for one in signature.results)


def _builtin(scope: NameScope, node: ast.Call, name: str) -> tuple[Kind, ...]:
    builtin = BUILTINS[name]
    names = list(builtin.parameters)
    if name in OPTIONAL_OUT and len(node.args) + len(node.keywords) < len(names):
        arguments = keywords.in_order(scope, node, names[:-1], {})
        return results_of(scope, at(node, library_call(f"heap.{name}_value", *arguments)))
    arguments = keywords.in_order(scope, node, names, {})
    for position, (kind, argument) in enumerate(zip(builtin.parameters.values(), arguments, strict=True)):
        value = expressions.wanted(scope, argument, kind, f"argument {position + 1} of {name}")
        least = builtin.sizes[position] if position < len(builtin.sizes) else 0
        if least:
            _only_address(scope, argument, value, least)
    if name == "view" and not scope.naturals.holds(arguments[1]):
        _test_view(scope)
    if name == "deposit":
        expressions.push_constant(scope, DEPOSIT_ID)
    for op, mode in _OPS[name]:
        scope.code.op(op, mode)
    return () if builtin.result.kind is Kind.NONE else (builtin.result.kind,)


def _only_address(scope: NameScope, node: ast.expr, value: Pushed, size_min: int) -> None:
    """Pop the length of a bytes value and leave its address, after checking that it has at least `size_min` bytes."""
    if value.size >= size_min:
        scope.code.op(Op.POP)
    elif value.size >= 0:
        raise scope.error(
            node,
            f"the argument has {value.size} bytes where {size_min} are needed by this built-in function of contracts",
            f"give it {size_min} bytes",
        )
    else:
        scope.code.push(size_min)
        scope.code.op(Op.GTE)
        scope.abort_unless(TOO_SHORT)


def _test_view(scope: NameScope) -> None:
    """Emit a check of a view's length that is not in `naturals`: later bounds checks need it to be non-negative."""
    scope.code.op(Op.DUP)
    scope.code.push(0)
    scope.code.op(Op.GTE)
    scope.abort_unless(TOO_SHORT)


def _length(scope: NameScope, node: ast.Call) -> Pushed:
    _require_arity(scope, node, 1)
    value = expressions.wanted(scope, node.args[0], Kind.BYTES, "what `len` measures")
    if value.size >= 0:
        scope.code.pop(2)
        scope.code.push(value.size)
    else:
        scope.code.ops(Op.SWAP, Op.POP)
    return Pushed(Kind.INT)


def _absolute(scope: NameScope, node: ast.Call) -> Pushed:
    _require_arity(scope, node, 1)
    expressions.wanted(scope, node.args[0], Kind.INT, "the argument")
    scope.code.op(Op.ABS)
    return Pushed(Kind.INT)


def _extreme(scope: NameScope, node: ast.Call) -> Pushed:
    _require_arity(scope, node, *range(2, 9))
    for position, argument in enumerate(node.args):
        expressions.wanted(scope, argument, Kind.INT, "an argument")
        if position:
            scope.code.op(Op.MIN if isinstance(node.func, ast.Name) and node.func.id == "min" else Op.MAX)
    return Pushed(Kind.INT)


def _to_int(scope: NameScope, node: ast.Call) -> Pushed:
    _require_arity(scope, node, 1)
    expressions.wanted(scope, node.args[0], Kind.INT, "the argument")
    return Pushed(Kind.INT)


def _to_bool(scope: NameScope, node: ast.Call) -> Pushed:
    _require_arity(scope, node, 1)
    conditions.truth(scope, node.args[0])
    scope.code.push(0)
    scope.code.op(Op.NEQ)
    return Pushed(Kind.BOOL)


_PYTHON: Final = {
    "len": _length,
    "abs": _absolute,
    "min": _extreme,
    "max": _extreme,
    "int": _to_int,
    "bool": _to_bool,
}


def _method(scope: NameScope, node: ast.Call, called: ast.Attribute) -> tuple[Kind, ...]:
    if not is_name(called.value, "state") or called.attr not in _STATE:
        raise scope.error(node, f"there is no {ast.unparse(called)}", f"use one of {_methods_of(scope, called)}")
    scope.require_state(node)
    defaults = {"default": 0} if called.attr == "number" else {}
    key, other = keywords.in_order(scope, node, ("key", _STATE[called.attr]), defaults)
    if called.attr == "read":
        expressions.wanted(scope, key, Kind.BYTES, "a key")
        expressions.wanted(scope, other, Kind.BUFFER, "the room for the entry")
        expressions.load_state(scope)
        return (Kind.INT,)
    if called.attr == "get":
        if isinstance(scope.fold(other), int):
            raise scope.error(
                other,
                "state.get gives bytes, so its default cannot be an int",
                "write `state.number(key, default)` for an int",
            )
        return results_of(scope, at(node, library_call("heap.entry_or", key, other)))
    return _number(scope, key, other) if called.attr == "number" else _set_number(scope, key, other)


_STATE: Final = {"get": "default", "read": "out", "number": "default", "set_number": "value"}
"""The methods of `state`, each with the name of the parameter that follows the key."""


def _methods_of(scope: NameScope, called: ast.Attribute) -> str:
    if is_name(called.value, "state"):
        return ", ".join(f"state.{name}" for name in _STATE)
    if scope.is_of_tuple(called.value):
        return "bytes, a buffer and the state; a list is constant"
    library = scope.library_of(called)
    return ", ".join(library.functions if library else python_calls.METHODS)


def _number(scope: NameScope, key: ast.expr, default: ast.expr) -> tuple[Kind, ...]:
    """Compile `state.number(key, default)`. The default goes into a temporary buffer, where an entry overwrites it."""
    expressions.wanted(scope, key, Kind.BYTES, "a key")
    expressions.checked(scope, default, Declared(Kind.INT), "a default")
    expressions.push_scratch(scope)
    scope.code.op(Op.SWAP)
    scope.code.op(Op.STORE, Mode.I64)
    expressions.fetch_number(scope)
    return (Kind.INT,)


def _set_number(scope: NameScope, key: ast.expr, value: ast.expr) -> tuple[Kind, ...]:
    expressions.wanted(scope, key, Kind.BYTES, "a key")
    expressions.wanted(scope, value, Kind.INT, "a number")
    store_number(scope)
    return ()


def store_number(scope: NameScope) -> None:
    """Emit code that pops a key and an int, and stores the int in the state."""
    expressions.push_scratch(scope)
    scope.code.op(Op.SWAP)
    scope.code.op(Op.STORE, Mode.I64)
    expressions.push_scratch(scope)
    scope.code.push(expressions.INT_BYTES)
    scope.code.op(Op.STORE, Mode.STATE)
