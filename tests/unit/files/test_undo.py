"""Replaced files are kept within limits, and an undo deletes nothing."""

import os
import shutil
from pathlib import Path

import pytest

from quorate.client.results.result_files import save_files
from quorate.errors import InvalidField
from quorate.files import undo


@pytest.fixture(autouse=True)
def _own_directories(tmp_path, monkeypatch):
    monkeypatch.setattr(undo, "cache_folder", lambda: tmp_path / "cache")
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")


def save(content, right="yes", name="a"):
    (file,) = save_files({name: content}, Path(), lambda path, place: right)
    return file


def list_restored_contents():
    contents = []
    while restored := undo.restore_last_files():
        contents += [file.place.read_bytes() for file in restored]
    return contents


def test_an_edit_after_the_result_survives_the_undo_and_the_cache():
    save(b"old")
    save(b"new")
    Path("a").write_bytes(b"edited")
    (file,) = undo.restore_last_files()
    shutil.rmtree(undo.locate_undo_folder())
    assert (Path("a").read_bytes(), file.displaced.name, file.displaced.read_bytes()) == (b"old", "a.1", b"edited")


def test_an_undo_leaves_the_results_of_other_directories(monkeypatch):
    save(b"old")
    save(b"new")
    monkeypatch.chdir("..")
    assert (undo.restore_last_files(), Path("project/a").read_bytes()) == ([], b"new")


@pytest.mark.parametrize(("limit", "value"), [("BYTES_MAX", 5), ("ENTRIES_MAX", 2)])
def test_the_oldest_files_make_room(monkeypatch, limit, value):
    monkeypatch.setattr(undo, limit, value)
    for content in (b"11", b"22", b"33", b"44", b"55"):
        save(content)
    assert list_restored_contents() == [b"44", b"33"]


@pytest.mark.parametrize(("right", "restored"), [("yes", []), ("unknown", [b"too large"])])
def test_a_file_beyond_the_limit_is_kept_only_if_the_plain_program_might_have_kept_it(monkeypatch, right, restored):
    monkeypatch.setattr(undo, "BYTES_MAX", 5)
    save(b"too large")
    assert (save(b"new", right).backup is not None) == bool(restored)
    assert list_restored_contents() == restored


def test_a_link_is_restored_as_a_link_and_its_target_is_never_touched():
    Path("target").write_bytes(b"mine")
    os.symlink("target", "a")
    save(b"new")
    assert (Path("a").is_symlink(), Path("target").read_bytes()) == (False, b"mine")
    undo.restore_last_files()
    assert os.readlink("a") == "target"


def test_only_the_user_can_read_the_kept_files():
    save(b"old")
    save(b"new")
    (entry,) = undo.locate_undo_folder().iterdir()
    assert entry.stat().st_mode & 0o077 == 0


def test_a_file_that_the_user_writes_during_the_save_stays():
    def write_meanwhile(planned):
        Path("b.txt").write_text("mine")

    with pytest.raises(InvalidField, match=r"b\.txt changed while the result was being saved"):
        save_files({"a.txt": b"1", "b.txt": b"2"}, before=write_meanwhile)
    assert Path("b.txt").read_text() == "mine"
