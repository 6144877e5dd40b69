"""The observer misses no input that a run has used, or else it stops the run."""

import errno
import os
import struct
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate.errors import WorldError
from quorate.execute import linux_calls
from quorate.execute.engine import Limits
from quorate.execute.sandbox import scratch
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.observer import FAILURES_MAX, Observer
from quorate.model.runs.workspace import RunFile

IN_Q_OVERFLOW = 0x4000
COMMAND = JailCommand(
    argv=("true",),
    limits=Limits(),
    folder="/study",
    files=(RunFile("eggs.txt", b"4"), RunFile("unread.txt", b"")),
    inputs_target="/inputs",
    mounts=(JailMount("inputs", "/inputs"),),
    links={"/study/scan.tif": "/inputs/scan.tif"},
    local_sources={"/inputs/scan.tif": "../scan.tif"},
)


@pytest.fixture
def observer(tmp_path, monkeypatch):
    monkeypatch.setattr(scratch, "TREE", tmp_path)
    monkeypatch.setattr(scratch, "OBSERVATIONS", tmp_path / "observations")
    (tmp_path / "study").mkdir()
    monkeypatch.chdir(tmp_path / "study")
    write({"eggs.txt": "4", "unread.txt": "", "../scan.tif": "large"})
    observer = Observer(COMMAND)
    yield observer
    os.close(observer._queue)


def record(*entries):
    """Write entries as the shim does. The first letter of each is its kind."""
    scratch.OBSERVATIONS.write_text("".join(f"{entry[0]}\0{entry[1:]}\0" for entry in entries))


@pytest.mark.parametrize(
    "use",
    [Path.read_bytes, lambda path: path.open().close(), lambda path: path.rename("result.txt")],
    ids=["read", "only opened, as for mmap", "renamed"],
)
def test_an_input_whose_content_can_reach_a_result_counts_as_read(observer, use):
    use(Path("eggs.txt"))
    assert observer.finish().read == ("eggs.txt",)


def test_a_large_input_is_watched_at_its_source(observer):
    Path("../scan.tif").read_bytes()
    assert observer.finish().read == ("scan.tif",)


def test_an_input_that_was_overwritten_first_does_not_count_as_read(observer):
    Path("eggs.txt").write_text("5")
    Path("eggs.txt").read_text()
    assert observer.finish().read == ()


def test_a_link_in_place_of_the_working_directory_is_not_followed(observer, tmp_path):
    os.rename("eggs.txt", "result.txt")
    (tmp_path / "study").rename(tmp_path / "outside")
    (tmp_path / "study").symlink_to("outside")
    assert observer.finish().read == ()


def test_lost_events_stop_an_observed_run(observer):
    write({"events": struct.pack("iIII", -1, IN_Q_OVERFLOW, 0, 0)})
    with open("events", "rb") as events:
        os.dup2(events.fileno(), observer._queue)
    with pytest.raises(WorldError, match="has lost"):
        observer.finish()


@pytest.mark.parametrize(
    ("code", "error"), [(errno.ENOSPC, WorldError), (errno.EMFILE, WorldError), (errno.EPERM, PermissionError)]
)
def test_files_that_cannot_be_watched_stop_an_observed_run(observer, monkeypatch, code, error):
    def refuse():
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(linux_calls, "inotify_init", refuse)
    with pytest.raises(error):
        Observer(COMMAND)


def test_tested_and_updated_paths_are_normalized(observer):
    record("P/study/./a", "U/study/plots/../b")
    seen = observer.finish()
    assert seen.touched == ("/study/a",)
    assert seen.updated == ("/study/b",)


@pytest.mark.parametrize(
    ("entries", "failure"),
    [
        (["F1 7 Rscript fit.R"], ("Rscript fit.R", 1)),
        (["F2 7 grep a absent"], ("grep a absent", 2)),
        (["C7 ./simulate", "W139 7 bash"], ("./simulate", 139)),
        (["W1 7 python"], ("a child process of python", 1)),
    ],
)
def test_a_failed_process_is_reported(observer, entries, failure):
    record(*entries)
    assert observer.finish().failed == (failure,)


def test_ordinary_ends_and_malformed_entries_are_no_failures(observer):
    ordinary = ["F1 7 /bin/grep a b", "F2 7 tput", "F141 7 yes", "F143 7 sleep", "W1 7 bash", "X8", "W255 8 python"]
    record(*ordinary, "F", "Fx 7 a", "F1000 7 a", "F\N{SUPERSCRIPT TWO} 7 a")
    assert observer.finish().failed == ()


def test_the_list_of_failures_is_limited(observer):
    record(*(f"F1 7 fit {number}" for number in range(FAILURES_MAX + 1)))
    assert len(observer.finish().failed) == FAILURES_MAX
