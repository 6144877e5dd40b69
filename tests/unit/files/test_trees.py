"""Which links and directories a run gets and returns, whatever the job or the program claims."""

import pytest

from quorate.client.drafting.input_tree import describe_input_tree
from quorate.errors import MalformedBytes, TooLarge
from quorate.execute.trees.input_trees import arrange_inputs, find_destination
from quorate.execute.trees.result_trees import (
    EntriesLeft,
    ResultTree,
    describe_result_tree,
    list_left_out,
    read_result_tree,
)
from quorate.model.runs.workspace import FILES_MAX, InputTree, RunFile, Symlink
from quorate.scripts.excluded_files import Sieve

NOTHING = InputTree((), (), ())


def arrange(files, links=None, folders=(), large=()):
    tree = InputTree((), folders, tuple(Symlink(*link) for link in (links or {}).items()))
    kept, tree = arrange_inputs(tree, [RunFile(path, text.encode()) for path, text in files.items()], large)
    return [file.path for file in kept], [link.path for link in tree.symlinks], list(tree.folders)


@pytest.mark.parametrize(
    ("path", "target", "destination"),
    [
        ("a/latest", "./run5/", "a/run5"),
        ("a/latest", "../b", "b"),
        ("a/top", "..", "."),
        ("latest", "../b", None),
        ("a/latest", "../../a/b", None),
        ("latest", "link/../b", None),
        ("latest", "/etc/passwd", None),
        ("latest", "", None),
        ("../latest", "b", None),
    ],
)
def test_a_link_stays_inside_by_its_text(path, target, destination):
    assert find_destination(path, target) == destination


def test_copies_become_links():
    files = {"v2": "2", "latest": "2", "runs/5/a": "a", "best/a": "a"}
    assert arrange(files, {"best": "runs/5", "latest": "v2"}) == (["v2", "runs/5/a"], ["best", "latest"], [])


@pytest.mark.parametrize(
    ("files", "links"),
    [
        ({"notes.txt": "code"}, {".Rprofile": "notes.txt"}),
        ({"notes.txt": "code", ".Rprofile": "harmless"}, {".Rprofile": "notes.txt"}),
        ({"notes/a": "", "notes/sitecustomize.py": "code", "lib/a": ""}, {"lib": "notes"}),
        ({"a": "x", "b": "x"}, {"a": "b", "b": "a"}),
        ({"a": "x", ".packages/b": "x"}, {".packages/b": "a"}),
        ({"etc/passwd": "x"}, {"etc": "/etc"}),
    ],
)
def test_a_link_shows_the_program_nothing_that_a_reader_of_the_files_misses(files, links):
    assert arrange(files, links) == ([*files], [], [])


def test_a_large_file_stays_a_copy():
    assert arrange({"d/a": "", "e/a": ""}, {"e": "d"}, large=["d/big", "e/big"])[1] == []


def test_no_directory_is_made_through_a_link_or_outside():
    folders = ("../up", "/top", "a/below", "empty", "latest/x", "tmp")
    assert arrange({"a": "", "d/f": "", "latest/f": ""}, {"latest": "d"}, folders)[2] == ["empty"]


def test_too_many_empty_directories_are_refused():
    with pytest.raises(TooLarge, match="empty directories"):
        describe_input_tree([], [], {}, Sieve(folders=[*map(str, range(FILES_MAX + 1))]))


def test_a_result_has_only_what_the_program_changed():
    given = InputTree(("old.sh", "same.sh"), ("was-empty",), (Symlink("kept", "a"), Symlink("moved", "a")))
    left = EntriesLeft(
        modes={"new.sh": True, "old.sh": False, "table": False},
        targets={"kept": "a", "moved": "b", "d/whole": "/job/a", "system": "/usr/bin/env"},
        folders=["was-empty", "none", ".packages"],
        missing=["gone", ".packages/start.py", ".snakemake/log"],
        others=["pipe\udcff"],
    )
    tree = describe_result_tree(given, [], left, folder="/job")
    links = {"d/whole": "../a", "moved": "b"}
    assert tree == ResultTree(("new.sh",), ("old.sh",), ("none",), links, ("gone",), ("pipe\\udcff", "system"))
    assert list_left_out(given, left, tree) == ["system"]
    assert read_result_tree(tree.encode_entry() + b"missing\0a.csv\0") == tree


def test_what_no_pattern_matches_does_not_influence_the_vote():
    def describe(noise):
        targets = {"out/input": "../in.txt", "out/log": f"../{noise}", noise + ".link": "in.txt"}
        left = EntriesLeft({"out/tool": True, noise: True}, targets, ["out/none", noise + ".d"], [], [noise + ".pipe"])
        return describe_result_tree(NOTHING, ["in.txt"], left, ("out",))

    voted = ResultTree(("out/tool",), (), ("out/none",), {"out/input": "../in.txt"}, links_to_inputs=("out/input",))
    assert describe("one") == describe("other") == voted


@pytest.mark.parametrize("text", [b"[", b'{"modes": 1}', b'{"links": []}', b'{"folders": ["\xff"]}'])
def test_a_damaged_tree_is_refused(text):
    with pytest.raises(MalformedBytes):
        read_result_tree(b"tree\0%s\0" % text)
