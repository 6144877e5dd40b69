"""A project's record is private, and nothing in it counts once it is damaged or out of date."""

import dataclasses
import fcntl
import hashlib
import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate.publishing import project_record
from quorate.publishing.project_record import ProjectRecord, find_recorded_inputs, open_record
from quorate.scripts.request import RunRequest

REQUEST = RunRequest(program="fit.py")
DIGEST = hashlib.sha256(b"42").digest()


@pytest.fixture(autouse=True)
def record(tmp_path, monkeypatch):
    """Return the record of a run that has found `eggs.csv` and written `mean.txt`."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "study").mkdir()
    monkeypatch.chdir(tmp_path / "study")
    write({"fit.py": "code", "eggs.csv": "4", "mean.txt": "42"})
    record = ProjectRecord()
    record.add_own_file("mean.txt", "fit.py", DIGEST)
    record.stamp_own_file("mean.txt")
    record.keep_last_run(REQUEST, dataclasses.replace(REQUEST, files=["eggs.csv"]), ["fit.py", "eggs.csv"])
    return record


def test_other_users_cannot_read_the_record(record):
    for path in (record.folder, *record.folder.iterdir()):
        assert path.stat().st_mode & 0o077 == 0


def test_a_changed_entry_is_ignored_although_it_can_be_decoded(record):
    record.store("step", "42")
    assert record.load("step", str) == "42"
    path = record.folder / "step"
    path.write_bytes(path.read_bytes()[:-1] + b"3")
    assert record.load("step", str) is None


def test_an_edit_that_keeps_size_and_time_makes_a_result_the_file_of_the_user(record):
    assert record.find_saved_file(DIGEST) == Path("mean.txt").absolute()
    before = os.stat("mean.txt")
    write({"mean.txt": "43"})
    os.utime("mean.txt", ns=(0, before.st_mtime_ns))
    while os.stat("mean.txt").st_ctime_ns == before.st_ctime_ns:  # the kernel's clock for files is coarse
        os.utime("mean.txt", ns=(0, before.st_mtime_ns))
    assert not record.is_own_file("mean.txt")
    assert record.find_saved_file(DIGEST) is None


def test_a_link_in_place_of_a_result_belongs_to_the_user(record):
    os.rename("mean.txt", "kept.txt")
    os.symlink("kept.txt", "mean.txt")
    assert not record.is_own_file("mean.txt")


def test_a_result_that_was_replaced_or_never_saved_is_not_found(record):
    record.add_own_file("absent.txt", "fit.py", DIGEST)
    record.add_own_file("mean.txt", "fit.py", bytes(32))
    record.stamp_own_file("mean.txt")
    assert record.find_saved_file(DIGEST) is None


def test_recorded_inputs_count_until_the_code_changes():
    write({"eggs.csv": "more data"})
    assert find_recorded_inputs(REQUEST) == ["eggs.csv", "fit.py"]
    write({"fit.py": "other code"})
    assert find_recorded_inputs(REQUEST) == []


@pytest.mark.parametrize(
    "change",
    [{"program": "plot.py"}, {"arguments": ["2"]}, {"then": ["plot.py"]}, {"environment": {"N": "2"}}],
    ids=str,
)
def test_another_command_gets_no_files_of_the_last_one(record, change):
    other = dataclasses.replace(REQUEST, **change)
    assert find_recorded_inputs(other) == []
    assert not record.add_found(other).files


def test_a_found_file_is_added_unless_the_user_has_replaced_or_removed_it(record):
    assert record.add_found(REQUEST).files == ("eggs.csv",)
    assert record.add_found(dataclasses.replace(REQUEST, files=["eggs.csv=mean.txt"])).files == ("eggs.csv=mean.txt",)
    os.remove("eggs.csv")
    assert record.add_found(REQUEST).files == ()


def test_a_damaged_list_from_a_host_changes_nothing(record):
    record.import_own_files(record.export_own_files()[:-1])
    assert ProjectRecord().is_own_file("mean.txt")


def test_a_second_run_waits_and_then_sees_what_the_first_has_recorded(record):
    def end_first_run(label, text):
        record.state.clock_ms = 5000
        record.save()
        fcntl.flock(lock, fcntl.LOCK_UN)

    lock = os.open(record.folder, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_SH)
    with open_record(end_first_run) as second:
        assert second.state.clock_ms == 5000
        with pytest.raises(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    os.close(lock)


def test_the_oldest_steps_are_removed_but_never_the_state(record, monkeypatch):
    monkeypatch.setattr(project_record, "STEPS_KEPT", 1)
    for time_s, name in enumerate(("state", "old", "new")):
        (record.folder / name).touch()
        os.utime(record.folder / name, (time_s, time_s))
    with open_record(print):
        assert set(os.listdir(record.folder)) == {"state", "new"}


@pytest.mark.parametrize("is_gone", [False, True])
def test_a_record_is_removed_only_if_its_project_is_gone(record, tmp_path, is_gone):
    record.store("step", b"a copy of a result")
    os.chdir(tmp_path)
    if is_gone:
        os.rename("study", "moved")
    with open_record(print):
        assert (record.folder / "step").exists() != is_gone
    os.utime(record.folder / "state", (0, 0))  # the names of its results stay for a while
    os.chdir(tmp_path / "cache")
    with open_record(print):
        assert record.folder.exists() != is_gone


def test_an_r_package_that_the_last_run_has_loaded_is_forgotten_when_the_code_changes(record):
    write({"fit.R": "secret::fit()"})
    record.keep_last_run(REQUEST, dataclasses.replace(REQUEST, r_packages=("secret",)), ["fit.R"])
    assert [*record.add_found(REQUEST).r_packages] == ["secret"]
    write({"fit.R": "1"})
    assert not record.add_found(REQUEST).r_packages
