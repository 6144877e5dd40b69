"""The calls of a function get trees and leave trees, as the plain calls would."""

import os
import runpy
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

import quorate

pytestmark = pytest.mark.slow

PROGRAM = """
import os
import quorate

@quorate.job(here=True, dirs=["inbox"])
def take(name):
    os.makedirs("made/empty", exist_ok=True)
    os.rename(f"inbox/{name}", f"made/{name}")
    os.symlink(name, f"made/{name}.link")
    if name == "a":
        os.mkdir("made/empty/inner")

@quorate.job(here=True, dirs=["tools"])
def build(name):
    with open(name, "w") as file:
        file.write("#!/bin/sh")
    os.chmod(name, 0o755)
    os.chmod("tools/old", 0o644)
    os.symlink(os.path.abspath("tools/data"), f"{name}.link")
    return os.path.isdir("tools/empty"), os.readlink("tools/link"), os.access("tools/data", os.X_OK)

@quorate.job(here=True, dirs=["inbox"])
def read(name):
    return open(f"inbox/{name}").read()

@quorate.job(here=True, dirs=["inbox"])
def point(name):
    os.symlink(f"inbox/{name}", f"{name}.link")

@quorate.job(here=True)
def escape(name):
    with open(name, "w") as file:
        file.write("saved")
    os.symlink("../../elsewhere", "link")
"""
WAYS = {
    "one by one": lambda function, names: [function(name) for name in names],
    "elements": lambda function, names: function.submit_map(names).results(),
    "chunks": lambda function, names: function.options(parts=1).map(names),
    "parts": lambda function, names: function.options(parts=2).map(names),
    "shared": lambda function, names: function.options(shared_interpreter=True).map(names),
}
NATIVE_WAYS = ("one by one", "chunks", "shared")
CASES = [*(("python-small", way) for way in WAYS), *(("native", way) for way in NATIVE_WAYS)]


@pytest.fixture
def program(tmp_path, monkeypatch):
    write({"program.py": PROGRAM, "inbox/a": "first", "inbox/b": "second", "inbox/c": "third"})
    monkeypatch.setattr("quorate.files.undo.cache_folder", lambda: tmp_path.with_suffix(".cache"))
    with native_visible("python-small"):
        yield runpy.run_path("program.py")


def list_tree():
    def describe(path):
        return os.readlink(path) if path.is_symlink() else path.is_dir() or path.read_text()

    return {str(path): describe(path) for top in ("inbox", "made") for path in (Path(top), *Path(top).rglob("*"))}


@pytest.mark.parametrize(("runtime", "way"), CASES)
def test_directories_links_and_deletions_arrive(program, runtime, way, tmp_path, capsys):
    WAYS[way](program["take"].options(runtime=runtime), "abc")
    folders = dict.fromkeys(("inbox", "made", "made/empty", "made/empty/inner"), True)
    files = {"made/a": "first", "made/b": "second", "made/c": "third"}
    assert list_tree() == folders | files | {f"made/{name}.link": name for name in "abc"}
    kept = {path.read_bytes() for path in tmp_path.with_suffix(".cache").rglob("*") if path.is_file()}
    assert {b"first", b"second", b"third"} <= kept
    assert "removed" not in capsys.readouterr().err


@pytest.mark.parametrize("way", NATIVE_WAYS)
def test_a_link_to_an_input_leads_to_it_from_another_directory(program, way):
    WAYS[way](program["point"].options(runtime="native", out="got"), "ab")
    assert [Path(f"got/{name}.link").read_text() for name in "ab"] == ["first", "second"]


@pytest.mark.parametrize("way", NATIVE_WAYS)
def test_native_calls_get_and_leave_executable_bits(program, way):
    write({"tools/old": "#!/bin/sh", "tools/data": "1"})
    Path("tools/old").chmod(0o755)
    Path("tools/empty").mkdir()
    Path("tools/link").symlink_to("data")
    assert WAYS[way](program["build"], "xy") == [(True, "data", False)] * 2
    assert [os.access(path, os.X_OK) for path in ("x", "y", "tools/old")] == [True, True, False]
    assert (os.readlink("x.link"), sorted(os.listdir("tools"))) == ("tools/data", ["data", "empty", "link", "old"])


@pytest.mark.parametrize("runtime", ["python-small", "native"])
def test_the_calls_of_a_chunk_that_only_read_change_nothing(program, runtime, monkeypatch):
    monkeypatch.setenv("HOME", "/srv/reader")  # the job makes this directory
    before = {*Path().rglob("*")}
    assert WAYS["chunks"](program["read"].options(runtime=runtime), "abc") == ["first", "second", "third"]
    assert {*Path().rglob("*")} == before


def test_with_another_directory_for_the_results_the_inputs_stay(program):
    program["take"].options(runtime="python-small", out="out")("b")
    assert (Path("inbox/b").read_text(), Path("out/made/b.link").read_text()) == ("second", "second")


@pytest.mark.parametrize("way", NATIVE_WAYS)
def test_what_cannot_return_fails_after_the_rest_is_saved(program, way):
    with pytest.raises(quorate.FunctionFailed, match=r"left link, which a result cannot contain.*lost-files"):
        WAYS[way](program["escape"], "x")
    assert (Path("x").read_text(), os.path.lexists("link")) == ("saved", False)
    assert WAYS[way](program["escape"].options(allow=["lost-files"]), "x") == [None]
