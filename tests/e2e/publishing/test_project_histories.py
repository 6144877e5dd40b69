"""After any history of edits, renames, commits, clones and pulls, a project gives the results of a run from scratch.

Two working copies have separate records, as on two machines. The test uses only the command and git.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.long_mode import LARGE, seeds
from tests.support.programs.native import native_visible
from tests.support.programs.projects import keep_records_in
from tests.support.terminal import cli_for

pytestmark = pytest.mark.slow

SAVE = "run --save --seed 7 split.py --then total.py --then fit.py"
PROJECT = {
    "split.py": """\
import glob, os
CONSTANT = 1
factor = int(open("factor.txt").read())
os.makedirs("parts", exist_ok=True)
for path in glob.glob("samples/*.txt"):
    with open("parts/" + os.path.basename(path), "w") as part:
        print(factor * int(open(path).read()) + CONSTANT, file=part)
""",
    "total.py": """\
import glob
CONSTANT = 1
parts = {path: int(open(path).read()) for path in sorted(glob.glob("parts/*"))}
with open("table.txt", "w") as table:
    print(parts, sum(parts.values()) + CONSTANT, file=table)
print("total", sum(parts.values()))
""",
    "fit.py": """\
import os, random
CONSTANT = 1
if not os.path.exists("fit.cache"):
    with open("fit.cache", "w") as cache:
        print(int(open("table.txt").read().split()[-1]) * CONSTANT, file=cache)
estimate = int(open("fit.cache").read()) + random.random()
with open("estimate.txt", "w") as result:
    print(estimate, file=result)
print("estimate", estimate)
""",
    "factor.txt": "2\n",
    "samples/a.txt": "1\n",
    "samples/b.txt": "20\n",
    "samples/c.txt": "300\n",
}
IGNORED_RESULTS = "parts/\ntable.txt\nfit.cache\nestimate.txt\n"
LOCK = "quorate.lock"
PROGRAM = re.compile(r"\w+\.py|factor\w*\.txt|quorate\.toml")
"""These files name each other, so a person who resolves a conflict takes them from the same side."""
SOURCE = re.compile(rf"{PROGRAM.pattern}|samples/\w+\.txt")
PART = re.compile(r"parts/\w+\.txt")
FORMER_STEP = re.compile(
    r"error: a step looks for (?P<results>parts/.*), from (?P<script>\S+), which is no longer a step"
)
CONFLICT_MARKER = re.compile(r"(?m)^(<{7}|={7}|>{7}).*\n")
GIT_ENVIRONMENT = {
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_AUTHOR_NAME": "Ada",
    "GIT_AUTHOR_EMAIL": "ada@example.org",
    "GIT_COMMITTER_NAME": "Ada",
    "GIT_COMMITTER_EMAIL": "ada@example.org",
}


@dataclass
class Copy:
    """A working copy. `machine` is the directory of its owner's Quorate home and records."""

    machine: Path
    folder: Path

    def git(self, *arguments: str, codes: tuple[int, ...] = (0,)) -> str:
        done = subprocess.run(["git", *arguments], cwd=self.folder, capture_output=True, text=True)
        assert done.returncode in codes, done
        return done.stdout

    def write(self, files: dict[str, str]) -> None:
        for name, content in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(content)

    def read(self) -> dict[str, str]:
        """Return the content of every file, except those of git and the lock."""
        names = (path.relative_to(self.folder).as_posix() for path in self.folder.rglob("*") if path.is_file())
        kept = (name for name in sorted(names) if not name.startswith(".git") and name != LOCK)
        return {name: (self.folder / name).read_text() for name in kept}

    def read_sources(self) -> dict[str, str]:
        return {name: content for name, content in self.read().items() if SOURCE.fullmatch(name)}

    def find(self, pattern: str) -> list[str]:
        return sorted(path.relative_to(self.folder).as_posix() for path in self.folder.glob(pattern))

    def commit(self) -> None:
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message", "Work")


class Outcome(NamedTuple):
    """What a run has printed, and all files that lie there after it."""

    printed: str
    files: dict[str, str]


