"""A request from an analyst to a held run on the owner's data, in the real jail."""

import json
import stat
import zipfile
from pathlib import Path

import pytest
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate.bundle.writer import write_bundle
from quorate.client.local import local_result_folder
from quorate.errors import PolicyRefused
from quorate.execute.native import data_sets
from quorate.products.requests.cli import making, running
from quorate.products.requests.client import real_runs
from quorate.products.requests.client.held_runs import find_held_folder, list_held, open_held

pytestmark = pytest.mark.slow

MARK = "987654"
DRAFT = """\
name = "clinic"
[[tables]]
name = "visits"
file = "real.csv"
path = "visits.csv"
layout = {format = "csv"}
columns = [{name = "age", type = "integer", range = [18, 99]}]
"""
STUDY = """\
import random, time  # \u202e\x1b[2J
ages = open("visits.csv").read().split()[1:]
open("log", "w").write(str(max(map(int, ages))))
print(random.random(), int(time.time()))
"""
NEW = ("request", "new", "clinic", "study.py", "--purpose", "ages \x1b[31m", "--out", "request.zip")
RUN = ("request", "run", "request.zip", "--yes")


@pytest.fixture(scope="module", autouse=True)
def _runtimes():
    with native_visible():
        yield


@pytest.fixture
def owner(capfd, monkeypatch, tmp_path):
    """The owner is also the analyst, except where a test needs two homes."""
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    write({"study.py": STUDY, "real.csv": f"age\n41\n{MARK}\n", "visits.toml": DRAFT})
    cli = cli_for(capfd, monkeypatch, tmp_path / "owner")
    succeed(cli("data", "publish", "visits.toml", "--out", "clinic"))
    return cli


def succeed(done):
    assert done.code == 0, done
    return done


def refuse(done, words):
    assert done.code != 0, done
    assert words in done.err.splitlines()[-1], done


def test_the_real_run_is_held_privately_with_a_secret_seed_and_the_clock_of_the_request(owner):
    mock_draw, mock_time = succeed(owner(*NEW)).out.split()
    assert not Path("log").exists()
    shown = succeed(owner("request", "show", "request.zip", "--code")).out
    assert "# \\u202e\\x1b[2J" in shown
    assert "ages \\x1b[31m" in shown
    done = succeed(owner(*RUN))
    assert MARK not in done.out + done.err
    (held,) = list_held()
    assert (held.read_output("./log"), held.read_output("log")) == (MARK.encode(), b"")
    assert {stat.S_IMODE(path.stat().st_mode) for path in find_held_folder().rglob("*")} == {0o600, 0o700}
    assert json.loads(succeed(owner(*RUN, "--json")).out)["id"] == held.id
    again = open_held(json.loads(succeed(owner(*RUN, "--again", "--json")).out)["id"])
    draws, times = zip(*(run.read_output("stdout").decode().split() for run in (held, again)), strict=True)
    assert len({mock_draw, *draws}) == 3
    assert all(abs(int(time) - int(mock_time)) <= 1 for time in times)  # the fraction of a second follows the seed

    held.locate_output("./log").write_text("987655")
    again.locate_output("./log").rename("copy")
    again.locate_output("./log").symlink_to(Path("copy").absolute())
    for run in (held, again):
        with pytest.raises(PolicyRefused, match="edited, removed or replaced by a link"):
            run.read_output("./log")


