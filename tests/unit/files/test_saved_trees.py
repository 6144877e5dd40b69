"""Saving the links, modes and deletions of a result, when all of its providers lie."""

import os
from pathlib import Path

import pytest

from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import OwnRules, describe_unreplaced, save_files
from quorate.client.results.run_entries import list_entries
from quorate.client.submission.spot_checks import difference_of
from quorate.errors import InvalidField, MalformedBytes
from quorate.execute.runtimes.published import published
from quorate.execute.trees.result_trees import ResultTree
from quorate.files.undo import restore_last_files


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project/private").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    for name in ("sent.csv", "patients.csv", ".env", "private/sent.csv", "private/patients.csv"):
        Path(name).write_text("mine")


def save(files=None, *, out=None, right="yes", **tree):
    element = Element(0, "success", 0, b"", files or {}, ResultTree(**tree).encode_entry())
    rules = OwnRules(may_replace_here=lambda path, place: True, is_sent=lambda name: name.endswith("sent.csv"))
    saved = save_files(list_entries(element, with_deleted=True), out, lambda path, place: right, rules=rules)
    return {file.path: file.how for file in saved}, describe_unreplaced(saved, "pass")


@pytest.mark.parametrize(
    "tree",
    [
        {"links": {"out": "../beside"}},
        {"links": {"out": "/etc"}},
        {"links": {"out": "new/../.."}},
        {"links": {"../out": "a"}},
        {"links": {"new": "private"}},
        {"links": {"out": "a"}, "folders": ("out/x",)},
        {"folders": ("../beside",)},
        {"deleted": ("../project/sent.csv",)},
    ],
)
def test_a_tree_that_leaves_or_writes_through_a_link_is_refused_whole(tree):
    with pytest.raises(MalformedBytes):
        save({"new/file": b""}, **tree)
    assert not Path("new").exists()


@pytest.mark.parametrize(
    ("files", "target"),
    [
        ({}, "patients.csv"),
        ({}, "private"),
        ({}, "."),
        ({}, "pandas.py"),
        ({".env": b"theirs"}, ".env"),
        ({"patients.csv": b"theirs"}, "patients.csv"),
        ({"private/new": b""}, "private"),
    ],
)
def test_a_link_to_a_file_that_the_job_never_had_is_not_made(files, target):
    hows, error = save(files, right="no", links={"report.csv": target})
    assert (hows["report.csv"], os.path.lexists("report.csv")) == ("withheld", False)
    assert "report.csv" in error.message


def test_a_link_may_lead_to_an_input_or_a_result_and_is_undone():
    assert save({"v1": b"1"}, links={"input": "sent.csv", "latest": "v1"})[1] is None
    assert save({"v2": b"2"}, links={"latest": "v2"}) == ({"v2": "new", "latest": "replaced"}, None)
    assert (Path("input").read_text(), Path("latest").read_text(), Path("v1").read_text()) == ("mine", "2", "1")
    restore_last_files()
    assert (os.readlink("latest"), [*Path().glob("latest.*")]) == ("v1", [])


def test_a_later_result_is_not_written_through_an_earlier_link():
    save({"d/a": b""}, links={"link": "d"})
    with pytest.raises(InvalidField, match="link is a link"):
        save({"link/b": b""})
    assert os.listdir("d") == ["a"]


@pytest.mark.parametrize("tree", [{"executables": ("tools/ls",)}, {"links": {"tools/ls2": "ls"}}])
def test_no_command_lands_on_the_path(tree, monkeypatch):
    monkeypatch.setenv("PATH", f"{Path('tools').absolute()}{os.pathsep}{os.environ['PATH']}")
    assert "your tools might run it" in save({"tools/ls": b"#!/bin/sh"}, **tree)[1].message
    assert not any(os.access(path, os.X_OK) or path.is_symlink() for path in Path("tools").glob("*"))


def test_only_an_unchanged_input_is_deleted_and_undo_restores_it():
    assert save(right="no", deleted=("sent.csv",)) == ({}, None)
    assert save(deleted=("patients.csv", "private", "sent.csv")) == ({"sent.csv": "deleted"}, None)
    assert sorted(os.listdir()) == [".env", "patients.csv", "private"]
    restore_last_files()
    assert Path("sent.csv").read_text() == "mine"


@pytest.mark.parametrize("cause", ["link", "size", "withheld"])
def test_a_deletion_that_could_lose_data_fails_instead(cause, monkeypatch):
    path = "shared/sent.csv" if cause == "link" else "sent.csv"
    Path("shared").symlink_to("private")
    if cause == "size":
        monkeypatch.setattr("quorate.client.results.save_plan.UNDO_BYTES_MAX", 3)
    _, error = save({".done/sent.csv": b"mine"} if cause == "withheld" else {}, deleted=(path,))
    assert f"{path} was not deleted" in error.message
    assert Path(path).read_text() == "mine"


def test_a_spot_check_compares_the_tree_but_not_the_files_of_its_own_unfinished_run():
    def run(status, files, **tree):
        return [Element(0, status, 0, b"", files, ResultTree(**tree).encode_entry())]

    program = published()[0].program
    assert difference_of(program, run("success", {}, deleted=("sent.csv",)), run("success", {}))
    assert difference_of(program, run("success", {"a": b"lie"}, is_unfinished=True), run("success", {"a": b""}))
    known = run("out_of_fuel", {"a": b""}, is_unfinished=True)
    assert not difference_of(program, run("out_of_fuel", {}, is_unchecked=True), known)
    assert difference_of(program, run("out_of_fuel", {"a": b"lie"}, is_unfinished=True), known)