class History:
    """Applies random actions to two working copies, and checks every run. It describes each action in `log`."""

    def __init__(self, seed: str, top: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
        self.log: list[str] = []
        self._random = random.Random(seed)
        self._numbers = itertools.count(2)
        self._top = top
        self._capfd = capfd
        self._monkeypatch = monkeypatch
        self._from_scratch: dict[tuple[tuple[str, str], ...], Outcome] = {}
        self.copies: list[Copy] = []

    def start(self, ignored: str) -> None:
        first = self._make_copy("copy")
        first.write({**PROJECT, ".gitignore": ignored})
        first.git("init", "--initial-branch", "main")
        self._type(first, SAVE)
        self.copies = [first]
        self.clone(first)

    def play(self, rounds: int) -> None:
        """Take every action once in each round, so that a short history has them all."""
        renames = [self.rename_directory, self.rename_script, self.rename_sample, self.rename_factor]
        exchanges = [self.commit, self.clone, self.pull, self.merge_after_both_have_run]
        actions = [*self._list_edits(), *renames, *exchanges] * rounds
        self._random.shuffle(actions)
        for action in actions:
            copy = self._random.choice(self.copies)
            action(copy)
            if self._random.random() < 0.4:
                self.run(copy)
        for copy in self.copies:
            self.pull(copy)
            self.run(copy)

    def run(self, copy: Copy) -> None:
        self._say(copy, "quorate run")
        expected = self._run_from_scratch(copy.read_sources())
        found = self._type(copy, "run")
        assert found.printed == expected.printed
        # The file of a former sample may stay. A duplicate such as table.1.txt may not.
        files = {name: text for name, text in found.files.items() if name in expected.files or not PART.fullmatch(name)}
        assert files == expected.files

    def edit_data(self, copy: Copy) -> None:
        self._write_number(copy, self._random.choice(copy.find("samples/*") + copy.find("factor*")))

    def edit_code(self, copy: Copy) -> None:
        name = self._random.choice(copy.find("*.py"))
        line = f"CONSTANT = {next(self._numbers)}"
        self._say(copy, f"set {line} in {name}")
        copy.write({name: re.sub(r"CONSTANT = \d+", line, copy.read()[name])})

    def add_sample(self, copy: Copy) -> None:
        """There are few names, so a removed sample can return, and both copies can add the same one."""
        self._write_number(copy, f"samples/{self._random.choice('abcdef')}.txt")

    def remove_sample(self, copy: Copy) -> None:
        if names := copy.find("samples/*"):
            name = self._random.choice(names)
            self._say(copy, f"remove {name}")
            (copy.folder / name).unlink()

    def rename_directory(self, copy: Copy) -> None:
        self._say(copy, "rename the directory")
        copy.folder = copy.folder.rename(copy.machine / f"study{next(self._numbers)}")

    def rename_script(self, copy: Copy) -> None:
        self.rename(copy, self._random.choice(copy.find("*.py")))

    def rename_sample(self, copy: Copy) -> None:
        if names := copy.find("samples/*"):
            self.rename(copy, self._random.choice(names))

    def rename_factor(self, copy: Copy) -> None:
        self.rename(copy, *copy.find("factor*"))

    def commit(self, copy: Copy) -> None:
        self._say(copy, "commit")
        copy.commit()

    def clone(self, copy: Copy) -> None:
        """Replace the other working copy with a clone on a new machine."""
        new = self._make_copy("copy")
        self._say(copy, f"commit, and clone as {new.machine.name}")
        copy.commit()
        new.git("clone", str(copy.folder), ".")
        self.copies = [copy, new]

    def pull(self, copy: Copy) -> None:
        (other,) = (one for one in self.copies if one is not copy)
        self._say(copy, f"commit both copies, and pull from {other.machine.name}")
        for one in self.copies:
            one.commit()
        copy.git("pull", "--no-rebase", "--no-edit", str(other.folder), "main", codes=(0, 1))
        if conflicts := copy.git("diff", "--name-only", "--diff-filter=U").split():
            self._resolve(copy, conflicts)
        copy.git("merge-base", "--is-ancestor", "FETCH_HEAD", "HEAD")

    def merge_after_both_have_run(self, copy: Copy) -> None:
        for one in self.copies:
            self._random.choice(self._list_edits())(one)
            self.run(one)
        self.pull(copy)
        self.run(copy)

    def _list_edits(self):
        return [self.edit_data, self.edit_code, self.add_sample, self.remove_sample]

    def _resolve(self, copy: Copy, conflicts: list[str]) -> None:
        """Keep the lines of both sides in the lock, and take the other conflicting files from one side."""
        side = self._random.choice(["HEAD", "MERGE_HEAD"])
        self._say(copy, f"resolve {', '.join(conflicts)} in favour of {side}")
        available = copy.git("ls-tree", "-r", "--name-only", side).split()
        names = set(conflicts) - {LOCK}
        if any(map(PROGRAM.fullmatch, conflicts)):
            names.update(filter(PROGRAM.fullmatch, [*available, *copy.read()]))
        for name in sorted(names):
            if name in available:
                copy.git("checkout", side, "--", name)
            else:
                (copy.folder / name).unlink(missing_ok=True)
        if LOCK in conflicts:
            copy.write({LOCK: CONFLICT_MARKER.sub("", (copy.folder / LOCK).read_text())})
        copy.commit()

    def _write_number(self, copy: Copy, name: str) -> None:
        number = 1000 * next(self._numbers)
        self._say(copy, f"write {number} to {name}")
        copy.write({name: f"{number}\n"})

    def rename(self, copy: Copy, old: str) -> None:
        """Rename a source, also where a script or quorate.toml names it."""
        new = re.sub(r"\d*\.", f"{next(self._numbers)}.", old)
        self._say(copy, f"rename {old} to {new}")
        (copy.folder / old).rename(copy.folder / new)
        copy.write({name: text.replace(old, new) for name, text in copy.read_sources().items() if old in text})

    def _make_copy(self, kind: str) -> Copy:
        machine = self._top / f"{kind}{len(list(self._top.glob(f'{kind}*'))) + 1}"
        (machine / "study").mkdir(parents=True)
        return Copy(machine, machine / "study")

    def _run_from_scratch(self, sources: dict[str, str]) -> Outcome:
        key = tuple(sources.items())
        if key not in self._from_scratch:
            copy = self._make_copy("scratch")
            copy.write(sources)
            outcome = self._type(copy, "run")
            assert {"table.txt", "fit.cache", "estimate.txt"} <= outcome.files.keys()
            self._from_scratch[key] = outcome
        return self._from_scratch[key]

    def _type(self, copy: Copy, line: str) -> Outcome:
        keep_records_in(copy.machine / "cache", self._monkeypatch)
        with contextlib.chdir(copy.folder):
            done = cli_for(self._capfd, self._monkeypatch, copy.machine / "home")(*line.split())
        if done.code != 0 or copy in self.copies:
            self.log += [f"    {one}" for one in done.err.splitlines()]
        if found := FORMER_STEP.search(" ".join(done.err.split())):
            # A merge can undo the renaming of a script, and remove the samples from which its successor would be known.
            assert not (copy.folder / found["script"]).exists(), done
            self._say(copy, "delete the old results, as the error advises")
            for name in PART.findall(found["results"]):
                (copy.folder / name).unlink()
            return self._type(copy, line)
        assert done.code == 0, done
        return Outcome(done.out, copy.read())

    def _say(self, copy: Copy, action: str) -> None:
        self.log.append(f"{copy.machine.name}: {action}")


@pytest.fixture(autouse=True)
def _git_without_settings(monkeypatch):
    for name, value in GIT_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)


