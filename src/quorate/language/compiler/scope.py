"""The state of the compiler while it compiles one function: variables, loops and code."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from quorate.errors import CompileError
from quorate.language.compiler.builtin_names import BUILTINS
from quorate.language.compiler.constants import Constant, Table, constant, evaluate, is_too_large
from quorate.language.compiler.emit import EmittedCode
from quorate.language.compiler.layout import Layout
from quorate.language.compiler.module import SourceFunction, SourceModule
from quorate.language.compiler.sign_analysis import Naturals
from quorate.language.compiler.subset import refuse
from quorate.language.compiler.syntax import stored_names
from quorate.language.compiler.value_types import Declared, Kind, Pushed, declared
from quorate.language.opcodes import LOCALS_MAX, Op

ASSERTION: Final = -1
INDEX_RANGE: Final = -2
NOT_NATURAL: Final = -3
TOO_SHORT: Final = -4
BYTE_RANGE: Final = -5
"""The ABORT codes of the compiler's own checks. A contract should use positive codes."""
CODE_MEANINGS: Final = {
    INDEX_RANGE: "IndexError: an index is out of range",
    NOT_NATURAL: "ValueError: a nat or a size is below zero",
    TOO_SHORT: "ValueError: too few bytes for a builtin",
    BYTE_RANGE: "ValueError: a byte is not 0 to 255",
}


class Variable(NamedTuple):
    """A local variable. `natural` is true if it was declared `nat`, so that assignments check for negative values."""

    kind: Kind
    slot: int
    natural: bool


class Loop(NamedTuple):
    """A loop's labels for `continue` and `break`. `broken` has the names that were assigned at each `break`."""

    again: int
    end: int
    broken: list[frozenset[str]]


class SharedParts(NamedTuple):
    """The parts of the compiler that all functions share.

    `library` returns a library's module. `call` queues a function for compilation and returns its key. `forms` compiles
    expressions by type, and `block` compiles statements. `has_heap` is true if the contract allocates bytes.
    """

    layout: Layout
    library: Callable[[str], SourceModule]
    call: Callable[[SourceModule, SourceFunction], str]
    forms: Mapping[type[ast.expr], Callable[[Any, Any], Pushed]]
    block: Callable[[Any, Sequence[ast.stmt]], None]
    has_heap: bool


