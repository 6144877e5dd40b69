"""What a host gets of a project, and what stays on the user's machine."""

import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate.cli.hosts import project_copy
from quorate.cli.hosts.project_copy import HostFiles
from quorate.errors import InvalidField, TooLarge, UnreadableFile, UnsentFiles


def list_project(*excluded):
    files = HostFiles()
    files.add_project([Path(name) for name in excluded])
    return files


def test_keys_history_pipes_and_excluded_files_are_not_sent():
    write(dict.fromkeys(["src/fit.py", ".env", "study.zip", ".git/HEAD", ".git/config", ".git/objects/ab"], "text"))
    os.mkfifo("pipe")
    files = list_project("study.zip")
    assert set(files.places) == {"project/src/fit.py", "project/.git/HEAD"}
    assert files.list_unsent() == [".env"]


def test_a_link_stays_a_link_and_is_left_out_if_it_leaves_the_project():
    write({"eggs.csv": "1", "../diary.txt": "private"})
    os.symlink(os.path.abspath("eggs.csv"), "inner")
    os.symlink("../diary.txt", "outer")
    files = list_project()
    assert list(files.places) == ["project/eggs.csv"]
    assert files.links == {"project/inner": "eggs.csv"}
    assert files.list_unsent() == ["outer"]


def test_a_given_directory_is_sent_without_its_linked_directories():
    write({"given/eggs.csv": "1", "private/diary.txt": ""})
    os.symlink("../private", "given/link")
    files = HostFiles()
    files.add_given(Path("given"))
    assert list(files.places.values()) == [Path("given/eggs.csv")]


def test_two_given_files_may_have_one_name():
    write({"a/eggs.csv": "1", "b/eggs.csv": "2"})
    files = HostFiles()
    assert files.add_given(Path("a/eggs.csv")) != files.add_given(Path("b/eggs.csv"))


def test_a_missing_file_is_refused():
    with pytest.raises(UnreadableFile, match="not a regular file"):
        HostFiles().add_given(Path("absent"))


@pytest.mark.parametrize("home", ["", "ada"])
def test_a_home_directory_is_never_sent(project, home, monkeypatch):
    monkeypatch.setenv("HOME", str(project / home))
    with pytest.raises(InvalidField, match="whole home directory"):
        list_project()


def test_too_many_files_are_refused(monkeypatch):
    monkeypatch.setattr(project_copy, "FILES_MAX", 4)  # three directories count too
    write({"a": ""})
    list_project()
    write({"b": ""})
    with pytest.raises(TooLarge):
        list_project()


@pytest.mark.parametrize(("needed", "unsent"), [("data", "data/.env"), (".ssh/table.csv", ".ssh/table.csv")])
def test_a_needed_file_that_looks_secret_must_be_named(project, needed, unsent):
    write({unsent: "1"})
    files = list_project()
    with pytest.raises(UnsentFiles, match="would not get"):
        files.require_sent([needed], "each", "for an element")
    files.add(project / unsent, f"project/{unsent}")
    files.require_sent([needed], "each", "for an element")


def test_a_host_learns_no_hidden_name_beside_the_project():
    write({"../eggs.csv": "", "../.diary": ""})
    names = list(list_project().list_neighbours())
    assert "../eggs.csv" in names
    assert "../.diary" not in names
