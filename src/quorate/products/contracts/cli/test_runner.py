"""Runs a contract's tests. For `naming.py`, these are the functions `test_...(replica)` in `naming_test.py`.

As with any test runner, the tests are the user's own Python code and run in the user's process. Each gets a fresh
replica (`quorate.execute.contracts.replica`): the compiled contract with an empty state.
"""

from __future__ import annotations

import contextlib
import inspect
import linecache
import sys
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from quorate.errors import InvalidField
from quorate.execute.contracts.engines import CallEngine
from quorate.execute.contracts.replica import Cost, Replica
from quorate.language.compiler.program import CompiledContract, compile_contract
from quorate.products.contracts.cli.inputs import read_text

ContractTest = Callable[[Replica], object]
PARAMETER = "replica"  # the name of a test function's only parameter


class TestResult(NamedTuple):
    """The result of one test. `place` (file and line) and `error` are empty if it passed."""

    name: str
    place: str = ""
    error: str = ""

    @property
    def passed(self) -> bool:
        return not self.error


class Cycles(NamedTuple):
    """Call statistics of one function. `least` and `most` are cycles of calls that returned, or None if none did."""

    function: str
    returned: int
    refused: int  # the number of calls that ended in a trap
    least: int | None
    most: int | None


class TestResults(NamedTuple):
    file: Path
    results: tuple[TestResult, ...]
    cycles: tuple[Cycles, ...]

    @property
    def failed(self) -> int:
        return sum(not result.passed for result in self.results)


def tests_beside(source: Path) -> Path:
    return source.with_name(f"{source.stem}_test.py")


def run_tests(source: Path, engine: CallEngine) -> TestResults:
    """Compile the contract and run all its tests. Raise CompileError for an invalid contract, and UnreadableFile or
    InvalidField if the test file cannot be read or has no tests."""
    compiled = compile_contract(read_text(source), source.name)
    file = tests_beside(source.absolute())
    costs: list[Cost] = []
    with _importable(file.parent), contextlib.redirect_stdout(sys.stderr):
        tests = _tests_in(file)
        results = tuple(_run(name, test, compiled, engine, costs) for name, test in tests.items())
    return TestResults(file, results, _cycles(compiled, costs))


@contextlib.contextmanager
def _importable(folder: Path) -> Iterator[None]:
    """Let the tests import modules from their own directory, and unload those modules afterwards."""
    path = list(sys.path)
    sys.path.insert(0, str(folder))
    try:
        yield
    finally:
        sys.path[:] = path
        for name, module in list(sys.modules.items()):
            if Path(getattr(module, "__file__", None) or "/").parent == folder:
                del sys.modules[name]


def _tests_in(file: Path) -> dict[str, ContractTest]:
    text = read_text(file, "tests")
    module = ModuleType(file.stem)
    module.__file__ = str(file)
    sys.modules[file.stem] = module
    try:
        exec(compile(text, str(file), "exec", dont_inherit=True), module.__dict__)
    except Exception as fault:
        raise InvalidField(
            f"{_locate(fault, file)}: {_describe(fault)}",
            field="tests",
            fix="correct the file so that Python can import it",
        ) from None
    tests = {name: value for name, value in vars(module).items() if name.startswith("test_") and callable(value)}
    if not tests:
        raise InvalidField(f"{file} contains no tests", field="tests", fix=f"write def test_...({PARAMETER})")
    for name, test in tests.items():
        if list(inspect.signature(test).parameters) != [PARAMETER]:
            raise InvalidField(
                f"the test {name} in {file} has the wrong parameters",
                field="tests",
                limit=f"one parameter, {PARAMETER}",
            )
    return tests


def _run(
    name: str, test: ContractTest, compiled: CompiledContract, engine: CallEngine, costs: list[Cost]
) -> TestResult:
    replica = Replica(compiled, engine)
    try:
        test(replica)
    except (Exception, SystemExit) as error:
        return TestResult(name, _locate(error, Path(test.__code__.co_filename)), _describe(error))
    finally:
        costs += replica.costs
    return TestResult(name)


def _locate(error: BaseException, file: Path) -> str:
    """Return "file:line" for the last line of the test file in the exception's traceback."""
    if isinstance(error, SyntaxError):
        return f"{file.name}:{error.lineno or 1}"
    lines = [frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == str(file)]
    return f"{file.name}:{lines[-1] if lines else 1}"


def _describe(error: BaseException) -> str:
    """Describe the exception in one line. If it has no message, as with a bare `assert`, use its source line."""
    text = " ".join(str(error).split())
    if not text:
        frames = traceback.extract_tb(error.__traceback__)
        text = linecache.getline(frames[-1].filename, frames[-1].lineno or 1).strip() if frames else ""
    return f"{type(error).__name__}: {text}"[:500]


def _cycles(compiled: CompiledContract, costs: list[Cost]) -> tuple[Cycles, ...]:
    """Return the call statistics of each function, in source order."""
    found = []
    for function in compiled.functions:
        used = [cost.cycles for cost in costs if (cost.function, cost.trap) == (function, "NONE")]
        calls = sum(cost.function == function for cost in costs)
        least, most = (min(used), max(used)) if used else (None, None)
        found.append(Cycles(function, len(used), calls - len(used), least, most))
    return tuple(found)
