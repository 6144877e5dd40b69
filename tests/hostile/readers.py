"""The readers of strangers' bytes that need no running node. Each may refuse with a typed error, and with no other."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from typing import NamedTuple

from tests.hostile import conda_packages
from tests.hostile.mutations import KINDS
from tests.support.repository import ROOT
from tests.support.value_types import samples
from tests.support.verification.made_evidence import Gpu, Intel, Realm, Snp

from quorate.attestation import families
from quorate.attestation.policy import EvidencePolicy
from quorate.crypto.signing import Identity
from quorate.errors import QuorateError
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.hosting.head_chain import is_entry_of, is_leaf, message_id
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import HeldPieces, put_folder
from quorate.language import binary
from quorate.language.verify import load
from quorate.model.attestation import Attestation
from quorate.model.job import Job
from quorate.model.outcome import Receipt
from quorate.model.serialization import json_form
from quorate.model.serialization.codec import Value, decode, encode, type_tag, type_tag_in
from quorate.model.services.service_replication import MessageServed
from quorate.model.services.service_slot import ServiceMessage, SlotEntry
from quorate.model.services.web import WebReply, WebRequest, is_own_path
from quorate.model.signing.identity import Suite
from quorate.model.units import Digest, Millis
from quorate.policy.read import read_policy
from quorate.privacy.tiers import tier_of
from quorate.products.clauses.rules.events import read_event
from quorate.products.clauses.rules.parser import read_clause
from quorate.products.services.api.gateway.http_filter import headers_for_visitor, refusal_of, request_of
from quorate.products.services.rules.admission import is_visitors_request
from quorate.products.services.rules.backend import Served
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.rules.static_sites import page_of
from quorate.products.services.runtime import cgi
from quorate.products.services.runtime.runner_interface import AppCall
from quorate.receipt.verify import check
from quorate.texts.release_manifest import FILE_LIST_TYPE, list_text, listed_files
from quorate.texts.signed import read_signed, sign, signers_of

KEY = ServiceKey(bytes(32))
PIECES = HeldPieces()
SITE, _ = put_folder(PIECES, {"index.html": b"home", "404.html": b"gone", "a b/c.css": bytes(100)})
OF_JOBS = ("job", "offer", "envelope", "agreement", "opening", "receipt")
HEADS = (
    b"GET /a%20b/c.css?x=1\nrange: bytes=1-9\nif-none-match: W/*\ncookie: a=1; quorate-seen=2",
    b"POST /_quorate/../sign\nconnection: x, upgrade\nupgrade: websocket\nquorate-origin: owner",
    b"HEAD /a%20b\nset-cookie: a=1; Domain=b\ncontent-length: 7",
)


class Reader(NamedTuple):
    """`seeds` gives sound inputs, from which the corpus grows."""

    read: Callable[[bytes], object]
    seeds: Callable[[], list[bytes]]


def _value(data: bytes) -> None:
    """Letters, transactions and the calls of services begin so. A value has one byte form."""
    if kind := KINDS.get(type_tag_in(data)):
        value = decode(data, kind)
        assert encode(value) == data
        _first_use(value)


def _first_use(value: Value) -> None:
    """What its receiver does with a value before it has reason to believe it."""
    match value:
        case Receipt():
            assert check(value, network=None).outcome != "valid"
        case Job():
            tier_of(value.core).public.admit(value)
        case ServiceMessage():
            message_id(value)
            order_in(value)
        case SlotEntry():
            assert not is_entry_of(KEY, value, Digest(bytes(32)))
        case MessageServed() if value.proof:
            is_leaf(value.answered, value.proof)
        case WebRequest():
            if is_visitors_request(value):
                _sound(page_of(PIECES, SITE, value).reply)
            assert cgi.refusal_of(value) or cgi.variables_of(_call(value))["HTTP_QUORATE_ORIGIN"] == "visitor"
        case WebReply():
            sent = headers_for_visitor(Served(value), "GET", "http")
            assert not any(re.search(rb"[\r\n\0]", name + text) for name, text in sent)


def _call(request: WebRequest) -> AppCall:
    return AppCall(request, "visitor", 1, 0, b"")


def _app_output(data: bytes) -> None:
    """What an app prints must become a value, or end its message with 500."""
    with contextlib.suppress(GuestStopped):
        _sound(cgi.reply_of(data, _call(WebRequest("POST", "/", (), b""))))


def _sound(value: Value) -> None:
    """A value that we have made ourselves. Its receiver must not refuse it."""
    try:
        decode(encode(value), type(value))
    except QuorateError as fault:
        raise AssertionError(fault) from None
    _first_use(value)


def _samples() -> list[Value]:
    kinds = [kind for name, kind in KINDS.items() if name in OF_JOBS or ".model.services." in kind.__module__]
    return [sample for kind in kinds for sample in samples(kind).values()]


def _body(data: bytes) -> None:
    """A type tag, and the JSON that the API gets for it."""
    name, _, body = data.partition(b" ")
    if kind := KINDS.get(name.decode("latin-1")):
        json_form.from_json(body, kind)


def _visitor(data: bytes) -> None:
    """The head of a request to the gateway of a site. What passes is a value, and has none of our own headers."""
    first, *lines = data.split(b"\n")
    method, _, target = first.decode("latin-1").partition(" ")
    headers = [(name.lower(), text) for name, _, text in (line.partition(b":") for line in lines)]
    if refusal_of(method, target, headers) is None and not is_own_path(target):
        request, _ = request_of(method, target, headers, b"", "http")
        assert not any(header.name.startswith("quorate-") for header in request.headers)
        _sound(request)


def _report(data: bytes) -> None:
    if family := families.family_of(data):
        families.verify(Attestation(family, data, (), b""), EvidencePolicy(), Millis(0))
        raise AssertionError("no report is genuine without certificates")


def _contract(data: bytes) -> None:
    """The digest at its end is mended, or no change would get past it."""
    body = data[: -binary.CHECK_BYTES]
    load(body + binary.check_of(body))


def _files(pattern: str) -> Callable[[], list[bytes]]:
    return lambda: [path.read_bytes() for path in sorted(ROOT.glob(pattern))]


READERS = {
    "value": Reader(_value, lambda: [encode(sample) for sample in _samples()]),
    "body": Reader(_body, lambda: [type_tag(one).encode() + b" " + json_form.to_json(one) for one in _samples()]),
    "visitor": Reader(_visitor, lambda: list(HEADS)),
    "app_output": Reader(
        _app_output, lambda: [b"Status: 303 See\r\nLocation: /\r\nSet-Cookie: a=1; Domain=b\r\n\r\nhi"]
    ),
    "report": Reader(_report, lambda: [one.evidence().report for one in (Snp(), Intel(), Gpu(), Realm())]),
    "contract": Reader(_contract, _files("src/quorate/products/clauses/rules/cover.mhb")),
    "clause": Reader(read_clause, _files("examples/clauses/*/*.toml")),
    "policy": Reader(read_policy, _files("examples/flood/policy.toml")),
    "event": Reader(read_event, lambda: _files("examples/flood/events.jsonl")()[0].splitlines()[:1]),
    "signed_text": Reader(
        lambda data: signers_of(read_signed(data, None)),
        lambda: [sign(FILE_LIST_TYPE, b"a", Identity.generate(Suite.ED25519, bytes)).to_bytes()],
    ),
    "file_list": Reader(listed_files, lambda: [list_text({"a/b.py": "0" * 64, "c.py": "f" * 64})]),
    "conda_package": Reader(conda_packages.read_listing, lambda: conda_packages.SEEDS),
}
