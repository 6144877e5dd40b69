"""Runs contracts from ordinary Python. It is always the compiled contract that runs, so a test sees its real limits."""

from __future__ import annotations

import ast
import builtins
import functools
import inspect
import runpy
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple

import mhr

from quorate.errors import InvalidField
from quorate.execute.contracts.replica import Refused, Replica
from quorate.files.saved_text import read_text
from quorate.language.compiler.module import SourceModule
from quorate.language.compiler.program import LIBRARIES, CompiledContract, compile_contract
from quorate.language.compiler.subset import SOURCE_CHARACTERS_MAX
from quorate.language.compiler.value_types import Kind

_PYTHON_ERRORS: Final = {"ABORTED": AssertionError, "OVERFLOW": OverflowError, "DIVISION_BY_ZERO": ZeroDivisionError}
_compile = functools.lru_cache(compile_contract)


class _Imported(NamedTuple):
    """A contract that Python has imported. Its state lasts as long as the module's globals do."""

    compiled: CompiledContract
    module: SourceModule
    replica: Replica
    unpatched: dict[str, Any]


def _source(path: Path) -> str:
    return read_text(path, "contract", 4 * SOURCE_CHARACTERS_MAX, error=InvalidField)


def compiled_file(path: Path) -> CompiledContract:
    return _compile(_source(path), path.name)


def replica_of(contract: ModuleType | Path | str) -> Replica:
    """A fresh replica of an imported contract, or of the one in a file."""
    return Replica(compiled_file(Path(inspect.getfile(contract) if isinstance(contract, ModuleType) else contract)))


def call_exported(function: Callable[..., object], arguments: tuple[Any, ...], named: dict[str, Any]) -> Any:
    """Runs the compiled form of `function`. The state fields are read from the module's globals, and written back."""
    names = function.__globals__
    if "__contract__" not in names:
        path = Path(inspect.getfile(function))
        module = SourceModule(_source(path), path.name, "", LIBRARIES)
        names["__contract__"] = _Imported(compiled_file(path), module, replica_of(path), runpy.run_path(str(path)))
    contract: _Imported = names["__contract__"]
    _refuse_patches(contract, names)
    for name, value in _field_values(contract).items():
        if names[name] != value:
            change = contract.module.fields[name].key, names[name].to_bytes(8, "little", signed=True)
            contract.replica.state = contract.replica.state.updated((change,))
    try:
        answer = contract.replica.call(function.__name__, *inspect.signature(function).bind(*arguments, **named).args)
    except Refused as refused:
        raise _python_error(refused, contract.module, names) from refused
    names.update(_field_values(contract))
    # After `halt()` there are no results.
    pairs = zip(answer.results, contract.compiled.functions[function.__name__].results, strict=False)
    results = tuple(bool(value) if declared.kind is Kind.BOOL else value for value, declared in pairs)
    return results[0] if len(results) == 1 else results or None


def _refuse_patches(contract: _Imported, names: dict[str, Any]) -> None:
    module = contract.module
    patched = [name for name in module.builtins.values() if getattr(mhr, name).__module__ != "mhr"]
    for name, value in contract.unpatched.items():
        is_fixed = module.defines(name) and name not in module.fields and name not in module.buffers
        if is_fixed and _identity(names.get(name, value)) != _identity(value):
            patched.append(name)
    if patched:
        fix = "use `mhr.testing.replica_of`, which can set sender, deposit, epoch and state"
        raise RuntimeError(f"{patched[0]} was replaced, but the contract is compiled from its file; fix: {fix}")


def _identity(value: object) -> object:
    """What stays equal when a file is loaded twice."""
    if inspect.isfunction(value):
        return value.__qualname__, value.__code__.co_filename
    return value.__qualname__ if isinstance(value, type) else value


def _field_values(contract: _Imported) -> dict[str, int]:
    entries = dict(contract.replica.state.entries)
    return {
        name: int.from_bytes(entries[key][:8], "little", signed=True) if key in entries else default
        for name, (key, default) in contract.module.fields.items()
    }


def _python_error(refused: Refused, module: SourceModule, names: dict[str, Any]) -> Exception:
    """The exception that Python would raise, or else RuntimeError."""
    name, _, reason = refused.reason.partition(": ")
    for node in (one for function in module.functions.values() for one in ast.walk(function.node)):
        match node:
            case ast.Raise(ast.Call(ast.Name(raised))) if refused.line == f"{module.file}:{node.lineno}":
                if refused.trap == "ABORTED" and not name:  # a number as the reason does not carry the class
                    name, reason = raised, str(refused.code)
    kind = names.get(name, getattr(builtins, name, None))
    if not (isinstance(kind, type) and issubclass(kind, Exception)):
        kind = _PYTHON_ERRORS.get(refused.trap)
        reason = refused.reason or refused.message
    return kind(reason) if kind else RuntimeError(refused.message)
