"""Which symbolic links pass to the next segment, and that none can make a provider write outside a job."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.unit.model.test_segments import data_set, ended, given_with

from quorate.errors import InvalidField
from quorate.execute.trees.segment_symlinks import select_symlinks
from quorate.model.runs.segments import next_input
from quorate.model.runs.workspace import RunFile, Symlink
from quorate.privacy.claims import build_output


def select(targets: dict[str, str], vote_on: tuple[str, ...] = ()) -> list[str]:
    written = ["out/3.ckpt", "log", ".outside/0/tmp/a", ".packages/record"]
    return [link.path for link in select_symlinks(targets, written, ["input"], vote_on, ["", "/job"])]


@pytest.mark.parametrize("target", ["3.ckpt", "./3.ckpt", "../input", "/job/log", "../out/", "..", "../tmp/a"])
def test_a_link_within_the_state_passes(target):
    assert select({"out/last": target}) == ["out/last"]


@pytest.mark.parametrize(
    "target", ["4.ckpt", "last", "../../log", "/log", "/joblog", "/etc/passwd", "../.packages/record", "\udc80"]
)
def test_a_link_to_anything_else_does_not(target):
    assert select({"out/last": target}) == []


def test_a_link_may_lead_through_another_but_not_in_a_circle():
    assert select({"a": "b", "b": "log", "c": "d", "d": "c"}) == ["a", "b"]
    assert select({"cur": "out", "now": "cur", "last": "now/3.ckpt", "lost": "cur/4.ckpt"}) == ["cur", "last", "now"]


def test_a_segment_keeps_only_the_reserved_directories_that_are_meant_for_it():
    with pytest.raises(InvalidField, match="resume or tmp"):
        replace(given_with().workspace.segment, kept_folders=("usr",))


def test_with_patterns_both_the_link_and_its_file_must_be_voted_on():
    assert select({"out/last": "3.ckpt", "out/log": "../log", "best": "out/3.ckpt"}, ("out/*",)) == ["out/last"]


def test_a_link_takes_the_place_of_inputs_and_is_in_the_next_input():
    link = Symlink("model", "epoch1")
    output = build_output(ended(RunFile("epoch1", b"1"), symlinks=(link,)))
    following = next_input(given_with(RunFile("model/old", b"")), output, None).workspace
    assert ([file.path for file in following.files], following.segment.symlinks) == (["epoch1"], (link,))


@pytest.mark.parametrize(
    "paths", [["a"], ["a/b"], ["a/b/c"], ["big"], ["x", "x/y"], ["../x"], [".packages"], ["tmp/x"]]
)
def test_no_input_has_a_link_through_which_a_provider_would_write(paths):
    workspace = given_with(RunFile("a/b", b""), data=(data_set("big/part"),)).workspace
    with pytest.raises(InvalidField):
        replace(workspace, segment=replace(workspace.segment, symlinks=tuple(Symlink(path, "/etc") for path in paths)))
