"""Protects the API and the dashboard from the web pages of other sites.

A page can make a browser post a form to 127.0.0.1 (CSRF), or can make its own host name resolve to that address (DNS
rebinding). The first attack shows in the `Origin` or `Sec-Fetch-Site` header, and the second in `Host`.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorate.api.error_responses import refusal
from quorate.errors import NotAllowed

LOOPBACK = ("127.0.0.1", "::1", "localhost")
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, HEAD, POST, PUT, DELETE",
    "Access-Control-Allow-Headers": "Authorization, Content-Type, Idempotency-Key, Last-Event-ID",
    "Access-Control-Max-Age": "600",
}
_PORT = re.compile(r":[0-9]{1,5}\Z")


class SameOrigin:
    """Middleware that accepts only the host names in `hosts`, and only non-browser clients, same-origin pages and pages
    of `origins`. With TLS, `hosts` may be None, because the certificate is not valid for any other name."""

    def __init__(self, app: ASGIApp, hosts: Collection[str] | None = LOOPBACK, origins: Collection[str] = ()) -> None:
        self._app = app
        self._hosts = hosts
        self._origins = {origin.encode() for origin in origins}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers, app = dict(scope["headers"]), self._app
        host = _PORT.sub("", headers.get(b"host", b"").decode("latin-1").lower()).strip("[]")
        if self._hosts is not None and host not in self._hosts:
            limit = ", ".join(dict.fromkeys(self._hosts))
            app = refusal(
                NotAllowed(
                    "the Host header is not a name of this server",
                    field="Host",
                    limit=limit,
                    fix="use one of these names",
                )
            )
        elif headers.get(b"origin") in self._origins:
            send = _with_cors(headers[b"origin"], send)
            app = Response(status_code=204, headers=PREFLIGHT) if scope["method"] == "OPTIONS" else app
        elif _is_foreign(scope, headers):
            fix = "open the address directly, or allow the other site with the node's --door-origin"
            app = refusal(
                NotAllowed(
                    "the request was sent by a web page of another site", field="Origin", limit="this site", fix=fix
                )
            )
        await app(scope, receive, send)


def _is_foreign(scope: Scope, headers: dict[bytes, bytes]) -> bool:
    """Return whether another origin (even another local port) sent this request. Following a link is allowed."""
    if (site := headers.get(b"sec-fetch-site")) is not None:
        is_link = scope["method"] == "GET" and headers.get(b"sec-fetch-dest") == b"document"
        return site not in (b"same-origin", b"none") and not is_link
    return headers.get(b"origin") not in (None, b"%s://%s" % (scope["scheme"].encode(), headers.get(b"host", b"")))


def _with_cors(origin: bytes, send: Send) -> Send:
    added = [(b"access-control-allow-origin", origin), (b"access-control-expose-headers", b"*"), (b"vary", b"Origin")]

    async def sending(message: Message) -> None:
        await send({**message, "headers": [*message["headers"], *added]} if "headers" in message else message)

    return sending
