"""The result of a chunk, and the libraries that it imports once."""

import sys
from pathlib import Path

import pytest

from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import runs_of_chunk
from quorate.client.results.result_diff import run_differences
from quorate.errors import MalformedBytes
from quorate.guest.calling import RETURNED
from quorate.guest.chunks import ENDS, ChunkEnds
from quorate.guest.libraries import imported_by
from quorate.guest.values import pack

GOOD = ("success", 0, b"", b"", {})


def chunk(content):
    return Element(0, "success", 0, b"", {ENDS: content})


@pytest.mark.parametrize(
    "ends",
    [
        [],
        [GOOD] * 3,
        GOOD,
        [GOOD[1:]],
        [("fine", *GOOD[1:])],
        [("success", 2**99, *GOOD[2:])],
        [(*GOOD[:4], {"a": "text"})],
        [(*GOOD[:4], {"a": b"", "a/b": b""})],
    ],
)
def test_other_forms_are_refused(ends):
    with pytest.raises(MalformedBytes):
        runs_of_chunk(chunk(pack(ends)), b"", 2)


def test_a_name_that_no_result_can_have_is_left_out():
    (run,) = runs_of_chunk(chunk(pack([(*GOOD[:4], {"../a": b"", "\udcff": b"", "b": b""})])), b"", 1)
    assert run.element.files == {"b": b""}
    assert b"left out of the result: 2" in run.log


def test_a_dead_chunk_is_blamed_on_a_call_only_if_it_was_alone():
    dead = Element(0, "memory_limit", 0, b"")
    assert [runs_of_chunk(dead, b"", calls) for calls in (1, 2)] == [[(dead, b"")], []]


def test_a_call_fails_only_if_it_would_not_fit_alone():
    ends = ChunkEnds(1000)
    assert [ends.add("success", 0, bytes(size), b"", {}) for size in (600, 1000, 600)] == [True, True, False]
    assert [run.element.status for run in runs_of_chunk(chunk(ends.packed()), b"", 3)] == ["success", "output_limit"]


def test_a_split_vote_names_the_value_of_the_call():
    one, other = (chunk(pack([GOOD, (*GOOD[:4], {RETURNED: pack(value)})])) for value in (0.3, 0.1 + 0.2))
    found = next(run_differences(one, other))
    assert "in call 1 of the chunk, line 1 of the returned value" in found.said
    assert found.cause == "digits"


def test_libraries_are_found_in_functions_and_own_modules(tmp_path, monkeypatch):
    Path(tmp_path, "own.py").write_text("import own\ntry: import zlib\nexcept ImportError: import gzip")
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    source = "import own, sympy\ndef run():\n    from xml import dom\n"
    assert imported_by(source) == ["xml", "xml.dom", "zlib"]
    assert imported_by("os.environ['A'] = '1'\n" + source) == []
    assert imported_by("import dotenv\n" + source) == []


@pytest.mark.parametrize("line", ["import shop.cart.items", "from shop import tax", "from .settings import RATE"])
def test_a_setting_is_found_behind_packages_and_relative_imports(line, tmp_path, monkeypatch):
    Path(tmp_path, "shop/cart").mkdir(parents=True)
    Path(tmp_path, "shop/cart/__init__.py").write_text("from .. import settings")
    Path(tmp_path, "shop/tax.py").write_text("from . import settings")
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    monkeypatch.setattr(sys.modules["__main__"], "__package__", "shop")
    assert imported_by(f"{line}; import zlib") == ["zlib"]
    Path(tmp_path, "shop/settings.py").write_text("os.environ['A'] = '1'")
    assert imported_by(f"{line}; import zlib") == []
