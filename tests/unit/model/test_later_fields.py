"""A later field is left out at its default, so that a value has one byte form in every protocol."""

from __future__ import annotations

from itertools import product
from typing import Annotated

import cbor2
import pytest

from quorate.errors import MalformedBytes
from quorate.model.protocols import Since
from quorate.model.serialization.codec import VERSION, Part, Value, decode, decode_slowly, encode, reading_as
from quorate.model.serialization.decoding import map_reader
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.units import Small


class Inner(Part, frozen=True):
    a: Small
    zzzz: Annotated[Small, Since(10)] = 0


class Outer(Value, frozen=True, tag="outer"):
    """The entry after `part` has the key with which `part` may end."""

    part: Inner
    parts: tuple[Inner, ...]
    zzzz: Annotated[Small, Since(11)] = 0
    b: Annotated[tuple[Small, ...], Since(10)] = ()


EVERY = [
    Outer(Inner(1, inner), (Inner(2, listed),), outer, first)
    for inner, listed, outer, first in product((0, 5), (0, 6), (0, 7), ((), (8,)))
]


def plain_of(value: Outer) -> dict[str, object]:
    def part(inner: Inner) -> dict[str, int]:
        return {"a": inner.a} | ({"zzzz": inner.zzzz} if inner.zzzz else {})

    always = {"v": VERSION, "type": "outer", "part": part(value.part), "parts": [part(one) for one in value.parts]}
    return always | {name: item for name, item in (("zzzz", value.zzzz), ("b", list(value.b))) if item}


@pytest.mark.parametrize("value", EVERY)
def test_every_choice_of_later_fields_has_the_bytes_of_cbor2_and_takes_the_fast_reader(value: Outer) -> None:
    data = encode(value)
    assert data == cbor2.dumps(plain_of(value), canonical=True)
    assert map_reader(Outer, VERSION)(data, 0) == (value, len(data))
    assert decode_slowly(data, Outer) == value


@pytest.mark.parametrize(
    ("written", "field"),
    [({"zzzz": 0}, "zzzz"), ({"b": []}, "b"), ({"parts": [{"a": 2, "zzzz": 0}]}, "zzzz"), ({"c": 1}, "c")],
)
def test_a_default_that_is_written_out_is_refused_like_an_unknown_field(written: dict[str, object], field: str) -> None:
    with pytest.raises(MalformedBytes) as refused:
        decode(cbor2.dumps(plain_of(EVERY[0]) | written, canonical=True), Outer)
    assert refused.value.field == field


def test_a_value_needs_the_newest_protocol_of_the_fields_that_it_uses() -> None:
    for value in EVERY:
        uses_10 = value.b or value.part.zzzz or value.parts[0].zzzz
        assert protocol_of(value) == (11 if value.zzzz else 10 if uses_10 else 9)


def test_a_later_field_before_its_height_is_refused_with_cause_and_fix() -> None:
    early = encode(Outer(Inner(1), (Inner(2, 6),)))
    with reading_as(9):
        assert decode(encode(EVERY[0]), Outer) == EVERY[0]
        with pytest.raises(MalformedBytes, match=r"needs protocol 10.*protocol 9.*fix: .*quorate network upgrade"):
            decode(early, Outer)
    assert decode(early, Outer).parts[0].zzzz == 6
