"""How a `map` is split, and what its journal keeps."""

from __future__ import annotations

import itertools
import os

import pytest

import quorate
from quorate.client.array_elements import Element
from quorate.client.drafting.lane_choice import in_webassembly, open_lanes
from quorate.client.functions import call_drafts, decorator, map_parts
from quorate.client.functions.map_journal import JournalEntry, MapJournal
from quorate.client.functions.map_parts import parts_of
from quorate.client.local_run import RanHere
from quorate.errors import InvalidField, TooLarge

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
    @quorate.job(here=True)
    def same(item):
        return item

    def choose(draft):
        was_open.append(bool(open_lanes(draft)))
        return in_webassembly(draft)

    def die(draft, home):
        elements.append(draft.elements)
        return RanHere((Element(0, "memory_limit", 0, b""),) * draft.elements, (b"",) * draft.elements, 0)

    was_open, elements = [], []
    monkeypatch.delenv("QUORATE_NATIVE")
    monkeypatch.setattr(call_drafts, "in_lane_here", choose)
    monkeypatch.setattr(map_parts, "run_here", die)
    monkeypatch.setattr(map_parts, "slots_default", lambda: 2)
    assert list(same.submit_map(range(20)).failed()) == list(range(20))
    assert (elements, was_open) == ([2, 16, 8], [True, False, False])
