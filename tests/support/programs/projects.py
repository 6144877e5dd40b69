"""An author's project in an empty directory, with a record of its own, and a reader of its bundles."""

from __future__ import annotations

import contextlib
import re
import shlex
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible
from tests.support.terminal import Done, cli_for

from quorate.publishing import adoption, project_record
from quorate.publishing.private_data.disclosure import PublicFile
from quorate.publishing.projects import bundle_contents

BUNDLE = "../paper.zip"


def keep_records_in(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """XDG_CACHE_HOME would also move the downloads and the compiled code, which take long to make again."""
    monkeypatch.setattr(project_record, "cache_folder", lambda: folder)


class Author:
    """Types commands in the current directory. A line has no leading `quorate`."""

    def __init__(self, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, top: Path) -> None:
        self._top = top
        self._own = cli_for(capfd, monkeypatch, top / "author")
        self._reader = cli_for(capfd, monkeypatch, top / "reader")

    def attempt(self, line: str) -> Done:
        return self._own(*shlex.split(line))

    def run(self, line: str = "run") -> Done:
        done = self.attempt(line)
        assert done.code == 0, done
        return done

    def publish(self, steps: str) -> Done:
        return self.run(f"run --bundle {BUNDLE} {steps}")

    def refuse(self, steps: str, words: str) -> Done:
        done = self.attempt(f"run --bundle {BUNDLE} {steps}")
        assert done.code != 0, done
        assert words in " ".join(done.err.split()), done
        assert not Path(BUNDLE).exists()
        return done

    def ask_reader(self, command: str, options: str = "") -> Done:
        """Another user verifies or reruns the bundle, in a directory beside the project."""
        (self._top / "elsewhere").mkdir(exist_ok=True)
        with contextlib.chdir(self._top / "elsewhere"):
            return self._reader(command, BUNDLE, *shlex.split(options))

    def require_same_rerun(self, options: str = "") -> Done:
        done = self.ask_reader("rerun", options)
        assert (done.code, "same " in done.out) == (0, True), done
        return done


@contextlib.contextmanager
def open_author(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, top: Path, *, is_asked: bool = False
) -> Iterator[Author]:
    """Unless the author `is_asked`, the data that steps find counts as named, and derived outputs need no answer.

    test_found_data.py and test_derived_outputs.py test those questions.
    """
    if not is_asked:
        monkeypatch.setattr(PublicFile, "is_found_data", False)
        for module in (adoption, bundle_contents):
            monkeypatch.setattr(module, "require_answers", lambda *_: None)
    (top / "work").mkdir()
    monkeypatch.chdir(top / "work")
    keep_records_in(top / "cache", monkeypatch)
    with native_visible():
        yield Author(capfd, monkeypatch, top)


def fix_clock() -> None:
    """Give every run of the project the same clock, for a test that compares the bytes of several."""
    with open("quorate.toml", "a") as file:
        file.write("clock = 2020-01-01T00:00:00Z\n")


def read_bundle(prefix: str = "") -> dict[str, bytes]:
    """The files of the bundle whose names have this prefix, by the rest of their names."""
    with zipfile.ZipFile(BUNDLE) as archive:
        names = [name for name in archive.namelist() if name.startswith(prefix)]
        return {name.removeprefix(prefix): archive.read(name) for name in names}


def read_field(done: Done, label: str) -> str:
    """What the lines with this label say."""
    return "\n".join(re.findall(rf"(?m)^{label} +(.*)$", done.err))


def list_skipped(done: Done) -> list[str]:
    return re.findall(r"\w+\.\w+", read_field(done, "skipped"))
