"""Choose the tests of a CI run from the files of this checkout and tests/ci.toml.

    select_tests.py --commit        print the slow tests: those of every run, those of what has changed, and drawn ones
    select_tests.py --interpreter   print the files whose quick tests depend on the version of Python
    select_tests.py --each-python   print the files whose slow tests run on each version too
    select_tests.py --changed       print the files that have changed

Each list has one file or test on a line. tests/durations.json tells how many files fit into the time.
"""

from __future__ import annotations

import argparse
import functools
import json
import math
import os
import random
import re
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, zip_longest
from pathlib import Path, PurePosixPath
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
UNMEASURED_CPU_S = 10.0
UNMEASURED_PROCESSES_CPU_S = 40.0
"""These are the means of the measured files, without and with real processes."""
RECENT_S = 3 * 3600
IMPORT_SCORE = 5.0
"""A test that imports a module is as close to it as one whose path shares a word that under 1 % of the tests have."""
RELATED_MAX = 40
INTERPRETER_MODULES = {
    "ast",
    "dis",
    "importlib",
    "marshal",
    "opcode",
    "pickle",
    "pickletools",
    "symtable",
    "tarfile",
    "tokenize",
}
_IMPORT = re.compile(r"^\s*(?:import ([\w.]+)|from ([\w.]+) import (\([^)]*\)|.*))", re.MULTILINE)


@functools.cache
def list_imports(text: str) -> frozenset[str]:
    """Return the dotted names that a file imports. Those after `from ... import` may or may not be modules."""
    names = set()
    for plain, package, members in _IMPORT.findall(text):
        names |= {plain or package, *(f"{package}.{member}" for member in re.findall(r"\w+", members))}
    return frozenset(names)


def name_module(path: str) -> str:
    return ".".join(PurePosixPath(path.removeprefix("src/")).with_suffix("").parts).removesuffix(".__init__")


@functools.cache
def list_words(path: str) -> frozenset[str]:
    """Return the words in the names of a file and its directories, without the endings of plurals."""
    words = re.findall(r"[a-z0-9]+", str(PurePosixPath(path).with_suffix("")))
    return frozenset(re.sub("e?s$|e$", "", word) for word in words if word not in ("src", "quorate", "test", "tests"))


class Suite:
    """`texts` has the source of each file with slow tests, and `cpu_s` their measured times, both by path."""

    def __init__(self, texts: Mapping[str, str], cpu_s: Mapping[str, float], settings: Mapping[str, Any]) -> None:
        self.texts = texts
        self.cpu_s = cpu_s
        self.settings = settings
        self._word_counts = Counter(word for test in texts for word in list_words(test))

    def estimate_cpu_s(self, file: str) -> float:
        return self.cpu_s.get(file, UNMEASURED_PROCESSES_CPU_S if "/e2e/" in file else UNMEASURED_CPU_S)

    def list_always(self) -> list[str]:
        """Return the files and single tests of every run. Ends the program if the settings name a missing one."""
        chosen: list[str] = []
        for name in self.settings["always"]:
            path, _, test = name.partition("::")
            files = [file for file in self.texts if file == path or file.startswith(f"{path}/")]
            if not files or (test and f"def {test}(" not in self.texts[path]):
                sys.exit(f"tests/ci.toml names {name}, which has no slow test")
            chosen += [name] if test else files
        return chosen

    def find_tests_of(self, changed: Sequence[str], mutations: Sequence[Mapping[str, Any]]) -> list[str]:
        """Return the files that test the changed files. Each of those gets its first test before any gets a second."""
        rankings = []
        for path in changed:
            listed = [tests for start, tests in self.settings["tests_of"].items() if path.startswith(start)]
            guards = [row.get("test", "").partition("::")[0] for row in mutations if row["file"] == path]
            tests = dict.fromkeys((path, *guards, *chain(*listed), *self._find_related(path)))
            rankings.append([test for test in tests if test in self.texts])
        merged: list[str] = []
        for turn in zip_longest(*rankings):
            # Within a turn, the tests that cost least for each file that they serve come first.
            costs = {test: self.estimate_cpu_s(test) / turn.count(test) for test in turn if test}
            merged += sorted(costs, key=costs.__getitem__)
        return list(dict.fromkeys(merged))

    def _find_related(self, path: str) -> list[str]:
        """Return the tests that import a file or, for the product's source, share words with its path. The rarer a
        shared word is, the earlier they come."""
        module = name_module(path)
        words = list_words(path) if path.startswith("src/") else frozenset[str]()
        scores = {}
        for test, text in self.texts.items():
            score = sum(
                math.log(len(self.texts) / self._word_counts[word]) for word in sorted(words & list_words(test))
            )
            if score := score + IMPORT_SCORE * (module in list_imports(text)):
                scores[test] = score
        return sorted(scores, key=lambda test: (-scores[test], self.estimate_cpu_s(test)))[:RELATED_MAX]

    def take_within(self, files: Iterable[str], cpu_s: float) -> list[str]:
        """Return the files that fit into this time, in the given order."""
        taken = []
        for file in files:
            if self.estimate_cpu_s(file) <= cpu_s:
                taken.append(file)
                cpu_s -= self.estimate_cpu_s(file)
        return taken

    def draw_files(self, taken: Iterable[str], seed: int) -> list[str]:
        """Return some of the other files. The first is taken at any cost, or the longest ones would never run."""
        files = sorted(self.texts.keys() - set(taken))
        random.Random(seed).shuffle(files)
        first = files[:1]
        return first + self.take_within(files[1:], self.settings["drawn_cpu_s"] - sum(map(self.estimate_cpu_s, first)))


