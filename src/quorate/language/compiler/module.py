"""Reads the top level of a contract's source: imports, constants, buffers, state fields, limits and signatures."""

from __future__ import annotations

import ast
import builtins
from typing import Final, NamedTuple

from quorate.language.binary import CELLS_MAX, MEMORY_MAX, NAME, PARAMETERS_MAX, RESULTS_MAX, STATE_MAX
from quorate.language.compiler.builtin_names import BUILTINS, PLAIN, RESERVED
from quorate.language.compiler.constants import Constant, Table, constant, evaluate, is_too_large
from quorate.language.compiler.subset import outside, parse, quoted, refuse, too_large
from quorate.language.compiler.syntax import QualifiedNames, is_name, separate_comprehensions
from quorate.language.compiler.value_types import Declared, Kind, SourceSignature, declared, kind_of_constant, results
from quorate.language.opcodes import CELL_MAX
from quorate.language.state import KEY_BYTES_MAX

LIMITS: Final = {"arguments": 4096, "cycles": 10_000_000, "state": 65_536, "cells": 1024, "heap": 16_384}
"""The defaults of the limits that `limits(...)` can set. `cells` counts the 64-bit values in all stack frames, and
`arguments`, `state` and `heap` are in bytes."""
_LIMITS_MAX: Final = {
    "arguments": MEMORY_MAX,
    "cycles": CELL_MAX,
    "state": STATE_MAX,
    "cells": CELLS_MAX,
    "heap": MEMORY_MAX,
}
_COMPILERS_LIBRARIES: Final = frozenset({"prelude", "heap"})


class Field(NamedTuple):
    """An int in the contract's state, with its key and its default."""

    key: bytes
    default: int


class SourceFunction(NamedTuple):
    key: str
    node: ast.FunctionDef
    signature: SourceSignature
    exported: bool
    defaults: dict[str, Constant]


