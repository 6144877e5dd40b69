"""Runs the tests.

    run_tests.py                  the quick tests: those that are not marked `slow`
    run_tests.py --quick PATH ... the quick tests below these paths
    run_tests.py --slow           all others
    run_tests.py --slow PATH ...  the slow tests below these paths, or with these ids
    run_tests.py PATH ...         all tests below these paths
    run_tests.py --second-chance  the tests that failed last, if tests/flaky.toml lists all of them
    run_tests.py ARGUMENT ...     one plain run of pytest, if any argument is an option of pytest

Files wait in one queue, longest first, for the workers of one run of pytest. Tests marked `alone` check a time limit
that the product promises, so they run last, one after another.

Collecting the quick tests takes half as long as running them, and each worker collects all files of its run. So the
quick tests are split into two halves instead, which run beside each other.

The markers of a file are read from its text, because collecting all tests in each run would take minutes.
"""

from __future__ import annotations

import compileall
import functools
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
EVERYTHING = ["tests", "contracts"]
CORES = min(4, len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1)
PYTEST = (sys.executable, "-m", "pytest")
QUICK = "not slow"
SELECTIONS = {"--quick": QUICK, "--slow": "slow"}
HALF = (*PYTEST, "--numprocesses=2", "--dist=loadfile") if CORES == 4 else PYTEST
IMPORT_CPU_S = 0.1
"""What it takes to collect a file of tests."""
RUNS = {
    # Many tests wait for processes, so there are more workers than cores. The tests of a file share their fixtures.
    "queue": (*PYTEST, f"--numprocesses={CORES + 2}", "--dist=loadfile", "--no-loadscope-reorder"),
    "alone": PYTEST,
    "first-half": HALF,
    "second-half": HALF,
}
CACHE = ROOT / ".pytest_cache"
DURATIONS = ROOT / "tests" / "durations.json"
FLAKY_TESTS = ROOT / "tests" / "flaky.toml"
FLAKY_TESTS_MAX = 5
UNFINISHED = 3
FAILED = 1
"""What pytest returns when it ran and a test failed; anything higher means that it could not run."""


def markers_of(file: Path) -> set[str]:
    assignment = re.search(r"^pytestmark = .*(\n .*)*", file.read_text(encoding="utf-8"), re.MULTILINE)
    return set(re.findall(r"pytest\.mark\.(\w+)", assignment[0] if assignment else ""))


def list_runs(file: Path) -> list[str]:
    """Return the runs that may have tests in a file. tests/conftest.py refuses a marker that the file lacks."""
    return ["queue", "alone"] if "mark.alone" in file.read_text(encoding="utf-8") else ["queue"]


def files_below(path: Path) -> list[Path]:
    return [path] if path.is_file() else sorted({*path.rglob("test_*.py"), *path.rglob("*_test.py")})


@functools.cache
def read_durations() -> dict[str, dict[str, float]]:
    return dict(json.loads(DURATIONS.read_text()))


def seconds_of(file: Path, kind: str) -> float:
    return read_durations().get(file.as_posix(), {}).get(kind, 0)


def list_targets(paths: list[str], selection: str) -> list[tuple[Path, str]]:
    """Return each file that may have selected tests, with its argument for pytest. The longest come first, so that no
    long file is left for the end."""
    targets = []
    for path, separator, test in (name.partition("::") for name in paths):
        if not os.path.exists(path):
            sys.exit(f"{path} does not exist; fix: name a file or directory of tests, from the top of the repository")
        targets += [(file, f"{file}{separator}{test}") for file in files_below(Path(path))]
    if selection == QUICK:
        targets = [target for target in targets if "slow" not in markers_of(target[0])]
    elif selection == "slow":
        targets = [target for target in targets if "mark.slow" in target[0].read_text(encoding="utf-8")]
    return sorted(targets, key=lambda target: -max(seconds_of(target[0], "slow"), seconds_of(target[0], "wall")))


def split_in_half(files: list[Path]) -> dict[Path, str]:
    """Return the run of each file with quick tests. Neighbours stay together, because they import the same modules."""
    costs = {file: IMPORT_CPU_S + seconds_of(file, "quick") for file in sorted(files)}
    half = sum(costs.values()) / 2
    sums = zip(costs, itertools.accumulate(costs.values()), strict=True)
    return {file: "first-half" if cost <= half else "second-half" for file, cost in sums}


def planned(paths: list[str], selection: str) -> dict[str, list[str]]:
    """The command of each run that has files. `selection` is an expression of markers."""
    plugins = ["-p", "tests.support.totals"]
    if "QUORATE_TEST_TIMES" in os.environ:
        plugins += ["-p", "tests.support.cpu_time"]
    commands: dict[str, list[str]] = {}
    targets = list_targets(paths, selection)
    halves = split_in_half([file for file, _ in targets]) if selection == QUICK else {}
    for file, argument in targets:
        for run in [halves[file]] if halves else list_runs(file):
            markers = " and ".join(filter(None, (selection, {"queue": "not alone", "alone": "alone"}.get(run))))
            # Runs that shared a cache would overwrite each other's list of failed tests.
            options = (*plugins, "-o", f"cache_dir={CACHE / run}", "-m", markers)
            commands.setdefault(run, [*RUNS[run], *options]).append(argument)
    return commands


