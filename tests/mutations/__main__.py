"""Break promises of the product on purpose, and check that a test notices each break.

python -m tests.mutations [ROW ...] [--draw COUNT] [--prefer FILE ...]

Without arguments, every mutation of tests/mutations/table.toml is tried, which takes about 15 minutes. Everything
happens in a copy of the checkout. The exit code is 1 if a mutation was not noticed, or if the test that noticed it also
fails without it.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib.util
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.programs.environments import environment as new_environment
from tests.support.repository import ROOT, name_of, repository_files

from quorate.execute.determinism.pinning import locate_shim
from quorate.execute.native.editions import NEWEST_EDITION

TABLE = Path(__file__).with_name("table.toml")
STARTER = "src/quorate/guest/starter/"
USUAL_CPU_S = 3
"""What a mutation counts for if the table gives no figure. Most take less."""
MEAN_CPU_S_MAX = 6
"""The most that the mutations of one draw may take on average."""
HUNG_S = 600
INSTALLED = (
    "sdk/typescript/node_modules",
    "tests/support/local_evm/node_modules",
    "tests/support/w3c_verifier/node_modules",
    "../shared",
)
"""What some tests need and git does not track. The copy has links to them."""
PYTEST = (
    *("-m", "pytest", "-q", "--tb=short", "--assert=plain"),
    *("-p", "pytest_asyncio.plugin", "-p", "pytest_timeout", "-p", "_hypothesis_pytestplugin"),
)
"""Only these plugins are loaded and no assertion is rewritten, because starting pytest is most of the work."""


class Mutation(NamedTuple):
    """One entry of table.toml, whose first lines explain the fields."""

    rows: list[str]
    file: str
    old: str
    new: str
    test: str = ""
    cpu_s: int = USUAL_CPU_S

    def __str__(self) -> str:
        change = self.new.strip().partition("\n")[0] or f"without {self.old.strip().splitlines()[0]}"
        return f"{' '.join(f'S-{row}' for row in self.rows)} {self.file}: {change}"


MUTATIONS = [Mutation(**entry) for entry in tomllib.loads(TABLE.read_text(encoding="utf-8"))["mutations"]]


def draw(mutations: Sequence[Mutation], count: int, seed: int, preferred: Collection[str] = ()) -> list[Mutation]:
    """Draw `count` of the mutations that name their test. The same seed gives the same draw. Those of
    the `preferred` files come first.

    A costly mutation is passed over if it would leave too little time for usual ones in the remaining places."""
    candidates = [mutation for mutation in mutations if mutation.test]
    random.Random(seed).shuffle(candidates)
    candidates.sort(key=lambda mutation: mutation.file not in preferred)
    spare_s = count * (MEAN_CPU_S_MAX - USUAL_CPU_S)
    drawn: list[Mutation] = []
    for mutation in candidates:
        extra_s = max(0, mutation.cpu_s - USUAL_CPU_S)
        if len(drawn) < count and extra_s <= spare_s:
            drawn.append(mutation)
            spare_s -= extra_s
    return drawn


def tests_for(mutation: Mutation) -> list[str]:
    """Return the test that the mutation names, or else all tests of its rows, with the cheapest kinds first."""
    if mutation.test:
        return [mutation.test]
    from tests.support.feature_table import load_rows

    features = [feature for feature in load_rows() if feature.id.removeprefix("S-") in mutation.rows]
    tests = dict.fromkeys(test for feature in features for test in feature.tests)
    return sorted(tests, key=lambda test: ("/unit/" not in test, "/world/" not in test))


class PytestRun(NamedTuple):
    """`failed` has the ids of the failed tests. `trouble` says why the run shows nothing, if that is so."""

    failed: list[str]
    trouble: str
    output: str


class Copy:
    """A copy of the checkout that runs with the installed packages and with nothing of the checkout itself."""

    def __init__(self, folder: Path, files: Sequence[Path]) -> None:
        self.root = folder / "checkout"
        self._cache = folder / "cache"
        for path in files:
            self._copy(path)
            if path.suffix == ".py" and (bytecode := bytecode_of(path)).exists():
                self._copy(bytecode)  # it stays valid, because the copy of its source has the same time
        for name in INSTALLED:
            link = Path(os.path.normpath(self.root / name))
            if (ROOT / name).exists() and link.parent.exists():
                link.symlink_to((ROOT / name).resolve())
        self._python = new_environment(folder / "environment", self.root / "src")

    def _copy(self, path: Path) -> None:
        target = self.root / name_of(path)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(path, target)

    @contextlib.contextmanager
    def mutated(self, mutation: Mutation) -> Iterator[None]:
        path = self.root / mutation.file
        text = path.read_text(encoding="utf-8")
        overwrite(path, text.replace(mutation.old, mutation.new))
        try:
            with self._next_edition() if mutation.file.startswith(STARTER) else contextlib.nullcontext():
                yield
        finally:
            overwrite(path, text)

    @contextlib.contextmanager
    def _next_edition(self) -> Iterator[None]:
        """Open the next native edition, as `make shim` would. A released one has a frozen copy of the starter."""
        if not NEWEST_EDITION.release:
            yield
            return
        opened = self.root / name_of(locate_shim(NEWEST_EDITION.number + 1))
        shutil.copy(locate_shim(NEWEST_EDITION.number), opened)
        try:
            yield
        finally:
            opened.unlink()

    def run(self, tests: Sequence[str], *options: str) -> PytestRun:
        """Run these tests. `tests` must not be empty, or pytest would run all that there are."""
        shutil.rmtree(self._cache, ignore_errors=True)
        command = [str(self._python), *PYTEST, "-o", f"cache_dir={self._cache}", *options, *tests]
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            process = subprocess.Popen(
                command, cwd=self.root, env=variables(), stdout=log, stderr=log, start_new_session=True
            )
            try:
                code = process.wait(HUNG_S)
            except subprocess.TimeoutExpired:
                code = None
            finally:  # a broken product may leave processes behind
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            log.seek(0)
            output = log.read()
        listed = self._cache / "v" / "cache" / "lastfailed"
        failed = list(json.loads(listed.read_text())) if listed.exists() else []
        if code is None:
            return PytestRun([], f"the tests did not end within {HUNG_S} s", output)
        if code != bool(failed) or not all("::" in test for test in failed):
            return PytestRun([], f"pytest could not run the tests (exit code {code})", output)
        return PytestRun(failed, "", output)


def bytecode_of(path: Path) -> Path:
    return Path(importlib.util.cache_from_source(str(path)))


def overwrite(path: Path, text: str) -> None:
    """Python would miss a change that keeps both the size of a file and the second of its last change."""
    path.write_text(text, encoding="utf-8")
    bytecode_of(path).unlink(missing_ok=True)


def variables() -> dict[str, str]:
    """The environment of the tests. Whether a test notices must not depend on the seed that has drawn its mutation, so
    the tests always get the same one. With CI=true, hypothesis repeats its examples too, and a skip is a failure."""
    kept = {name: value for name, value in os.environ.items() if not re.match("PYTHON|PYTEST|QUORATE_LONG", name)}
    return kept | {"QUORATE_SEED": "0", "CI": "true", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}


def count_faults(copy: Copy, mutations: Sequence[Mutation]) -> int:
    """Try each mutation until the first test fails, and then run the failed tests without any mutation."""
    faults = 0
    noticing: list[str] = []
    for mutation in mutations:
        with copy.mutated(mutation):
            run = copy.run(tests_for(mutation), "--exitfirst")
        if run.failed:
            noticing += run.failed
            print(f"noticed: {mutation}\n    by {run.failed[0]}", flush=True)
        else:
            faults += 1
            reason = f"{run.trouble}\n{run.output}" if run.trouble else f"passed: {' '.join(tests_for(mutation))}"
            print(f"NOT NOTICED: {mutation}\n    {reason}", flush=True)
    if noticing:
        run = copy.run(list(dict.fromkeys(noticing)))
        if run.failed or run.trouble:
            faults += len(run.failed) or 1
            print(f"{run.output}FAILED WITHOUT A MUTATION: {run.trouble or ' '.join(run.failed)}", flush=True)
    return faults


def chosen(arguments: list[str]) -> list[Mutation]:
    """Return the mutations that the command line asks for. Ends the program for `--help` and for wrong arguments."""
    purpose, _, more = (__doc__ or "").partition("\n\n")
    parser = argparse.ArgumentParser(
        prog="python -m tests.mutations", allow_abbrev=False, description=purpose, epilog=more.partition("\n\n")[2]
    )
    parser.add_argument("rows", nargs="*", metavar="ROW", help="a row of features.toml, such as S-D26 (default: all)")
    parser.add_argument("--draw", type=int, metavar="COUNT", help="try only so many mutations, drawn by QUORATE_SEED")
    parser.add_argument(
        "--prefer", nargs="*", default=(), metavar="FILE", help="draw the mutations of these files first"
    )
    given = parser.parse_args(arguments)
    rows = {row.removeprefix("S-") for row in given.rows}
    if unknown := rows - {row for mutation in MUTATIONS for row in mutation.rows}:
        parser.error(f"{TABLE.name} has no way to break {', '.join(sorted(unknown))}")
    mutations = [mutation for mutation in MUTATIONS if not rows or rows.intersection(mutation.rows)]
    if given.draw is None:
        return mutations
    seed = os.environ.get("QUORATE_SEED") or str(random.SystemRandom().randrange(1 << 32))
    if not seed.isdecimal():
        parser.error(f"QUORATE_SEED must be a non-negative integer, not {seed!r}")
    drawn = draw(mutations, given.draw, int(seed), given.prefer)
    if not drawn or len(drawn) < given.draw:
        parser.error(f"cannot draw {given.draw} from these mutations")
    print(f"QUORATE_SEED={seed} repeats this draw", flush=True)
    return drawn


def main(arguments: list[str]) -> int:
    mutations = chosen(arguments)
    with tempfile.TemporaryDirectory() as folder:
        faults = count_faults(Copy(Path(folder), repository_files()), mutations)
    print(f"mutations: {len(mutations)} tried, {faults} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
