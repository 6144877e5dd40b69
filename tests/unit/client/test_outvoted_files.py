"""The files of a result that is outvoted when only some of them are written."""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.client.each import file_results
from quorate.client.each.file_drafts import describe_files
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import LargeContent
from quorate.errors import PeerError
from quorate.model.runs.large_files import LargeFile


class Withholder:
    def write_into(self, file, target):
        raise PeerError("no chunk has come")


@contextlib.contextmanager
def open_confirmed():
    drafts = SimpleNamespace(
        runs=describe_files(["a.txt"]), names=["a"], code="", settings="", packages={}, skips_missing=False
    )
    drafts.template = SimpleNamespace(input_media="", origin=None, is_here=False)
    with file_results.open_results(drafts, None) as results:
        results.may_be_outvoted = True
        yield results


def save(results, files):
    results.save(0, Element(0, "success", 0, b"", files), None, "job", 0)


@pytest.mark.parametrize("is_restarted", [False, True])
def test_the_right_result_replaces_all_that_a_lie_has_left_but_no_edit(tmp_path, monkeypatch, is_restarted):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(file_results, "cache_folder", lambda: tmp_path / ".cache")
    Path("a.txt").write_text("input")
    withheld = LargeContent(LargeFile("z.bin", 10, bytes(32)), Withholder())
    with contextlib.ExitStack() as stack:
        results = stack.enter_context(open_confirmed())
        with pytest.raises(PeerError):
            save(results, {"fit.txt": b"lie", "extra.txt": b"lie", "edited.txt": b"lie", "z.bin": withheld})
        assert Path("elements/a/fit.txt").read_text() == "lie"
        Path("elements/a/edited.txt").write_text("mine")
        if is_restarted:
            stack.close()
            results = stack.enter_context(open_confirmed())
        save(results, {"fit.txt": b"right"})
    assert {path.name: path.read_text() for path in Path("elements/a").iterdir()} == {
        "fit.txt": "right",
        "edited.txt": "mine",
    }