class SourceModule:
    """A source file after a first pass that skips function bodies. `name` is a library's name, or "" for a contract."""

    def __init__(self, source: str, file: str, name: str, libraries: frozenset[str]) -> None:
        self.file, self.name = file, name
        self.imports: set[str] = set()
        self.builtins: dict[str, str] = {}
        """The imported builtins, by the names that they have in this file."""
        self.constants: dict[str, Constant | Table] = {}
        self._texts: dict[str, str] = {}
        self._exceptions: set[str] = set()
        self._packages: list[str] = []
        self.buffers: dict[str, int] = {}
        self.fields: dict[str, Field] = {}
        self.functions: dict[str, SourceFunction] = {}
        self.limits: dict[str, int] = dict(LIMITS)
        self.libraries = libraries
        for statement in parse(source, file).body:
            if not _is_main_guard(statement):
                self._statement(self._unqualified(statement))

    def _unqualified(self, node: ast.stmt) -> ast.stmt:
        for package in self._packages:
            names = QualifiedNames(package)
            node = names.visit(node)
            for alias in names.imports:
                self._import(alias)
        return node

    def _statement(self, node: ast.stmt) -> None:
        match node:
            case ast.ImportFrom("__future__" | "typing", level=0) | ast.Expr(ast.Constant()) | ast.Pass():
                pass
            case ast.ImportFrom("mhr", aliases, 0):
                for alias in aliases:
                    self._import(alias)
            case ast.Import([ast.alias("mhr", other_name)]):
                self._packages.append(other_name or "mhr")
            case ast.Import() | ast.ImportFrom():
                raise refuse(self.file, node, "a contract imports only from mhr", "write `from mhr import name`")
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if len(targets) == len(values):
                for target, value in zip(targets, values, strict=True):
                    self._define(target, None, value)
            case ast.Assign([target], value):
                self._define(target, None, value)
            case ast.AnnAssign(target, annotation, ast.expr() as value):
                self._define(target, _without_final(annotation), value)
            case ast.FunctionDef():
                self._function(node)
            case ast.Expr(ast.Call() as call):
                self._limits(call)
            case ast.ClassDef(name, [ast.Name(base)], [], [ast.Pass() | ast.Expr(ast.Constant())], []) if (
                self.is_exception(base)
            ):
                self._exceptions.add(self.fresh(node, name))
            case ast.ClassDef() | ast.AsyncFunctionDef():
                raise outside(self.file, node)
            case _:
                fix = "move it into a function; the top level of a file may contain only `NAME = value`"
                raise refuse(self.file, node, f"{quoted(node)} is not allowed outside of functions", fix)

    def _import(self, alias: ast.alias) -> None:
        name = alias.asname or alias.name
        if alias.name in BUILTINS:
            if self.builtins.get(name) != alias.name:
                self.builtins[self.fresh(alias, name)] = alias.name
        elif alias.name not in RESERVED | self.libraries:
            fix = f"import a builtin, or a library: {', '.join(sorted(self.libraries - _COMPILERS_LIBRARIES))}"
            raise refuse(self.file, alias, f"{alias.name} cannot be imported from mhr", fix)
        elif alias.asname:
            raise refuse(self.file, alias, f"{alias.name} cannot be renamed", "import it without another name")
        self.imports.add(name)

    def defines(self, name: str) -> bool:
        values = (self.constants, self._texts, self.buffers, self.fields)
        return any(name in names for names in (*values, self.functions, self._exceptions, self.imports, self._packages))

    def fresh(self, node: ast.AST, name: str) -> str:
        """Return `name`, or raise CompileError if it is already defined or reserved."""
        if self.defines(name) or name in RESERVED | PLAIN:
            raise refuse(self.file, node, f"the name {name} is taken already", "choose another name")
        return name

    def is_exception(self, name: str) -> bool:
        found = getattr(builtins, name, None)
        return name in self._exceptions or (isinstance(found, type) and issubclass(found, Exception))

    def text(self, node: ast.expr) -> str | None:
        """Return the constant string that `node` is or names, or None. An f-string's fields remain placeholders."""
        match node:
            case ast.Constant(str(text)):
                return text
            case ast.JoinedStr(parts):
                return "".join(self.text(part) or "" for part in parts)
            case ast.FormattedValue(value):
                # Avoid `ast.unparse`: its output depends on the Python version, and the binary must not.
                return f"{{{value.id}}}" if isinstance(value, ast.Name) else "{...}"
        return self._texts.get(node.id) if isinstance(node, ast.Name) else None

    def lookup(self, node: ast.expr) -> Constant | Table | None:
        return self.constants.get(node.id) if isinstance(node, ast.Name) else None

    def _define(self, target: ast.expr, annotation: ast.expr | None, value: ast.expr) -> None:
        if not isinstance(target, ast.Name):
            raise refuse(
                self.file,
                target,
                "only a plain name can be assigned at the top level of a file",
                "write `NAME = value`",
            )
        name = self.fresh(target, target.id)
        called = value.func.id if isinstance(value, ast.Call) and isinstance(value.func, ast.Name) else ""
        if isinstance(value, ast.Call) and called == "buffer":
            self.buffers[name] = self._buffer_size(value)
        elif isinstance(value, ast.Call) and called == "stored":
            self.fields[name] = self._field(value, annotation)
        elif (text := self.text(value)) is not None:
            self._texts[name] = text
        elif isinstance(table := evaluate(value, self.lookup, exact=True), tuple):
            self.constants[name] = table
        else:
            self.constants[name] = self._constant(value, annotation)

    def _constant(self, value: ast.expr, annotation: ast.expr | None) -> Constant:
        for part in value.elts if isinstance(value, (ast.Tuple, ast.List)) else [value]:
            if is_too_large(part, self.lookup):
                raise too_large(self.file, part)
        if isinstance(value, (ast.Dict, ast.Set)):
            raise outside(self.file, value)
        found = evaluate(value, self.lookup, exact=True)
        if not isinstance(found, (int, bytes)):
            fix = "use ints of 64 bits, bytes, tuples of them, `buffer(size)` or `stored(key, default)`"
            raise refuse(self.file, value, f"{quoted(value)} is not a constant that a contract supports", fix)
        kind = kind_of_constant(found)
        if annotation is not None and not declared(self.file, annotation, "the constant").kind.accepts(kind):
            raise refuse(
                self.file,
                value,
                f"{quoted(value)} is {kind}, which does not match its annotation",
                f"declare it {kind}",
            )
        return found

    def _buffer_size(self, call: ast.Call) -> int:
        size = constant(call.args[0], self.lookup) if len(call.args) == 1 and not call.keywords else None
        if not isinstance(size, int) or not 0 <= size <= MEMORY_MAX:
            raise refuse(
                self.file, call, "the size of a buffer must be one constant", f"use a size from 0 to {MEMORY_MAX}"
            )
        return size

    def _field(self, call: ast.Call, annotation: ast.expr | None) -> Field:
        values = [constant(argument, self.lookup) for argument in call.args]
        is_int = annotation is None or is_name(annotation, "int")
        if not is_int or call.keywords or len(values) != 2:
            raise refuse(
                self.file, call, "this is not a state field declaration", 'write `name: int = stored(b"key", 0)`'
            )
        key, default = values
        if not isinstance(key, bytes) or len(key) > KEY_BYTES_MAX or not isinstance(default, int):
            raise refuse(
                self.file,
                call,
                "a state field must have a constant key and default",
                f"use a key of at most {KEY_BYTES_MAX} bytes and an int as default",
            )
        if key in {field.key for field in self.fields.values()}:
            raise refuse(self.file, call, "another state field has this key", "choose another key")
        return Field(key, default)

    def _limits(self, call: ast.Call) -> None:
        if not isinstance(call.func, ast.Name) or call.func.id != "limits" or call.args:
            raise refuse(
                self.file,
                call,
                "nothing runs outside of functions",
                "move it into a function; only `limits(cycles=...)` may be called here",
            )
        for keyword in call.keywords:
            value = constant(keyword.value, self.lookup)
            if keyword.arg is None or keyword.arg not in LIMITS or not isinstance(value, int):
                raise refuse(
                    self.file,
                    call,
                    f"{keyword.arg} is not a known limit with a constant value",
                    f"pass constants for {', '.join(LIMITS)}",
                )
            if not 0 <= value <= _LIMITS_MAX[keyword.arg]:
                raise refuse(
                    self.file,
                    call,
                    f"the limit {keyword.arg} is out of range",
                    f"use a value from 0 to {_LIMITS_MAX[keyword.arg]}",
                )
            self.limits[keyword.arg] = value

    def _function(self, node: ast.FunctionDef) -> None:
        name = self.fresh(node, node.name)
        exported = self._is_exported(node)
        arguments = node.args
        extra = arguments.vararg or arguments.kwarg or arguments.kwonlyargs or arguments.posonlyargs
        if extra:
            raise refuse(
                self.file,
                node,
                "`*` and `/` among parameters are outside the subset of Python that contracts support",
                "write `name: type`",
            )
        if exported and arguments.defaults:
            fix = "remove the default: a call from outside passes every argument"
            raise refuse(self.file, arguments.defaults[0], "an exported function cannot have default values", fix)
        kinds = tuple(self._parameter(argument) for argument in arguments.args)
        names = tuple(argument.arg for argument in arguments.args)
        signature = SourceSignature(names, kinds, results(self.file, node))
        if len(names) > PARAMETERS_MAX or signature.result_cells > RESULTS_MAX:
            raise refuse(
                self.file,
                node,
                "the function has too many parameters or results",
                f"use at most {PARAMETERS_MAX} parameters and {RESULTS_MAX} cells of results",
            )
        if exported:
            self._check_export(node, signature)
        key = f"{self.name}.{name}" if self.name else name
        optional = zip(arguments.args[len(names) - len(arguments.defaults) :], arguments.defaults, strict=True)
        defaults = {one.arg: self._constant(value, one.annotation) for one, value in optional}
        separate_comprehensions(node)
        self.functions[name] = SourceFunction(key, node, signature, exported, defaults)

    def _parameter(self, argument: ast.arg) -> Declared:
        if argument.annotation is None:
            raise refuse(
                self.file, argument, f"the parameter {argument.arg} has no type", "write `name: int` or `name: bytes`"
            )
        self.fresh(argument, argument.arg)
        return declared(self.file, argument.annotation, argument.arg)

    def _is_exported(self, node: ast.FunctionDef) -> bool:
        for decorator in node.decorator_list:
            if not isinstance(decorator, ast.Name) or decorator.id != "export" or len(node.decorator_list) > 1:
                raise refuse(
                    self.file, decorator, "this decorator is not supported in a contract", "use only `@export`"
                )
        return bool(node.decorator_list)

    def _check_export(self, node: ast.FunctionDef, signature: SourceSignature) -> None:
        if self.name:
            raise refuse(
                self.file, node, "a library cannot export a function", "export a function of the contract that calls it"
            )
        for name in (node.name, *signature.names):
            if not NAME.fullmatch(name.encode()):
                raise refuse(
                    self.file,
                    node,
                    f"the exported name {name} is too long, or has unsupported characters",
                    "use at most 32 letters, digits and _",
                )
        if any(one.kind is Kind.BUFFER for one in signature.parameters):
            raise refuse(
                self.file,
                node,
                "an exported function takes no buffer: a caller of the contract cannot pass writable memory",
                "declare it `bytes`",
            )
        if any(one.kind in (Kind.BYTES, Kind.BUFFER) for one in signature.results):
            raise refuse(self.file, node, "an exported function can return only ints", "write `emit(data)` for bytes")


def _is_main_guard(node: ast.stmt) -> bool:
    """Return whether `node` is an `if __name__ == "__main__":` block, which never runs in a contract."""
    match node:
        case ast.If(ast.Compare(ast.Name("__name__"), [ast.Eq()], [ast.Constant("__main__")]), orelse=[]):
            return True
    return False


def _without_final(annotation: ast.expr) -> ast.expr | None:
    if isinstance(annotation, ast.Subscript) and is_name(annotation.value, "Final"):
        return annotation.slice
    return None if is_name(annotation, "Final") else annotation
