"""A way to buy is a word of the protocol and a row of one table."""

from __future__ import annotations

from typing import get_args

from quorate.model.buying import NOW, WAYS, Buy, Way


def test_each_way_has_its_row_and_each_term_is_a_field() -> None:
    assert set(WAYS) == {NOW, *get_args(Way)}
    for traits in WAYS.values():
        assert set(traits.needed) <= set(traits.terms) <= set(Buy.__struct_fields__)
