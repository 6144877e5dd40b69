"""Filters the HTTP requests and replies that pass between a visitor and an app. Neither side is trusted."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import TypeAlias

from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import (
    HEADERS_BYTES_MAX,
    HEADERS_MAX,
    HOP_HEADERS,
    LINE_CHARACTERS_MAX,
    OWN_PATHS,
    WEB_METHODS,
    WebHeader,
    WebReply,
    WebRequest,
    is_plain_header,
    is_plain_path,
    sentence,
)
from quorate.products.services.rules.backend import Served, mark_of
from quorate.products.services.rules.gateway_signatures import idempotent_name
from quorate.products.services.rules.slot_execution import UNDONE_HEADER

RawHeaders: TypeAlias = list[tuple[bytes, bytes]]

MARK_COOKIE = "quorate-seen"  # holds the service's id and the number of the visitor's last message
MARK_KEPT_S = 3_600
ADDED_HEADERS = 2
"""The number of headers that the gateway adds to a request."""
_HOP = (*HOP_HEADERS, "content-length")
# In CGI, `Proxy` would become the variable HTTP_PROXY, and `Quorate_Origin` the same variable as `Quorate-Origin`.
_NOT_FOR_APPS = re.compile(
    "|".join(
        (*_HOP, "proxy(-.*)?", "quorate-.*", "expect", "forwarded", "x-forwarded-.*", "x-real-ip", ".*[^a-z0-9-].*")
    )
)
# These headers affect the whole server or the domain that all services share, or they control a reverse proxy.
_NOT_OF_ONE_APP = ("alt-svc", "clear-site-data", "origin-agent-cluster", "x-accel-(?!buffering).*", "x-sendfile")
_NOT_FOR_VISITORS = re.compile("|".join((*_HOP, "proxy-.*", "quorate-.*", "date", *_NOT_OF_ONE_APP)))
_LOCAL_PAGE = re.compile(rb"https?://(127\.0\.0\.1|\[::1\]|([a-z0-9-]+\.)?localhost)(:[0-9]+)?/")
_PAGES = (b"document", b"iframe", b"frame", b"embed", b"object", b"fencedframe")  # Sec-Fetch-Dest of a page load
_DIGITS = re.compile(r"[0-9]{1,18}")


def refusal_of(method: str, target: str, headers: RawHeaders) -> WebReply | None:
    """Return an error reply if the request must not reach any app, or else None."""
    if any(name == b"upgrade" and b"websocket" in value.lower() for name, value in headers):
        return sentence(501, f"services do not support WebSocket: send with POST, and listen at {OWN_PATHS}stream/NAME")
    if method not in WEB_METHODS:
        return sentence(501, f"services support only these methods: {', '.join(WEB_METHODS)}")
    if len(target) > LINE_CHARACTERS_MAX:
        return sentence(
            414, f"the path and query may have at most {LINE_CHARACTERS_MAX} bytes: send the rest in the request body"
        )
    if not is_plain_path(target):
        return sentence(400, "the path must begin with / and contain neither .. nor a zero byte")
    count_max, bytes_max = HEADERS_MAX - ADDED_HEADERS, HEADERS_BYTES_MAX // 2
    sizes = [len(name) + len(value) for name, value in headers]
    if len(sizes) > count_max or sum(sizes) > bytes_max or max(sizes, default=0) > LINE_CHARACTERS_MAX:
        limit = f"{count_max} headers, of {LINE_CHARACTERS_MAX} bytes each and {bytes_max} bytes in total"
        return sentence(431, f"a request may have at most {limit}: send fewer headers, or delete cookies")
    return None


def is_opened_from_outside(headers: RawHeaders) -> bool:
    """Return whether a page from another machine has navigated the browser here, or embeds this page in a frame."""
    named = dict(headers)
    is_led = named.get(b"sec-fetch-site") == b"cross-site" and named.get(b"sec-fetch-dest") in _PAGES
    return is_led and not _LOCAL_PAGE.match(named.get(b"referer", b""))


def request_of(method: str, target: str, raw: RawHeaders, body: bytes, scheme: str) -> tuple[WebRequest, str]:
    """Return the request for the app, without the visitor's address, and the *mark* from the visitor's cookie.

    The mark identifies the visitor's last message, so that later reads can include its effects.
    """
    mark, kept = "", []
    for header in _filter_headers([WebHeader(n.decode("latin-1"), v.decode("latin-1")) for n, v in raw], _NOT_FOR_APPS):
        if header.name != "cookie":
            kept.append(header)
            continue
        cookies = [one.strip(" \t") for one in header.value.split(";")]
        mark = next((one.partition("=")[2] for one in cookies if _is_mark(one)), mark)
        if others := "; ".join(one for one in cookies if not _is_mark(one)):
            kept.append(WebHeader("cookie", others[:LINE_CHARACTERS_MAX]))
    kept.append(WebHeader("x-forwarded-proto", scheme))
    if body:
        kept.append(WebHeader("content-length", str(len(body))))
    return WebRequest(method, target, tuple(kept), body), mark


def message_of(request: WebRequest, nonce: bytes) -> ServiceMessage:
    """Wrap a request that may change state in a *message*, named after its `Idempotency-Key` header or else `nonce`."""
    return ServiceMessage(idempotent_name(request) or nonce, "visitor", request, b"")


def headers_for_visitor(served: Served, method: str, scheme: str) -> RawHeaders:
    """Return the filtered reply headers. The gateway sets the body's length and restricts cookies to their host."""
    reply, headers = served.reply, []
    for header in _filter_headers(reply.headers, _NOT_FOR_VISITORS):
        if header.name != "set-cookie":
            headers.append((header.name, header.value))
        elif not _is_mark(header.value):
            first, *rest = header.value.split(";")
            kept = (one for one in rest if one.partition("=")[0].strip().lower() != "domain")
            headers.append((header.name, ";".join((first, *kept)).strip(" \t")))
    if (length := _length(served, method)) is not None:
        headers.append(("content-length", length))
    headers.append(("origin-agent-cluster", "?1"))  # or two services could share an origin by `document.domain`
    if served.number is not None and UNDONE_HEADER in reply.headers:
        headers.append(("Quorate-Undone", UNDONE_HEADER.value))
    if served.number is not None:
        cookie = f"{MARK_COOKIE}={mark_of(served.service, served.number)}; Max-Age={MARK_KEPT_S}; Path=/; HttpOnly"
        headers.append(("set-cookie", f"{cookie}; SameSite=Lax{'; Secure' if scheme == 'https' else ''}"))
        headers.append(("Quorate-Message", str(served.number)))
    return [(name.encode(), value.encode("latin-1")) for name, value in headers]


def has_body(status: int, method: str) -> bool:
    return method != "HEAD" and status not in (204, 304)


def _length(served: Served, method: str) -> str | None:
    reply = served.reply
    if reply.status in (204, 304):
        return None
    if served.rest is None and (reply.body or method != "HEAD"):
        return str(len(reply.body))
    return next(
        (one.value for one in reply.headers if one.name == "content-length" and _DIGITS.fullmatch(one.value)), None
    )


def _is_mark(cookie: str) -> bool:
    return cookie.partition("=")[0].strip() == MARK_COOKIE


def _filter_headers(headers: Sequence[WebHeader], blocked: re.Pattern[str]) -> Iterable[WebHeader]:
    hops = {name.strip().lower() for one in headers if one.name == "connection" for name in one.value.split(",")}
    for header in headers:
        clean = WebHeader(header.name.lower(), header.value.strip(" \t"))
        is_hop = clean.name in hops and clean.name != "host"
        if is_plain_header(clean) and not blocked.fullmatch(clean.name) and not is_hop:
            yield clean
