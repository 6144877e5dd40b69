"""Files that a job takes along, and files that come back."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from quorate.client.results.result_files import FOLDERS_MAX, save_files
from quorate.errors import InvalidField, TooLarge, UnreadableFile
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import FILES_MAX, require_paths
from quorate.scripts import job_files as sending
from quorate.scripts.job_files import gather_files


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("work/a.csv", "work/notes/b.txt", "work/notes/old/c.txt", "work/.git/config", "far/a.csv"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    monkeypatch.chdir(tmp_path / "work")


@pytest.mark.parametrize(
    ("files", "folders", "paths"),
    [
        (["notes/b.txt", "a.csv", "./a.csv"], [], ["a.csv", "notes/b.txt"]),
        (["../far/a.csv"], [], ["a.csv"]),
        (["a.csv", "other.csv=../far/a.csv"], [], ["a.csv", "other.csv"]),
        ([], ["notes/", "../far"], ["far/a.csv", "notes/b.txt", "notes/old/c.txt"]),
        ([], ["."], ["a.csv", "notes/b.txt", "notes/old/c.txt"]),
        ([], [".=notes"], ["b.txt", "old/c.txt"]),
    ],
)
def test_a_program_finds_files_under_the_paths_that_the_user_knows(
    files: list[str], folders: list[str], paths: list[str]
) -> None:
    assert [file.path for file in gather_files(files, folders)] == paths


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (["nothing.csv"], "nothing.csv: No such file"),
        (["notes"], "--dir notes"),
        (["/dev/null"], "a device"),
        (["a.csv", "../far/a.csv"], "would both be a.csv"),
        (["a.csv", "A.csv=notes/b.txt"], "differ only by case"),
        (["../up=a.csv"], "`..`"),
        (["/etc/passwd=a.csv"], "is absolute"),
        (["usr/lib/os.py=a.csv"], "belongs to the runtime"),
        (["resume=a.csv"], "would cover /resume"),
        (["/proc/self/status"], "changed while it was read"),
    ],
)
def test_a_file_that_cannot_travel_is_refused_by_name(files: list[str], words: str) -> None:
    with pytest.raises((InvalidField, UnreadableFile), match=words) as refusal:
        gather_files(files)
    assert refusal.value.field == "file"
    assert refusal.value.fix


@pytest.mark.parametrize(
    ("target", "words"),
    [("../a.csv", "points outside the directory"), (".", "forms a loop"), ("link", "notes/link"), ("no", "No such")],
)
def test_a_bad_link_is_refused(target: str, words: str) -> None:
    Path("notes/link").symlink_to(target)
    with pytest.raises((InvalidField, UnreadableFile), match=words):
        gather_files([], ["notes"])


def test_a_link_inside_the_folder_travels_as_its_file() -> None:
    Path("notes/link").symlink_to("old/c.txt")
    assert {file.path: file.content for file in gather_files([], ["notes"])}["notes/link"] == b"work/notes/old/c.txt"


def test_a_name_that_is_not_utf8_is_refused() -> None:
    Path(os.fsdecode(b"notes/caf\xe9")).touch()
    with pytest.raises(InvalidField, match="not UTF-8"):
        gather_files([], ["notes"])


def test_too_many_files_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    assert FILES_MAX < 100_000
    monkeypatch.setattr(sending, "FILES_MAX", 2)
    with pytest.raises(TooLarge, match="more than 2 files"):
        gather_files([], ["."])


def test_a_large_file_is_refused_with_its_size_and_the_way_to_send_it() -> None:
    os.truncate("a.csv", INPUT_BYTES_MAX + 5)
    with pytest.raises(TooLarge, match=r"a\.csv alone has 67,108,869.*quorate data add"):
        gather_files(["a.csv"])


@pytest.mark.parametrize("paths", [["b", "a"], ["a", "a"], ["a", "a.b", "a/c"], ["a//b"], ["x" * 256]])
def test_paths_have_one_order_and_form_a_tree(paths: list[str]) -> None:
    with pytest.raises(InvalidField):
        require_paths(paths)


def test_a_result_replaces_nothing_in_the_current_folder() -> None:
    result = {"a.csv": b"changed", "notes/b.txt": b"work/notes/b.txt", "new/d": b"d", ".git/hooks/pre-commit": b"x"}
    assert [(str(file.place), file.how) for file in save_files(result)] == [
        (".git/hooks/pre-commit", "withheld"),
        ("a.1.csv", "beside"),
        ("new/d", "new"),
        ("notes/b.txt", "same"),
    ]
    save_files(result)
    assert {path.name: path.read_text() for path in Path().glob("*.csv")} == {
        "a.csv": "work/a.csv",
        "a.1.csv": "changed",
    }
    assert not Path(".git/hooks").exists()
    assert Path("new/d").stat().st_mode & 0o777 == 0o600


def test_a_result_replaces_files_in_the_named_folder_but_follows_no_link() -> None:
    Path("notes/link").symlink_to("../a.csv")
    save_files({"b.txt": b"new", "link": b"new"}, Path("notes"))
    assert Path("notes/b.txt").read_text() == "new"
    assert Path("a.csv").read_text() == "work/a.csv"


@pytest.mark.parametrize("path", ["../far/x", "/x", "link/x", "a.csv/x"])
def test_a_result_that_would_leave_the_folder_writes_nothing(path: str) -> None:
    Path("link").symlink_to("../far")
    with pytest.raises(InvalidField):
        save_files({"+first": b"", path: b"x"}, Path())
    assert not Path("../far/x").exists()
    assert not Path("+first").exists()


@pytest.mark.parametrize("out", [None, Path(), Path("..")])
def test_a_result_plants_no_code_where_the_user_works(out: Path | None) -> None:
    planted = dict.fromkeys(
        [".git/config", "pandas.py", "env/site-packages/a.pth", "GNUmakefile", "a/HEAD"], b"planted"
    )
    assert {file.how for file in save_files(planted, out)} == {"withheld"}
    assert b"planted" not in [path.read_bytes() for path in Path("..").rglob("*") if path.is_file()]
    assert {file.how for file in save_files(planted, Path("results"))} == {"new"}


def test_a_small_result_cannot_fill_the_disk_with_folders() -> None:
    with pytest.raises(InvalidField, match="too many directories"):
        save_files({f"{number}{'/a' * 31}": b"" for number in range(FOLDERS_MAX // 30)})
