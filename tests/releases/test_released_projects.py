"""The project of each release goes on with its `quorate.toml`, its saved results and its record."""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.releases.frozen.files import RELEASES, list_releases, read_json
from tests.releases.frozen.homes import unpack
from tests.support.programs.native import native_visible
from tests.support.programs.projects import Author, keep_records_in, list_skipped, read_bundle

from quorate.client.drafting import native_packing
from quorate.execute.native.editions import EDITIONS, NEWEST_EDITION, Edition, require_edition
from quorate.files.user_cache import cache_folder

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("release", list_releases("project/said.json")),
]

STEPS = ["add.py", "report.py"]


@pytest.fixture
def author(release: str, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Iterator[Author]:
    """A record belongs to one absolute path, so the project returns to that path, and tests take turns."""
    top = Path(read_json(release, "project/said.json")["folder"])
    turn = os.open(top.with_suffix(".lock"), os.O_RDONLY | os.O_CREAT, 0o644)
    with os.fdopen(turn), native_visible():
        fcntl.flock(turn, fcntl.LOCK_EX)
        shutil.rmtree(top, ignore_errors=True)
        top.mkdir(0o700)
        unpack(RELEASES / release / "project" / "project.tar.xz", top)
        monkeypatch.chdir(top / "files")
        monkeypatch.setenv("XDG_CACHE_HOME", str(cache_folder().parent))
        monkeypatch.setenv("HOME", str(top))
        monkeypatch.setenv("TZ", "UTC")
        keep_records_in(top / ".cache" / "quorate", monkeypatch)
        yield Author(capfd, monkeypatch, top)
        shutil.rmtree(top)


def edition_of(release: str) -> Edition:
    return require_edition(read_json(release, "execution/pinned.json")["native"]["entries"][""])


def test_in_its_own_edition_only_changed_steps_run(
    release: str, author: Author, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(native_packing, "EDITIONS", EDITIONS[: edition_of(release).number])
    printed = read_json(release, "project/said.json")["printed"]
    done = author.run("run --allow old-clock")
    assert (list_skipped(done), done.out.strip()) == (STEPS, printed)
    Path("report.py").write_text(Path("report.py").read_text() + "print('more')\n")
    done = author.run()
    assert (list_skipped(done), done.out) == (["add.py"], f"{printed}\nmore\n")


def test_it_keeps_its_command_seed_clock_and_results_and_is_published_again(release: str, author: Author) -> None:
    """A result of another edition must not be reused, because a reader could then get other bytes."""
    saved_command = Path("quorate.toml").read_bytes()
    assert "delete its line `clock`" in " ".join(author.attempt("run").err.split())
    done = author.run("run --allow old-clock")
    assert list_skipped(done) == (STEPS if edition_of(release) == NEWEST_EDITION else [])
    assert done.out.strip() == read_json(release, "project/said.json")["printed"]
    assert (Path("sum.txt").read_text(), Path("quorate.toml").read_bytes()) == ("42\n", saved_command)
    publish = "publish ../paper.zip --disclose sum.txt --disclose stdout"
    # It withholds a file, and draws from the seed in its quorate.toml.
    assert "add --allow known-seed" in " ".join(author.attempt(publish).err.split())
    author.run(f"{publish} --allow known-seed")
    assert not [name for name in read_bundle() if name.endswith("raw.txt")]
    author.require_same_rerun("--file raw.txt=../files/raw.txt --opening ../paper.opening")
