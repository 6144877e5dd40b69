"""Choose the slow tests of a CI run, from tests/ci.toml and the CPU times in tests/durations.json.

    select_tests.py --commit       print what every run takes, the tests of what has changed, and one drawn shard
    select_tests.py --changed      print the files that have changed
    select_tests.py --shards DIR   write the list of each shard to DIR/NUMBER; shard 0 is what every run takes

Each list has one file or test on a line. All shards together have every slow test.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parent.parent
UNMEASURED_CPU_S = 10.0
UNMEASURED_PROCESSES_CPU_S = 40.0
"""These are the means of the measured files, without and with real processes."""
RECENT_S = 3 * 3600


class Suite(NamedTuple):
    """`texts` has the source of each file with slow tests, and `cpu_s` their measured times, both by path."""

    texts: Mapping[str, str]
    cpu_s: Mapping[str, float]
    settings: Mapping[str, Any]

    def cost_of(self, files: Iterable[str]) -> float:
        return sum(self.cpu_s[file] if file in self.cpu_s else self._estimate_cost(file) for file in files)

    def _estimate_cost(self, file: str) -> float:
        has_processes = "/e2e/" in file or "mark.processes" in self.texts[file]
        return UNMEASURED_PROCESSES_CPU_S if has_processes else UNMEASURED_CPU_S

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

    def split_into_shards(self) -> list[list[str]]:
        """Return shard 0, which every run takes, and then shards of about equal cost with all other files."""
        always = self.list_always()
        groups: dict[str, list[str]] = {}
        for file in sorted(self.texts.keys() - always):
            folder = next((folder for folder in self.settings["together"] if file.startswith(folder)), file)
            groups.setdefault(folder, []).append(file)
        count = math.ceil(sum(map(self.cost_of, groups.values())) / self.settings["shard_cpu_s"])
        shards: list[list[str]] = [[] for _ in range(max(1, count))]
        for group in sorted(groups.values(), key=self.cost_of, reverse=True):
            min(shards, key=self.cost_of).extend(group)
        return [always, *shards]

    def find_tests_of(self, changed: Sequence[str], mutations: Sequence[Mapping[str, Any]]) -> list[str]:
        """Return the files that test the changed files: the most closely related first, and of those the cheapest."""
        listed = self.settings["tests_of"].items()
        named = {test for start, tests in listed if any(path.startswith(start) for path in changed) for test in tests}
        named |= {row.get("test", "").partition("::")[0] for row in mutations if row["file"] in changed}
        mention = re.compile("|".join(map(build_mention_pattern, changed)))
        mentioning = {file for file, text in self.texts.items() if changed and mention.search(text)}
        ranked = (sorted(self.texts.keys() & files) for files in (set(changed), named, mentioning))
        by_cost = (sorted(files, key=lambda file: self.cost_of([file])) for files in ranked)
        return list(dict.fromkeys(file for files in by_cost for file in files))

    def split_by_budget(self, files: Sequence[str]) -> tuple[list[str], list[str]]:
        """Return the files that fit into the time for changes, in the given order, and those that do not."""
        taken: list[str] = []
        left_out: list[str] = []
        for file in files:
            fits = self.cost_of([*taken, file]) <= self.settings["changed_cpu_s"]
            (taken if fits else left_out).append(file)
        return taken, left_out


def build_mention_pattern(path: str) -> str:
    """Return a regular expression for the ways in which a test names or imports this file."""
    module = path.removeprefix("src/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    package, _, name = map(re.escape, module.rpartition("."))
    return rf"{re.escape(path)}|{re.escape(module)}(?![\w.])|from {package} import [\w, ]*\b{name}\b"


def read_toml(name: str) -> dict[str, Any]:
    return tomllib.loads((ROOT / name).read_text(encoding="utf-8"))


def read_suite() -> Suite:
    paths = (
        path
        for top in ("tests", "contracts")
        for name in ("test_*.py", "*_test.py")
        for path in (ROOT / top).rglob(name)
    )
    texts = {path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8") for path in sorted(paths)}
    durations = json.loads((ROOT / "tests" / "durations.json").read_text())
    # tests/conftest.py refuses a slow test whose file lacks the name of the marker.
    slow = {file: text for file, text in texts.items() if "mark.slow" in text}
    measured = {file: times["slow"] for file, times in durations.items() if "slow" in times}
    return Suite(slow, measured, read_toml("tests/ci.toml"))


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
    always, *shards = suite.split_into_shards()
    number = seed % len(shards) + 1
    shard = shards[number - 1]
    related = suite.find_tests_of(list_changed_files(), read_toml("tests/mutations/table.toml")["mutations"])
    taken, left_out = suite.split_by_budget([file for file in related if file not in always and file not in shard])
    said = f"ci: shard {number} of {len(shards)}, and {len(taken)} files that test what has changed"
    print(f"{said}; no time for {' '.join(left_out)}" if left_out else said, file=sys.stderr)
    files = {*shard, *taken}
    return sorted(files | {name for name in always if name.partition("::")[0] not in files})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    choice = parser.add_mutually_exclusive_group(required=True)
    choice.add_argument("--commit", action="store_true")
    choice.add_argument("--changed", action="store_true")
    choice.add_argument("--shards", type=Path, metavar="DIR")
    given = parser.parse_args()
    if given.changed:
        print(*list_changed_files(), sep="\n")
    elif given.commit:
        print(*select_for_commit(read_suite(), int(os.environ.get("QUORATE_SEED", "0"))), sep="\n")
    else:
        given.shards.mkdir(parents=True)
        for number, shard in enumerate(read_suite().split_into_shards()):
            (given.shards / str(number)).write_text("\n".join(shard) + "\n")


if __name__ == "__main__":
    main()
