"""Runs contracts from ordinary Python. It is always the compiled contract that runs, so a test sees its real limits."""

from __future__ import annotations

import builtins
import functools
import inspect
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple

from quorate.errors import InvalidField
from quorate.execute.contracts.replica import Refused, Replica
from quorate.files.saved_text import read_text
from quorate.language.compiler.module import Field, SourceModule
from quorate.language.compiler.program import LIBRARIES, CompiledContract, compile_contract
from quorate.language.compiler.scope import INDEX_RANGE
from quorate.language.compiler.subset import SOURCE_CHARACTERS_MAX
from quorate.language.compiler.value_types import Kind

_PYTHON_ERRORS: Final = {"ABORTED": AssertionError, "OVERFLOW": OverflowError, "DIVISION_BY_ZERO": ZeroDivisionError}
_compile = functools.lru_cache(compile_contract)


class _Imported(NamedTuple):
    """A contract that Python has imported. Its state lasts as long as the module's globals do."""

    compiled: CompiledContract
    fields: dict[str, Field]
    replica: Replica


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
        fields = SourceModule(_source(path), path.name, "", LIBRARIES).fields
        names["__contract__"] = _Imported(compiled_file(path), fields, replica_of(path))
    contract: _Imported = names["__contract__"]
    for name, value in _field_values(contract).items():
        if names[name] != value:
            change = contract.fields[name].key, names[name].to_bytes(8, "little", signed=True)
            contract.replica.state = contract.replica.state.updated((change,))
    try:
        answer = contract.replica.call(function.__name__, *inspect.signature(function).bind(*arguments, **named).args)
    except Refused as refused:
        raise _python_error(refused, names) from refused
    names.update(_field_values(contract))
    pairs = zip(answer.results, contract.compiled.functions[function.__name__].results, strict=True)
    results = tuple(bool(value) if declared.kind is Kind.BOOL else value for value, declared in pairs)
    return results[0] if len(results) == 1 else results or None


def _field_values(contract: _Imported) -> dict[str, int]:
    entries = dict(contract.replica.state.entries)
    return {
        name: int.from_bytes(entries[key][:8], "little", signed=True) if key in entries else default
        for name, (key, default) in contract.fields.items()
    }


def _python_error(refused: Refused, names: dict[str, Any]) -> Exception:
    """The exception that Python would raise, or else RuntimeError."""
    name, _, reason = refused.reason.partition(": ")
    kind = names.get(name, getattr(builtins, name, None))
    if not (isinstance(kind, type) and issubclass(kind, Exception)):
        kind = IndexError if refused.code == INDEX_RANGE else _PYTHON_ERRORS.get(refused.trap)
        reason = refused.reason or refused.message
    return kind(reason) if kind else RuntimeError(refused.message)
