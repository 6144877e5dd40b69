"""Break each promise of the table on purpose and see that the tests which docs/status.md names for it go red.

python -m tests.mutations [ROW ...] [--all]

Without rows all of them. Everything happens in a copy of the checkout. Tests of real processes (SLOW) take minutes and
run only with `--all`. Ends with 1 when the evidence of a row did not notice, or was red before anything was broken.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from tests.support.environments import environment as new_environment
from tests.support.repository import name_of, repository_files

from quorate.cli.status import load_features

TABLE = Path(__file__).with_name("table.toml")
SLOW = re.compile(r"tests/(products/\w+/)?(e2e|hostile|world|docs|contract)/")
FAILED = re.compile(r"^(?:FAILED|ERROR) (\S+?)(?:\[.*)?(?: - .*)?$", re.MULTILINE)


class Mutation(NamedTuple):
    """What table.toml says of one."""

    rows: list[str]
    file: str
    old: str
    new: str
    slow: bool = False
    """Only tests of real processes or whole networks notice it."""


MUTATIONS = [Mutation(**row) for row in tomllib.loads(TABLE.read_text())["mutations"]]


def evidence(with_slow: bool) -> dict[str, set[str]]:
    """The tests that each row names."""
    return {
        feature.id.removeprefix("S-"): {
            test.partition("[")[0] for test in feature.tests if with_slow or not SLOW.match(test)
        }
        for feature in load_features()
    }


class Copy:
    """A copy of the checkout that runs with the installed packages and with nothing of the checkout itself."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "checkout"
        for path in repository_files():
            target = self.root / name_of(path)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(path, target)
        self._python = new_environment(folder / "environment", self.root / "src")

    def red(self, tests: Collection[str]) -> set[str]:
        """Which of these tests fail."""
        if not tests:
            return set()  # pytest would run all tests
        command = [
            str(self._python),
            "-m",
            "pytest",
            "-q",
            "-p",
            "no:cacheprovider",
            "--continue-on-collection-errors",
            *sorted(tests),
        ]
        full_run = {"QUORATE_LONG": "1", **os.environ, "COLUMNS": "1000"}
        done = subprocess.run(command, cwd=self.root, env=full_run, capture_output=True, text=True)
        if done.returncode > 1 and not FAILED.search(done.stdout):
            raise SystemExit(f"pytest could not run:\n{done.stdout}{done.stderr}")
        return set(FAILED.findall(done.stdout))

    def broken(self, mutation: Mutation, tests: Collection[str]) -> set[str]:
        """Which of these tests fail while the promise is broken."""
        path = self.root / mutation.file
        text = path.read_text()
        path.write_text(text.replace(mutation.old, mutation.new))
        try:
            return self.red(tests)
        finally:
            path.write_text(text)


def notices(red: set[str], test: str) -> bool:
    """Whether a test is among those that failed; a file that cannot be collected fails with all its tests."""
    return test in red or test.partition("::")[0] in red


def asked(arguments: list[str]) -> tuple[set[str], bool]:
    """The rows to break, and whether slow tests run too. Ends the program for `--help`, and for a row that no mutation
    breaks: pytest without the name of a test would run all there are."""
    purpose, _, more = (__doc__ or "").partition("\n\n")
    parser = argparse.ArgumentParser(
        prog="python -m tests.mutations", allow_abbrev=False, description=purpose, epilog=more.partition("\n\n")[2]
    )
    parser.add_argument("rows", nargs="*", metavar="ROW", help="a row of docs/status.md, such as S-D26 (default: all)")
    parser.add_argument("--all", action="store_true", help="run the slow tests too")
    given = parser.parse_args(arguments)
    breakable = {row for mutation in MUTATIONS for row in mutation.rows}
    rows = {row.removeprefix("S-") for row in given.rows}
    if rows - breakable:
        parser.error(f"{TABLE.name} has no way to break {', '.join(sorted(rows - breakable))}")
    return rows or breakable, given.all


def main(arguments: list[str]) -> int:
    wanted, with_slow = asked(arguments)
    named = evidence(with_slow)
    chosen = [(mutation, sorted(wanted & set(mutation.rows))) for mutation in MUTATIONS]
    chosen = [(mutation, rows) for mutation, rows in chosen if rows and (with_slow or not mutation.slow)]
    faults = 0
    with tempfile.TemporaryDirectory() as folder:
        copy = Copy(Path(folder))
        before = copy.red({test for _, rows in chosen for row in rows for test in named[row]})
        for test in sorted(before):
            print(f"red before anything was broken: {test}", flush=True)
        for mutation, rows in chosen:
            red = copy.broken(mutation, {test for row in rows for test in named[row]}) - before
            for row in rows:
                noticed = sum(notices(red, test) for test in named[row])
                faults += not noticed
                verdict = f"{noticed} of {len(named[row])} tests notice" if noticed else "NOBODY NOTICES"
                print(
                    f"S-{row:4} {verdict}: {mutation.file}: {(mutation.new.splitlines() or ['left out'])[0]}",
                    flush=True,
                )
    return 1 if faults or before else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