@pytest.mark.parametrize("seed", seeds(10))
@pytest.mark.parametrize("results", ["committed", "ignored"])
def test_every_run_of_a_random_history_equals_a_run_from_scratch(results, seed, tmp_path, capfd, monkeypatch):
    history = History(f"{results} {seed}", tmp_path, capfd, monkeypatch)
    with native_visible():
        try:
            history.start(IGNORED_RESULTS if results == "ignored" else "")
            history.play(rounds=2 if LARGE else 1)
        except AssertionError as failure:
            failure.add_note("\n".join(["The history:", *history.log]))
            raise


def pull_and_rename_with_other_results(history, first, second):
    history.edit_data(first)
    history.run(first)
    history.run(second)
    history.pull(second)
    history.rename_directory(second)
    history.run(second)


def pull_a_renamed_script_without_a_former_result(history, first, second):
    history.run(second)
    history.rename(first, "split.py")
    (first.folder / "samples/c.txt").unlink()
    history.run(first)
    (first.folder / "parts/c.txt").unlink()
    history.run(first)
    history.pull(second)
    history.rename_directory(second)
    history.run(second)


def pull_an_entry_from_before_a_script_was_renamed(history, first, second):
    (first.folder / "samples/c.txt").rename(first.folder / "samples/d.txt")
    history.rename(first, "split.py")
    history.run(first)
    second.write({"samples/c.txt": "4000\n"})
    history.run(second)
    history.pull(first)
    (first.folder / "samples/c.txt").unlink(missing_ok=True)
    history.run(first)


def take_the_lock_and_the_results_from_different_sides(history, first, second):
    for copy, name in ((first, "a"), (second, "c")):
        copy.write({f"samples/{name}.txt": "4000\n"})
        history.run(copy)
        copy.commit()
    first.git("pull", "--no-rebase", "--no-edit", str(second.folder), "main", codes=(1,))
    first.git("checkout", "--theirs", "table.txt", "estimate.txt", "fit.cache")
    first.git("checkout", "--ours", LOCK)
    first.commit()
    history.run(first)


@pytest.mark.parametrize(
    ("actions", "ignored"),
    [
        (pull_and_rename_with_other_results, IGNORED_RESULTS),
        (pull_a_renamed_script_without_a_former_result, IGNORED_RESULTS),
        (pull_an_entry_from_before_a_script_was_renamed, IGNORED_RESULTS),
        (take_the_lock_and_the_results_from_different_sides, ""),
    ],
    ids=["renamed directory", "renamed script", "former name", "mixed merge"],
)
def test_a_result_that_the_present_lock_does_not_know_is_no_input(actions, ignored, tmp_path, capfd, monkeypatch):
    history = History("fixed", tmp_path, capfd, monkeypatch)
    with native_visible():
        history.start(ignored)
        actions(history, *history.copies)
