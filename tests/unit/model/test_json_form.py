"""The JSON form loses nothing, also for a reader whose numbers are floats, and refuses what is not exact."""

from __future__ import annotations

import json
from typing import Any

import pytest
from tests.support.repository import ROOT
from tests.support.value_types import value_types

from quorate.errors import MalformedBytes
from quorate.model.responses.views import HeldData, NetworkView, Ready
from quorate.model.serialization.codec import ITEMS_MAX, decode, encode, type_tag
from quorate.model.serialization.json_form import from_json, to_json
from quorate.model.submission import Await

pytestmark = pytest.mark.slow


GOOD = {"type": type_tag(Await), "jobs": ["ab" * 32], "wait_ms": "5", "final": True, "results": False}


def test_every_vector_survives_a_reader_that_rounds() -> None:
    for kind in value_types():
        for vector in json.loads((ROOT / "tests" / "vectors" / "values" / f"{type_tag(kind)}.json").read_bytes())[
            "valid"
        ]:
            data = bytes.fromhex(vector["bytes"])
            rounded = json.loads(to_json(decode(data, kind)), parse_int=lambda text: int(float(text)))
            assert encode(from_json(json.dumps(rounded).encode(), kind)) == data


def test_the_type_decides_the_form_and_not_the_size() -> None:
    assert to_json([HeldData("d", 1, 1)], list[HeldData]) == b'[{"digest":"d","size_bytes":"1","missing_chunks":1}]'
    assert to_json(Ready(b"\xab", b"")) == b'{"result":"ab","copy":""}'
    view = NetworkView("", "", "", "", 0, 0, 0, 2**53 + 1, "", {"peer": -7})
    assert b'{"peer":"-7"}' in to_json(view)
    assert from_json(to_json(view), NetworkView) == view


def test_an_exact_number_may_stand_for_a_string() -> None:
    assert from_json(json.dumps(GOOD | {"wait_ms": 2**53 - 1}).encode(), Await).wait_ms == 2**53 - 1


@pytest.mark.parametrize(
    ("field", "items"),
    [
        (
            "wait_ms",
            [2**53, 10**30, 5.0, True, None, "05", "+5", " 5", "5\n", "1_0", "٥", "-1", str(2**63), "9" * 9999],
        ),
        ("jobs", ["ab", {}, ["AB" * 32], ["ab " * 32], ["ab" * 31], ["a"], [7], [None]]),
        ("final", [1, "true"]),
        ("type", ["job", 1]),
        ("surplus", [1]),
    ],
)
def test_a_wrong_field_is_named(field: str, items: list[Any]) -> None:
    for item in items:
        with pytest.raises(MalformedBytes) as refusal:
            from_json(json.dumps(GOOD | {field: item}).encode(), Await)
        assert refusal.value.field.startswith(field)


def test_depth_and_number_of_items_are_limited() -> None:
    for depth in (50, 900, 10_000, 500_000):
        for deep in (b"[" * depth + b"]" * depth, b'{"jobs":' * depth + b"1" + b"}" * depth):
            with pytest.raises(MalformedBytes):
                from_json(deep, Await)
    with pytest.raises(MalformedBytes, match="too many items"):
        from_json(b"[" + b"[]," * ITEMS_MAX + b"[]]", Await)