def test_a_bad_request_is_refused_before_anything_runs(owner, capfd, monkeypatch, tmp_path):
    succeed(owner(*NEW))
    succeed(owner("request", "show", "request.zip"))
    succeed(owner(*NEW, "--ask", "stdout"))
    monkeypatch.setattr(real_runs, "arun_here", None)
    refuse(owner(*RUN), "not the request that was shown")
    succeed(owner("request", "show", "request.zip"))
    refuse(owner(*RUN, "--digest", "0" * 32), "not the request that was shown")
    refuse(owner(*RUN[:-1]), "needs your approval")
    refuse(owner(*RUN, "--memory-mib", "1"), "MiB of memory")
    with zipfile.ZipFile("request.zip") as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    for name, words in (("mock/in/study.py", "was changed"), ("notes.txt", "was added")):
        write_bundle(Path("other.zip"), files | {name: b"print(1)"})
        refuse(owner("request", "run", "other.zip", "--yes"), words)
    with monkeypatch.context() as patch:
        patch.setattr(running, "now_ms", lambda: 2**45)
        refuse(owner(*RUN), "expired")
    write({"real.csv": "age\n42\n"})
    refuse(owner(*RUN), "has changed since")
    succeed(owner("data", "publish", "visits.toml", "--out", "clinic"))
    refuse(owner(*RUN), "the newest is 2")
    assert list_held() == []
    refuse(cli_for(capfd, monkeypatch, tmp_path / "stranger")(*RUN), "another owner")


def test_downloads_are_refused_at_both_ends(owner, monkeypatch):
    fetch = "urllib.request.urlopen('http://127.0.0.1:9/x')"
    write({"study.py": f"import contextlib, urllib.request\nwith contextlib.suppress(OSError): {fetch}\nprint(1)\n"})
    refuse(owner(*NEW), "may not download")
    assert not Path("request.zip").exists()
    monkeypatch.setattr(making, "refuse_downloads", lambda result: None)
    succeed(owner(*NEW, "--allow", "no-network"))
    refuse(owner(*RUN), "may not download")
    assert list_held() == []


def test_other_bytes_on_the_mock_or_another_mock_stop_the_request(owner, monkeypatch):
    succeed(owner(*NEW))
    read_run = real_runs.OpenedRequest.read_run
    monkeypatch.setattr(real_runs.OpenedRequest, "read_run", lambda request: read_run(request).with_seed(1))
    refuse(owner(*RUN), "nothing was run on the real data")
    published = making.read_published(Path("clinic"))
    monkeypatch.setattr(making, "read_published", lambda folder: published)
    monkeypatch.setattr(making, "require_only_mocks", lambda recipe, description: None)
    write({"clinic/visits.csv": "age\n1\n"})
    succeed(owner(*NEW))
    refuse(owner(*RUN), "not the mock that its owner published")
    assert list_held() == []


def test_a_failed_run_on_a_large_table_is_held_and_leaves_nothing_elsewhere(owner, monkeypatch):
    write({"study.py": f"text = open('visits.csv').read()\nassert '{MARK}' not in text, text\nprint(1)\n"})
    succeed(owner(*NEW))
    mount_files = data_sets.mount_files
    monkeypatch.setattr(real_runs, "select_large_paths", lambda sizes: ["visits.csv"])
    monkeypatch.setattr(data_sets, "mount_files", lambda folder, files: (mount_files(folder, files)[0], list(files)))
    folders, copies = [], []
    sweep, remove = local_result_folder._sweep, data_sets._PlainCopy.remove

    def note_copy(copy):
        copies.append((copy.folder / "visits.csv").read_bytes())
        remove(copy)

    monkeypatch.setattr(local_result_folder, "_sweep", lambda parent: (folders.append(parent), sweep(parent)))
    monkeypatch.setattr(data_sets._PlainCopy, "remove", note_copy)
    (left := find_held_folder() / ".draft-killed").mkdir(parents=True)
    done = owner(*RUN)
    assert (done.code, "failed " in done.out, MARK in done.out + done.err) == (51, True, False), done
    (held,) = list_held()
    assert f"41\n{MARK}".encode() in held.read_output("log")
    assert copies == [b""]
    assert folders[-1].is_relative_to(find_held_folder())
    assert not folders[-1].is_relative_to(STORE.folder)
    assert not left.exists()
    assert sorted(path.name for path in held.folder.iterdir()) == ["log", "request.zip", "run.json", "stdout"]
