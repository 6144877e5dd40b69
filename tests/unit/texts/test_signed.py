"""Strict reading, and envelopes with m of n signatures."""

from __future__ import annotations

import json
import os

import pytest
from msgspec.structs import replace
from nacl.signing import SigningKey

from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, BadText, TooFewSignatures
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.users.grant import did_of
from quorate.texts.signed import CLAUSE_TYPE, EVENT_TYPE, TextSignature, read_signed, require_signed, sign, signers_of
from quorate.texts.strict_parsers import read_json, read_toml, span_ms, time_ms

KEYS = [Identity.generate(DEFAULT_SUITE, os.urandom) for _ in range(3)]
DIDS = [did_of(key.node_id) for key in KEYS]


@pytest.mark.parametrize(
    "data",
    [
        b'{"a":1,"\\u0061":2}',
        b"NaN",
        b"1e999",
        b"9" * 20,
        b"9" * 5000,
        b"[" * 5000,
        b"[" * 40 + b"]" * 40,
        b'"\\ud800"',
        b'{"\\u0000":1}',
        b"\xff",
        b"{} {}",
        b" " * 70_000 + b"1",
    ],
    ids=lambda data: ascii(data[:12]),
)
def test_doubtful_json_is_refused(data: bytes) -> None:
    with pytest.raises(BadText, match=r"^f\.json: "):
        read_json(data, "f.json")


@pytest.mark.parametrize(
    "data",
    [b"a = " + b"[" * 5000, b"a = " + b"{b=" * 5000, b"a = 1\na = 2", b"a = nan", b"a." * 30_000 + b"a = 1", b"\xff"],
    ids=lambda data: ascii(data[:12]),
)
def test_doubtful_toml_is_refused(data: bytes) -> None:
    with pytest.raises(BadText, match=r"^f\.toml: "):
        read_toml(data, "f.toml")


def test_times_name_their_zone_and_spans_their_unit() -> None:
    assert (time_ms("1970-01-01T01:00:01.5+01:00", "t"), span_ms("2h", "t")) == (1500, 7_200_000)
    for text in ("2030-01-01T00:00:00", "2030-13-01T00:00:00Z", "0001-01-01T00:00:00+05:00", 5):
        with pytest.raises(BadText):
            time_ms(text, "t")
    for text in ("2", "0h", "-1d", "999y"):
        with pytest.raises(BadText):
            span_ms(text, "t")


def test_m_of_n_counts_each_authority_once_and_no_stranger() -> None:
    text = read_signed(sign(CLAUSE_TYPE, b"x", *KEYS).to_bytes(), CLAUSE_TYPE)
    assert require_signed(text, DIDS[:2], 2) == tuple(DIDS[:2])
    once = sign(CLAUSE_TYPE, b"x", KEYS[0])
    twice = replace(once, signatures=once.signatures + sign(CLAUSE_TYPE, b"x", KEYS[0]).signatures)
    for few in (once, twice, once.signed_by(KEYS[2]), once.signed_by(KEYS[0], "did:web:alias.example")):
        with pytest.raises(TooFewSignatures, match="1 of 3"):
            require_signed(few, [*DIDS[:2], "did:web:alias.example"], 2, lambda did: [KEYS[0].bundle])


def test_a_signature_binds_bytes_type_and_signer_with_both_halves() -> None:
    text = sign(CLAUSE_TYPE, b"x", KEYS[0])
    (good,) = text.signatures
    forged = [
        replace(good, keyid=DIDS[1]),
        replace(good, keyid="did:web:unknown.example"),
        replace(good, key=b""),
        replace(good, sig=good.sig[:64]),
        *(replace(good, sig=good.sig[:at] + bytes([good.sig[at] ^ 1]) + good.sig[at + 1 :]) for at in (0, 100)),
    ]
    others = [replace(text, payload=b"x "), replace(text, payload_type=EVENT_TYPE)]
    for other in (*others, *(replace(text, signatures=(each,)) for each in forged)):
        with pytest.raises(BadSignature):
            signers_of(other)
    with pytest.raises(BadText, match="has the type"):
        read_signed(text.to_bytes(), EVENT_TYPE)


def test_a_dsse_library_reads_the_envelope_and_a_plain_key_signs_it() -> None:
    dsse = pytest.importorskip("securesystemslib.dsse")
    text, key = sign(EVENT_TYPE, b"rain", KEYS[0]), SigningKey.generate()
    theirs = dsse.Envelope.from_dict(json.loads(text.to_bytes()))
    both = text.with_signature(TextSignature("did:web:met.example", key.sign(theirs.pae()).signature))
    assert signers_of(both, lambda did: [bytes(key.verify_key)]) == (DIDS[0], "did:web:met.example")


@pytest.mark.parametrize("start", [b"a = {", b"a = {b = 1, "])
def test_a_long_key_in_an_inline_table_is_refused_before_the_slow_parser_sees_it(start: bytes) -> None:
    with pytest.raises(BadText, match="nested too deeply"):
        read_toml(start + b"a." * 30_000, "f.toml")


def test_a_half_of_a_hybrid_key_is_no_second_authority() -> None:
    plain = SigningKey(bytes(32))
    hybrid = Identity(DEFAULT_SUITE, bytes(32), os.urandom(32), KEYS[0].bundle.created_ms)
    text = sign(CLAUSE_TYPE, b"x", hybrid)
    both = text.with_signature(TextSignature("did:web:alias.example", plain.sign(text.signed_bytes()).signature))
    assert signers_of(both, lambda did: [hybrid.bundle.ed25519]) == (did_of(hybrid.node_id),)