def read_toml(name: str) -> dict[str, Any]:
    return tomllib.loads((ROOT / name).read_text(encoding="utf-8"))


def read_texts(*patterns: str) -> dict[str, str]:
    paths = sorted(path for pattern in patterns for path in ROOT.glob(pattern))
    return {path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8") for path in paths}


def read_tests() -> dict[str, str]:
    return read_texts("tests/**/test_*.py", "tests/**/*_test.py", "contracts/**/test_*.py", "contracts/**/*_test.py")


def read_suite() -> Suite:
    durations = json.loads((ROOT / "tests" / "durations.json").read_text())
    # tests/conftest.py refuses a slow test whose file lacks the name of the marker.
    slow = {file: text for file, text in read_tests().items() if "mark.slow" in text}
    measured = {file: times["slow"] for file, times in durations.items() if "slow" in times}
    return Suite(slow, measured, read_toml("tests/ci.toml"))


def select_for_interpreters(sources: Mapping[str, str], tests: Mapping[str, str]) -> list[str]:
    """Return the tests that work with bytecode, pickles, syntax trees, imports or tar, and those that import a module
    which does so or asks for the version of Python."""
    modules = set()
    for path, text in sources.items():
        if path.endswith("/__init__.py"):  # these only import their names on demand, which every test does anyway
            continue
        packages = {name.partition(".")[0] for name in list_imports(text)}
        if packages & INTERPRETER_MODULES or "sys.version_info" in text:
            modules.add(name_module(path))
    return [test for test, text in tests.items() if (modules | INTERPRETER_MODULES) & list_imports(text)]


def git(*arguments: str) -> list[str]:
    done = subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"git {arguments[0]} failed, so the changed files are unknown")
    return done.stdout.splitlines()


def list_changed_files() -> list[str]:
    """Return the files that differ from QUORATE_BASE. A fresh clone does not know what its last push has added, so the
    default is the last commit that is three hours older than HEAD."""
    base = os.environ.get("QUORATE_BASE")
    if not base:
        before = int(git("log", "-1", "--format=%ct")[0]) - RECENT_S
        base = (git("rev-list", "-1", f"--before={before}", "HEAD") or ["HEAD"])[0]
    return [*git("diff", "--name-only", base, "--"), *git("ls-files", "--others", "--exclude-standard")]


def select_for_commit(suite: Suite, seed: int) -> list[str]:
    always = suite.list_always()
    related = suite.find_tests_of(list_changed_files(), read_toml("tests/mutations/table.toml")["mutations"])
    taken = suite.take_within((file for file in related if file not in always), suite.settings["changed_cpu_s"])
    drawn = suite.draw_files([*always, *taken], seed)
    files = {*taken, *drawn}
    said = f"ci: {len(taken)} files that test what has changed, and {len(drawn)} drawn ones"
    if left_out := [file for file in related if file not in files and file not in always]:
        said += f"; no time for {len(left_out)} more, beginning with {' '.join(left_out[:10])}"
    print(said, file=sys.stderr)
    return sorted(files | {name for name in always if name.partition("::")[0] not in files})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    choice = parser.add_mutually_exclusive_group(required=True)
    choice.add_argument("--commit", action="store_true")
    choice.add_argument("--interpreter", action="store_true")
    choice.add_argument("--each-python", action="store_true")
    choice.add_argument("--changed", action="store_true")
    given = parser.parse_args()
    if given.changed:
        print(*list_changed_files(), sep="\n")
    elif given.each_python:
        print(*read_toml("tests/ci.toml")["each_python"], sep="\n")
    elif given.interpreter:
        print(*select_for_interpreters(read_texts("src/**/*.py"), read_tests()), sep="\n")
    else:
        print(*select_for_commit(read_suite(), int(os.environ.get("QUORATE_SEED", "0"))), sep="\n")


if __name__ == "__main__":
    main()
