"""A receipt of any kind stands or falls with its values."""

from __future__ import annotations

import json
import tracemalloc
from pathlib import Path

import cbor2
import pytest
from tests.support.verification.frozen_receipts import RELEASE, verified

from quorate.api import error_codes
from quorate.errors import OtherVersion
from quorate.model.serialization import json_form
from quorate.model.serialization.codec import encode
from quorate.receipt.json_files import readable_json
from quorate.receipt.verify import from_json

pytestmark = pytest.mark.slow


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


@pytest.mark.parametrize("name", ["plain", "private", "cancelled"])
def test_both_forms_of_the_http_api_are_judged_like_the_file(name: str, tmp_path: Path) -> None:
    def judged(data: bytes) -> tuple[int, object]:
        (tmp_path / "saved").write_bytes(data)
        return verified(tmp_path / "home", str(tmp_path / "saved"))

    written = (RELEASE / f"receipts/{name}.json").read_bytes()
    receipt = from_json(written)
    as_json, as_cbor = json_form.to_json(receipt), encode(receipt)
    edited = json.dumps(json.loads(as_json), indent=2, sort_keys=True).encode("utf-16")
    assert judged(as_json) == judged(as_cbor) == judged(edited) == judged(written)
    for damaged in (
        as_json.replace(b'"trust":', b'"trust":[],"trust":'),
        as_json.replace(b'"trust":', b'"more":1,"trust":'),
        as_json.replace(receipt.job.salt.hex().encode(), b"00" * len(receipt.job.salt)),
        as_cbor.replace(receipt.job.salt, bytes(len(receipt.job.salt))),
        as_cbor + b"\n",
        as_cbor[:-9],
    ):
        assert judged(damaged)[0] == error_codes.INVALID


def test_the_http_api_of_a_newer_release_is_not_called_a_forger() -> None:
    receipt = from_json((RELEASE / "receipts/plain.json").read_bytes())
    as_json, as_cbor = json.loads(json_form.to_json(receipt)), cbor2.loads(encode(receipt))
    newer = cbor2.dumps({"protocol": 99})
    as_json["escrow"]["checkpoints"][0] |= {"body": newer.hex(), "more": 1}
    as_cbor["escrow"]["checkpoints"][0] |= {"body": newer, "more": 1}
    for data in (json.dumps(as_json).encode(), cbor2.dumps(as_cbor, canonical=True)):
        with pytest.raises(OtherVersion):
            from_json(data)
