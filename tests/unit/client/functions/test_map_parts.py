"""How a `map` is split, and what its journal keeps."""

from __future__ import annotations

import itertools
import os
import sys
from types import SimpleNamespace

import pytest

import quorate
from quorate.client.drafting.runtime_choice import in_webassembly, unchosen_variants
from quorate.client.functions import call_drafts, decorator, map_parts
from quorate.client.functions.map_journal import JournalEntry, MapJournal
from quorate.client.functions.map_parts import parts_of
from quorate.client.local.local_run import RanHere
from quorate.client.results.array_elements import Element
from quorate.errors import InvalidField, TooLarge, WorldError

pytestmark = pytest.mark.slow


FIRST, SECOND = JournalEntry("a", "key-a", 2), JournalEntry("b", "key-b", 0)


@pytest.mark.parametrize(
    ("calls", "asked", "count"), [(1, None, 1), (4096, None, 1), (4097, None, 3), (10, 3, 3), (2, 9, 2), (9000, 1, 3)]
)
def test_each_call_is_in_one_part(calls, asked, count) -> None:
    parts = parts_of(range(calls), asked)
    assert len(parts) == count
    assert [place for part in parts for place in part.places] == list(range(calls))


def test_a_generator_without_end_is_refused(monkeypatch) -> None:
    @quorate.job(here=True)
    def same(item):
        return item

    monkeypatch.setattr(decorator, "CALLS_MAX", 50)
    monkeypatch.setattr(decorator, "ARGUMENT_BYTES_MAX", 10_000)
    with pytest.raises(InvalidField, match="more than 50 calls"):
        same.map(itertools.count())
    with pytest.raises(InvalidField, match="more than 50 calls"):
        same.map(range(2**70))
    with pytest.raises(TooLarge, match="arguments of 3 calls"):
        same.map(itertools.repeat(bytes(4_000)))


def test_only_a_map_that_was_awaited_and_then_left_is_found_again(tmp_path) -> None:
    journal = MapJournal(path := tmp_path / "maps" / "one")
    journal.add(FIRST)
    assert MapJournal(path).earlier == {}
    with journal.writing():
        assert MapJournal(path).earlier == {}
    path.write_bytes(path.read_bytes() + b'\n{"part":"cut')
    with journal.writing():
        journal.add(SECOND)
    assert MapJournal(path).earlier == {"a": FIRST, "b": SECOND}
    os.utime(path, (0, 0))
    assert MapJournal(path).earlier == {}


def test_dead_chunks_are_split_down_to_single_calls_in_the_first_lane(monkeypatch) -> None:
    @quorate.job(here=True, nearest_versions=True)  # so that either runtime may run it
    def same(item):
        return item

    def choose(draft):
        was_open.append(bool(unchosen_variants(draft)))
        return in_webassembly(draft)

    def die(draft, home):
        elements.append(draft.elements)
        return RanHere((Element(0, "memory_limit", 0, b""),) * draft.elements, (b"",) * draft.elements, 0)

    was_open, elements = [], []
    monkeypatch.delenv("QUORATE_NATIVE")
    monkeypatch.setattr(call_drafts, "pack_for_this_machine", choose)
    monkeypatch.setattr(map_parts, "run_here", die)
    monkeypatch.setattr(map_parts, "slots_default", lambda: 2)
    assert list(same.options(parts=1).submit_map(range(20)).failed()) == list(range(20))
    assert (elements, was_open) == ([2, 16, 8], [True, False, False])


@quorate.job(here=True, runtime="python-small")
def length(item):
    return len(item)


@pytest.fixture
def sent(monkeypatch) -> list[int]:
    """How many elements each job had. None of them runs."""

    def fail(draft, home):
        elements.append(draft.elements)
        return RanHere((Element(0, "memory_limit", 0, b""),) * draft.elements, (b"",) * draft.elements, 0)

    elements: list[int] = []
    monkeypatch.setattr(map_parts, "run_here", fail)
    return elements


def test_submit_map_keeps_an_element_for_each_call_unless_it_is_asked(sent, monkeypatch, capsys) -> None:
    def elements_and_notes(calls, **options):
        sent.clear()
        length.options(**options).submit_map("a" * calls)
        return sent[0], capsys.readouterr().err.count("parts=1 is much faster")

    monkeypatch.setattr(map_parts, "slots_default", lambda: 2)
    monkeypatch.setattr(call_drafts, "ELEMENTS_MAX", 52)
    assert elements_and_notes(51, parts=1) == elements_and_notes(3, shared_interpreter=True) == (2, 0)
    assert [elements_and_notes(calls) for calls in (53, 50, 51, 52)] == [(2, 0), (50, 0), (51, 1), (52, 0)]
    with pytest.raises(quorate.FunctionFailed):
        length.map("abc")
    assert sent[:2] == [52, 2]


def test_a_part_is_halved_unless_one_call_alone_is_too_large(sent, monkeypatch) -> None:
    monkeypatch.setattr(call_drafts, "INPUT_BYTES_MAX", 3_000_000)
    with pytest.raises(TooLarge, match="length, call 2"):
        length.options(parts=3).map([b"", b"", bytes(2_999_000)])
    assert sent == []
    length.submit_map([bytes(1_000_000)] * 4)
    assert sent == [2, 2]


def test_a_timeout_holds_between_parts_and_standard_error_needs_only_write(sent, monkeypatch) -> None:
    monkeypatch.setattr(sys, "stderr", SimpleNamespace(write=len))
    calls = length.options(parts=3).submit_map("abc")
    with pytest.raises(WorldError, match="1 of 3 calls"):
        calls.results(0)
    assert (len(calls.failed()), sent) == (3, [1, 1, 1])


def test_a_part_that_lacks_a_file_gets_no_newer_version_of_another(sent, tmp_path, monkeypatch) -> None:
    def lack(record, on_unsent):
        if len(sent) % 3 == 2:
            raise map_parts.RunAgain(options.request("function.py", [], print))

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(map_parts.RunRecord, "require_complete", lack)
    options = map_parts.FunctionOptions(files=["rate", "more"])
    for name in options.files:
        (tmp_path / name).write_text("1")
    first, second = (length.options(parts=2, files=["rate"]).submit_map("ab") for _ in range(2))
    assert (len(first.failed()), len(sent)) == (2, 3)
    (tmp_path / "rate").write_text("2")
    with pytest.raises(quorate.errors.UnsentFiles, match="'rate' has changed"):
        second.results()