class NameScope:
    def __init__(self, module: SourceModule, function: SourceFunction, shared: SharedParts) -> None:
        self.module = module
        self.function = function
        self.layout = shared.layout
        self.forms = shared.forms
        self.block = shared.block
        self.has_heap = shared.has_heap
        self._call, self._library = shared.call, shared.library
        self.code = EmittedCode()
        self.variables: dict[str, Variable] = {}
        self.assigned: frozenset[str] = frozenset()  # the names that surely have a value here
        self.loops: list[Loop] = []
        self.globals: set[str] = set()
        self.slots = 0
        self._folded: dict[int, tuple[ast.expr, Constant | None]] = {}
        self.naturals = Naturals(self.fold, self._gives_natural, self._gives_natural_at)  # non-negative ints
        for name, kind in zip(function.signature.names, function.signature.parameters, strict=True):
            self.declare(function.node, name, kind)
        self.assigned = frozenset(self.variables)
        self._stores = Counter([*function.signature.names, *stored_names(function.node)])
        loaded = (one.id for one in ast.walk(function.node) if isinstance(one, ast.Name) and type(one.ctx) is ast.Load)
        self.discarded = "" if "_" in loaded else "_"
        """The name whose values are dropped: `_`, unless the function reads it like a normal variable."""
        self.tables: dict[str, Table] = {}
        self._find_tables()
        self._find_naturals()

    def _find_tables(self) -> None:
        """Record the local names that are assigned once, to a constant tuple."""
        for node in ast.walk(self.function.node):
            match node:
                case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                    if self._stores[name] == 1 and (table := self.table(value)) is not None:
                        self.tables[self.module.fresh(node, name)] = table

    def table(self, node: ast.expr) -> Table | None:
        """Return the value of `node` if it is a constant tuple, or else None."""

        def lookup(name: ast.expr) -> Constant | Table | None:
            return self.tables[name.id] if isinstance(name, ast.Name) and name.id in self.tables else self._lookup(name)

        value = evaluate(node, lookup)
        return value if isinstance(value, tuple) else None

    def is_of_tuple(self, node: ast.expr) -> bool:
        """Return whether `node` is a tuple or list, or a subscript of one."""
        if isinstance(node, ast.Subscript):
            return self.is_of_tuple(node.value)
        return isinstance(node, (ast.Tuple, ast.List)) or (isinstance(node, ast.Name) and self.table(node) is not None)

    def require_tuple_assigned(self, node: ast.expr) -> None:
        for one in ast.walk(node):
            if isinstance(one, ast.Name) and one.id in self.tables:
                self.require_assigned(one)

    def require_assigned(self, node: ast.Name) -> None:
        if node.id not in self.assigned and self.code.alive:
            raise self.error(node, f"{node.id} may have no value here", "assign a value to it first")

    def require_state(self, node: ast.AST) -> None:
        if "state" not in self.module.imports:
            raise self.error(
                node,
                "state is not known here: the contract uses its persistent state without importing it",
                "write `from mhr import state`",
            )

    def python_function(self, node: ast.expr) -> str:
        """Return the name that `node` calls, or "" if it calls none or the contract redefines that name."""
        name = node.func.id if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) else ""
        return "" if self.module.defines(name) or name in self._stores else name

    def is_too_large(self, node: ast.expr) -> bool:
        return is_too_large(node, self._lookup)

    def _find_naturals(self) -> None:
        signature = self.function.signature
        pairs = zip(signature.names, signature.parameters, strict=True)
        checked = {name for name, kind in pairs if kind.natural}
        noted = [node for node in ast.walk(self.function.node) if isinstance(node, ast.AnnAssign)]
        for node in noted:
            if isinstance(node.target, ast.Name) and isinstance(node.annotation, ast.Name):
                checked |= {node.target.id} if node.annotation.id in ("nat", "bool") else set()
        self.naturals.learn(self.function.node, checked, {*signature.names, *self.module.fields})

    def error(self, node: ast.AST, message: str, fix: str = "") -> CompileError:
        return refuse(self.module.file, node, message, fix)

    def fold(self, node: ast.expr) -> Constant | None:
        """Return the value of `node` if it is constant, or else None."""
        known = self._folded.get(id(node))
        if known is None or known[0] is not node:
            known = node, constant(node, self._lookup)
            self._folded[id(node)] = known
        return known[1]

    def _lookup(self, node: ast.expr) -> Constant | Table | None:
        if isinstance(node, ast.Name):
            return None if node.id in self.variables else self.module.constants.get(node.id)
        library = self.library_of(node)
        return library.constants.get(node.attr) if library and isinstance(node, ast.Attribute) else None

    def library_of(self, node: ast.expr) -> SourceModule | None:
        """Return the library of an attribute such as `library.name`, or None. The compiler's own calls use
        `$library`."""
        if not isinstance(node, ast.Attribute) or not isinstance(node.value, ast.Name):
            return None
        name = node.value.id
        if name.startswith("$") and name[1:] in self.module.libraries:
            return self._library(name[1:])
        imported = name in self.module.imports and name in self.module.libraries
        return self._library(name) if imported and name not in self.variables else None

    def prelude(self, name: str, of: str = "prelude") -> str:
        """Queue the function `name` of the compiler's internal library `of` for compilation, and return its key."""
        library = self._library(of)
        return self._call(library, library.functions[name])

    def called(self, node: ast.Call) -> SourceFunction | None:
        """Return the function of this file or of a library that `node` calls, or None."""
        if isinstance(node.func, ast.Name):
            return self.module.functions.get(node.func.id)
        library = self.library_of(node.func)
        return library.functions.get(node.func.attr) if library and isinstance(node.func, ast.Attribute) else None

    def key_of(self, node: ast.Call, function: SourceFunction) -> str:
        """Queue `function`, which `node` calls, for compilation, and return the key by which the linker finds it."""
        return self._call(self.library_of(node.func) or self.module, function)

    def _gives_natural(self, node: ast.expr) -> bool:
        if isinstance(node, ast.Subscript):
            return not isinstance(node.slice, ast.Slice) and not self.is_of_tuple(node)
        if not isinstance(node, ast.Call):
            return False
        if isinstance(node.func, ast.Name) and node.func.id in self.module.builtins:
            return BUILTINS[self.module.builtins[node.func.id]].result.natural
        if isinstance(node.func, ast.Name) and node.func.id in ("len", "bool"):
            return True
        if isinstance(node.func, ast.Name) and node.func.id == "int":
            return len(node.args) == 1 and self.naturals.holds(node.args[0])
        function = self.called(node)
        return function is not None and [one.natural for one in function.signature.results] == [True]

    def _gives_natural_at(self, node: ast.Call, position: int) -> bool:
        function = self.called(node)
        results = function.signature.results if function is not None else ()
        return position < len(results) and results[position].natural

    def declare(self, node: ast.AST, name: str, kind: Declared) -> Variable:
        """Add a local variable."""
        if name in self.module.fields:
            raise self.error(
                node,
                f"{name} is a state field, so it cannot be a local variable",
                f"write `global {name}` at the top of the function",
            )
        if not name.startswith("$"):
            self.module.fresh(node, name)
        variable = Variable(kind.kind, self.slots, kind.natural and kind.kind is Kind.INT)
        self.slots += kind.kind.cells
        if self.slots > LOCALS_MAX:
            raise self.error(
                node,
                "there are too many variables in one function",
                f"use at most {LOCALS_MAX} cells; a variable of type bytes takes two",
            )
        self.variables[name] = variable
        return variable

    def annotated(self, node: ast.AnnAssign, name: str) -> Variable:
        """Return the local variable that an annotation declares. It may be declared again with the same type."""
        kind = declared(self.module.file, node.annotation, name)
        known = self.variables.get(name)
        if known is None:
            return self.declare(node, name, kind)
        if (known.kind, known.natural) != (kind.kind, kind.natural and kind.kind is Kind.INT):
            raise self.error(node, f"{name} has another type already", "choose another name")
        return known

    def hidden(self, node: ast.AST, kind: Kind, about: str = "a value") -> str:
        """Add a temporary variable, and return its name, which no source can use. Error messages call it `about`."""
        name = f"${len(self.variables)}${about}"
        self.declare(node, name, Declared(kind))
        self.assigned |= {name}
        return name

    def merge(self, sides: Iterable[frozenset[str] | None]) -> None:
        """Join branches: a name is assigned afterwards if every branch assigns it. None is a branch that exits."""
        known = [side for side in sides if side is not None]
        if known:
            self.assigned = frozenset.intersection(*known)

    @property
    def here(self) -> frozenset[str] | None:
        """The names that are assigned at the current position, or None if it is unreachable."""
        return self.assigned if self.code.alive else None

    def abort_unless(self, code: int) -> None:
        """Emit code that pops a flag, and aborts the run with `code` if the flag is 0."""
        good = self.code.label()
        self.code.jump(Op.JNZ, good)
        self.code.push(code)
        self.code.op(Op.ABORT)
        self.code.mark(good)
