"""`quorate contract test`: runs the test file that is next to a contract, and shows the cycles of its calls."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import App, Parameter

from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render

if TYPE_CHECKING:
    from quorate.products.contracts.cli.test_runner import TestResults

app = App(
    name="test",
    help_epilogue=epilogue(
        "quorate contract test contracts/naming/naming.py\n"
        "quorate contract test contracts/naming/naming.py --engine reference",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.FailedTests,
        errors.CompileError,
        done="every test passed",
    ),
)


@app.default
def run_beside(
    source: Annotated[Path, Parameter(show_default=False)],
    *,
    engine: Literal["reference", "wasm", "translation"] = "wasm",
    output: OutputOptions = PLAIN,
) -> int:
    """Run the tests of a contract: naming_test.py for naming.py.

    Parameters
    ----------
    source
        The contract. Its tests are the functions test_...(replica) in the file beside it. They are your own code and
        run without a jail.
    engine
        Which engine runs the contract. All engines give the same results and cycles; the reference is the slowest.
    """
    from quorate.execute.contracts.engines import ENGINES
    from quorate.products.contracts.cli.test_runner import run_tests

    report = run_tests(source, ENGINES[engine]())
    if output.json:
        render.say_json(_as_json(report))
    else:
        _print(report)
    return error_codes.TABLE[errors.FailedTests].exit_code if report.failed else error_codes.OK


def _as_json(report: TestResults) -> dict[str, object]:
    return {
        "file": str(report.file),
        "passed": len(report.results) - report.failed,
        "failed": report.failed,
        "tests": [{**result._asdict(), "passed": result.passed} for result in report.results],
        "cycles": [used._asdict() for used in report.cycles],
    }


def _print(report: TestResults) -> None:
    for result in report.results:
        render.say(f"passed  {result.name}" if result.passed else f"failed  {result.name}")
        if not result.passed:
            render.say(f"        {result.place}: {result.error}")
    render.say(f"{len(report.results) - report.failed} of {len(report.results)} passed")
    render.say()
    rows = [(one.function, one.returned, one.refused, _known(one.least), _known(one.most)) for one in report.cycles]
    render.say_table(("function", "returned", "refused", "min cycles", "max cycles"), rows)


def _known(cycles: int | None) -> str:
    return "-" if cycles is None else str(cycles)
