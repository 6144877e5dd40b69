"""Each step that runs starts at the present time, which is recorded with its result."""

import contextlib
import json
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.scripts import write

from quorate.publishing.projects import step_starts

pytestmark = pytest.mark.slow
YEAR = "import time\nprint(time.gmtime().tm_year)"
DATED = f'open("eggs.txt").read()\n{YEAR}'
UNSEEN_YEAR = "printf '%(%Y)T\\n'"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as author:
        write({"eggs.txt": "4"})
        yield author


@pytest.fixture
def set_year(monkeypatch):
    def set_year(year):
        monkeypatch.setattr(step_starts, "now_ms", lambda: int(datetime(year, 6, 1, tzinfo=UTC).timestamp()) * 1000)

    set_year(2041)
    return set_year


def read_start():
    recipe = json.loads(read_bundle()["recipe.json"])
    return recipe["clock_ms"], recipe["runtime"]["settings"]["seed"]


def enter_copy():
    return contextlib.chdir(shutil.copytree(".", "../copy"))


def test_a_step_keeps_its_time_only_while_it_is_skipped_and_a_bundle_has_each(author, set_year):
    write({"dated.py": DATED, "later.py": YEAR})
    assert author.run("run --save dated.py --then later.py").out.split() == ["2041", "2041"]
    assert "clock" not in Path("quorate.toml").read_text()
    set_year(2042)
    write({"eggs.txt": "5"})
    edited = author.run(f"publish {BUNDLE}")
    assert (list_skipped(edited), read_bundle()["stdout"].split()) == (["later.py"], [b"2042", b"2041"])
    author.require_same_rerun()
    author.require_same_rerun("--seed 3")
    set_year(2043)
    with enter_copy():
        assert author.run().out.split() == ["2042", "2041"]
        assert author.run("run --force").out.split() == ["2043", "2043"]


def test_a_published_time_gives_only_the_published_result(author, set_year):
    write({"count.py": f'import glob\nprint(len(glob.glob("*.txt")))\n{YEAR}'})
    author.run(f"run --save --bundle {BUNDLE} count.py")
    set_year(2042)
    with enter_copy():
        write({"hens.txt": "2"})
        assert json.loads(author.run("run --json").out)["output"].split() == ["2", "2042"]


@pytest.mark.parametrize(("code", "is_common"), [("cat eggs.txt", True), (UNSEEN_YEAR, False)])
def test_only_results_that_depend_on_no_clock_get_the_common_one(author, set_year, code, is_common):
    write({"a.sh": code})
    seen = author.run("run --save a.sh").out
    set_year(2042)
    with enter_copy():
        author.run(f"publish {BUNDLE}")
    other = read_start()
    author.run(f"publish {BUNDLE}")
    assert (read_bundle()["stdout"].decode(), read_start() == other) == (seen, is_common)


def test_a_clock_that_the_user_writes_holds_until_it_is_deleted(author, set_year):
    write({"dated.py": DATED})
    author.run("run --save dated.py")
    saved = Path("quorate.toml").read_text()
    write({"quorate.toml": f"{saved}clock = 2020-02-02T00:00:00Z\n"})
    assert (author.run(f"publish {BUNDLE}").out, read_bundle()["stdout"]) == ("2020\n", b"2020\n")
    write({"quorate.toml": saved})
    assert author.run().out == "2041\n"
