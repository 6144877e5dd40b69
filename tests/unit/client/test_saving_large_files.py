"""The client lists and saves the large files of a result, from a local folder and from a node."""

import hashlib
import os
import shutil
from pathlib import Path

import pytest

from quorate.client.local import local_result_folder
from quorate.client.local.local_result_folder import LocalResultFolder
from quorate.client.results.array_elements import by_path
from quorate.client.results.large_files import NO_SOURCE, FolderSource, LargeSource, RunFolderSource
from quorate.client.results.result_files import save_files
from quorate.errors import BadCommitment, DiskFull, InvalidField, MalformedBytes
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import encode

CONTENT = b"as if it were large"
LISTING = encode(LargeFiles(files=(LargeFile("out/big.bin", len(CONTENT), hashlib.sha256(CONTENT).digest()),)))


@pytest.fixture
def run_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "run/out").mkdir(parents=True)
    (tmp_path / "run/out/big.bin").write_bytes(CONTENT)
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    return tmp_path / "run"


def open_result(source: LargeSource, small_path: str = "small.txt"):
    return by_path([RunFile(LARGE_RESULTS_FILE, LISTING), RunFile(small_path, b"small")], source)


def test_the_files_of_a_result_include_the_large_ones_and_not_their_list(run_folder: Path) -> None:
    assert dict(open_result(FolderSource(run_folder))) == {"out/big.bin": CONTENT, "small.txt": b"small"}
    with pytest.raises(InvalidField, match="quorate result JOB --out DIR"):
        dict(open_result(NO_SOURCE))
    with pytest.raises(MalformedBytes, match="a file and a directory"):
        open_result(NO_SOURCE, small_path="out")


def test_the_file_of_a_run_is_moved_once_and_stays_readable(run_folder: Path) -> None:
    inode, files = (run_folder / "out/big.bin").stat().st_ino, open_result(RunFolderSource(run_folder))
    assert [file.how for file in save_files(files)] == ["new", "new"]
    saved = os.stat("out/big.bin")
    assert (saved.st_ino, saved.st_mode & 0o777) == (inode, 0o600)
    assert [file.how for file in save_files(files)] == ["same", "same"]
    save_files(files, Path("again"))
    assert Path("again/out/big.bin").read_bytes() == Path("out/big.bin").read_bytes() == CONTENT


def test_a_large_file_replaces_nothing_unasked_and_follows_no_link(run_folder: Path) -> None:
    Path("out").symlink_to(run_folder)
    with pytest.raises(InvalidField, match="is a link"):
        save_files(open_result(FolderSource(run_folder)))
    Path("out").unlink()
    Path("out").mkdir()
    Path("out/big.bin").write_bytes(b"mine")
    save_files(open_result(FolderSource(run_folder)))
    assert (Path("out/big.bin").read_bytes(), Path("out/big.1.bin").read_bytes()) == (b"mine", CONTENT)


def test_wrong_content_leaves_the_older_file_and_nothing_else(run_folder: Path) -> None:
    (run_folder / "out/big.bin").write_bytes(CONTENT.upper())
    Path("saved/out").mkdir(parents=True)
    Path("saved/out/big.bin").write_bytes(b"older")
    with pytest.raises(BadCommitment, match=r"out/big\.bin"):
        save_files(open_result(FolderSource(run_folder)), Path("saved"))
    assert {path.name: path.read_bytes() for path in Path("saved/out").iterdir()} == {"big.bin": b"older"}


def test_only_a_copy_needs_free_space(run_folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nearly_full = shutil.disk_usage(".")._replace(free=len(CONTENT) - 1)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: nearly_full)
    with pytest.raises(DiskFull, match="free"):
        save_files(open_result(FolderSource(run_folder)))
    assert os.listdir() == []
    assert len(save_files(open_result(RunFolderSource(run_folder)))) == 2


def test_a_run_removes_what_a_killed_one_has_left_and_spares_running_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parent = tmp_path / "results"
    monkeypatch.setattr(local_result_folder, "_choose_parent", lambda destination: parent)
    (parent / "killed/out").mkdir(parents=True)
    first, second = LocalResultFolder(None), LocalResultFolder(None)
    assert set(parent.iterdir()) == {first.path, second.path}
    first.close()
    del second
    assert not parent.exists()


def test_the_sweep_follows_no_link_that_a_project_brings_along(tmp_path, monkeypatch):
    (tmp_path / "home" / "tmp").mkdir(parents=True)
    (tmp_path / "home" / "tmp" / "notes.txt").write_text("mine")
    (tmp_path / "waiting").mkdir()
    (tmp_path / "waiting" / "link").symlink_to(tmp_path / "home")
    monkeypatch.setattr(local_result_folder, "_choose_parent", lambda destination: tmp_path / "waiting")
    local_result_folder.remove_leftovers(None)
    assert (tmp_path / "home" / "tmp" / "notes.txt").read_text() == "mine"


@pytest.mark.parametrize("variable", ["XDG_CACHE_HOME", "QUORATE_RUNTIMES"])
def test_an_unwritable_cache_names_the_variable_that_moves_it(
    variable: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()  # even root cannot create a directory below it
    monkeypatch.delenv("QUORATE_RUNTIMES", raising=False)
    monkeypatch.setenv(variable, str(tmp_path / "file"))
    with pytest.raises(InvalidField, match=f"fix: make the cache writable, or set {variable}"):
        LocalResultFolder(tmp_path)
    monkeypatch.setenv(variable, str(tmp_path / "cache"))
    LocalResultFolder(tmp_path).close()
