"""A receipt of any kind stands or falls with its values."""

from __future__ import annotations

import json
import tracemalloc
from pathlib import Path

import pytest
from tests.support.frozen_receipts import RELEASE, verified

from quorate.api import error_codes
from quorate.receipt.json_files import readable_json

KINDS = ("receipts/plain", "service_receipts/odd_letters", "verified/note", "../0.1.0/receipts/public")


@pytest.mark.parametrize("name", KINDS)
def test_only_the_values_count(name: str, tmp_path: Path) -> None:
    def judged(text: str, encoding: str = "utf-8") -> tuple[int, object]:
        (tmp_path / "saved.json").write_text(text, encoding)
        return verified(tmp_path / "home", str(tmp_path / "saved.json"))

    written = (RELEASE / f"{name}.json").read_text("utf-8")
    saved = json.dumps(json.loads(written, object_pairs_hook=lambda pairs: dict(pairs[::-1]))).replace("/", "\\/")
    due = judged(written)
    assert due[0] == error_codes.UNAUTHENTICATED
    assert judged(saved, "utf-16") == judged(saved.replace("quorate", "\\u0071uorate"), "utf-8-sig") == due
    for old, new in (
        ('"index": ', '"\\u0069ndex": 7, "index": '),
        ('"index": ', '"more": 7, "index": '),
        ('"index": ', '"index": 1'),
        (', "type": "genesis"', ""),
    ):
        assert judged(saved.replace(old, new, 1))[0] == error_codes.INVALID, new


def test_a_round_integer_gets_its_digits_back() -> None:
    digits = rb'[10000000000000000,150000000000000000,"\" 1e+16,",1.0]'
    assert readable_json(rb'[1e+16,1.5e+17,"\" 1e+16,",1.0]') == digits


def test_millions_of_strings_beside_an_exponent_take_little_memory() -> None:
    tracemalloc.start()
    try:
        readable_json(b"[" + b'"",' * 2_000_000 + b"1e+17]")
        assert tracemalloc.get_traced_memory()[1] < 100 << 20
    finally:
        tracemalloc.stop()
