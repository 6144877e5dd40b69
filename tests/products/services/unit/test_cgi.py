"""What an app learns of a request, and which outputs are replies."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import web_call

from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.model.services.web import WebHeader, WebReply
from quorate.products.services.runtime.cgi import refusal_of, reply_of, variables_of


def test_a_visitor_cannot_forge_number_or_origin() -> None:
    names = ("quorate-message", "quorate_message", "quorate-origin", "quorate_from", "quorate-from", "proxy", "cookie")
    call = web_call("POST /a%20b?c=%20", b"abc", 7)
    headers = (*(WebHeader(name, "forged") for name in names), WebHeader("cookie", "b=2"))
    found = variables_of(replace(call, request=replace(call.request, headers=headers)))
    assert {name: value for name, value in found.items() if name.startswith("HTTP_")} == {
        "HTTP_COOKIE": "forged; b=2",
        "HTTP_QUORATE_MESSAGE": "7",
        "HTTP_QUORATE_ORIGIN": "visitor",
    }
    assert (found["PATH_INFO"], found["QUERY_STRING"], found["CONTENT_LENGTH"]) == ("/a b", "c=%20", "3")


def test_some_requests_reach_no_app() -> None:
    calls = (
        web_call("GET /", upgrade="WebSocket"),
        web_call("GET /%00"),
        web_call(a="\0"),
        web_call(a="€"),
        web_call(),
    )
    assert [(reply := refusal_of(call.request)) and reply.status for call in calls] == [500, 400, 400, 400, None]


def test_a_reply_loses_the_headers_that_are_not_the_apps() -> None:
    output = b"Location: /x\r\nQuorate-Message: 1\r\nQuorate-Ticks: pause\r\nContent-Length: 9\r\n\r\n\nbody"
    kept = (WebHeader("location", "/x"), WebHeader("quorate-ticks", "pause"))
    assert reply_of(output, web_call()) == WebReply(302, kept, b"\nbody")


@pytest.mark.parametrize(
    ("output", "reason"),
    [
        (b"hello\n", "empty line"),
        (b"hello\n\n", "Name: value"),
        (b"A: b\rC: d\n\n", "Name: value"),
        (b"A: " + b"b" * 9000 + b"\n\n", "8,192"),
        (b"A: b\n" * 65 + b"\n", "64 headers"),
        (b"A: b\n" * 7000 + b"\n", "32,768"),
        (b"Status: 99\n\n", "200 to 599"),
        (b"Status: 101 Switching Protocols\n\n", "WebSocket"),
    ],
    ids=range(8),
)
def test_a_wrong_output_is_refused_with_its_reason(output: bytes, reason: str) -> None:
    with pytest.raises(GuestStopped) as stop:
        reply_of(output, web_call())
    assert reason in stop.value.reason


def test_a_read_may_have_a_larger_reply_than_a_message() -> None:
    output = b"A: b\n\n" + bytes(2 << 20)
    assert reply_of(output, web_call("GET /")).status == 200
    with pytest.raises(GuestStopped):
        reply_of(output, web_call())