def run_all(commands: dict[str, list[str]], folder: Path) -> int:
    """The worst exit status of the runs. One that could not run ends the whole."""
    started = time.monotonic()
    totals = folder / "totals"
    totals.touch()
    os.environ["QUORATE_TEST_TOTALS"] = str(totals)
    status = run_beside([command for run, command in commands.items() if run != "alone"], folder / "report")
    if "alone" in commands and status <= FAILED:
        status = worst(status, subprocess.run(commands["alone"]).returncode)
    # A run that died can have any status, but it has not added its line to the totals.
    counts = [Counter(json.loads(line)) for line in totals.read_text().splitlines()]
    if len(counts) < len(commands) or not sum(counts, Counter[str]()):
        status = worst(status, UNFINISHED)
    total = ", ".join(f"{count:,} {outcome}" for outcome, count in sum(counts, Counter[str]()).items())
    remark = "; some tests did not run" if status > FAILED else ""
    print(f"\ntotal: {total or 'no tests'} in {time.monotonic() - started:.0f} s{remark}", flush=True)
    return status


def run_beside(commands: list[list[str]], report: Path) -> int:
    """Run one command, or two at the same time, and return the worst status. The second one prints after the first."""
    if len(commands) == 1:
        return worst(subprocess.run(commands[0]).returncode)
    first, second = commands
    with report.open("wb") as file, subprocess.Popen(second, stdout=file, stderr=file) as beside:
        status = subprocess.run(first).returncode
        follow(beside, report)
    return worst(status, beside.returncode)


def worst(*statuses: int) -> int:
    """A run that a signal ended has a negative status. It counts as in a shell."""
    return max(128 - status if status < 0 else status for status in statuses)


def follow(run: subprocess.Popen[bytes], report: Path) -> None:
    """Prints the report of a run while it grows, until the run has ended."""
    with report.open("rb") as file:
        while True:
            ended = run.poll() is not None
            sys.stdout.buffer.write(file.read())
            sys.stdout.buffer.flush()
            if ended:
                return
            time.sleep(0.2)


def failure_lists() -> list[Path]:
    return [path for run in RUNS if (path := CACHE / run / "v/cache/lastfailed").exists()]


def forget_failures() -> None:
    for path in failure_lists():
        path.unlink()


def read_flaky_tests() -> set[str]:
    """Return the tests that may run a second time. Ends the program if the list is too long or lacks a cause."""
    causes = tomllib.loads(FLAKY_TESTS.read_text(encoding="utf-8"))
    if len(causes) > FLAKY_TESTS_MAX or not all(causes.values()):
        sys.exit(f"{FLAKY_TESTS.name} may list at most {FLAKY_TESTS_MAX} tests, each with its suspected cause")
    return set(causes)


def second_chance() -> int:
    """Run the failed tests again, and return the status. Returns 1 at once unless all of them are listed as flaky."""
    failed = sorted(test for path in failure_lists() for test in json.loads(path.read_text()))
    flaky = read_flaky_tests()
    unlisted = [test for test in failed if test not in flaky and test.partition("[")[0] not in flaky]
    if unlisted or not failed:
        reason = f"{FLAKY_TESTS.name} does not list {', '.join(unlisted)}" if unlisted else "no test has failed"
        print(f"no second chance: {reason}", flush=True)
        return FAILED
    return subprocess.run([*PYTEST, *failed]).returncode


def prepare(*, takes_slow: bool) -> None:
    # Hundreds of processes start. Without bytecode each would compile what it imports, and workers never write any.
    compileall.compile_dir(ROOT / "src", quiet=2)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    if takes_slow:  # documents start networks by the command, and ask for a proof at once
        testing = "from tests.support.networks.network import pass_self_test_of_proofs as test; test()"
        subprocess.run([sys.executable, "-c", testing], check=False)


def main(arguments: list[str]) -> int:
    os.chdir(ROOT)
    if arguments == ["--second-chance"]:
        return second_chance()
    selection = SELECTIONS.get(arguments[0], "") if arguments else QUICK
    paths = arguments[1:] if selection else arguments
    if any(name.startswith("-") or ("::" in name and not selection) for name in paths):
        return subprocess.run([*PYTEST, "-m", selection, *paths]).returncode
    commands = planned(paths or EVERYTHING, selection)
    if not commands:
        sys.exit("these paths have no such tests; fix: make test ARGS=PATH runs both the quick and the slow ones")
    forget_failures()
    prepare(takes_slow=selection != QUICK)
    with tempfile.TemporaryDirectory() as folder:
        status = run_all(commands, Path(folder))
    if status > FAILED:
        forget_failures()  # some tests never ran, so a second chance for others must not make a pass of it
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
