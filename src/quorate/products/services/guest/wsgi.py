"""Calls a WSGI app, and gives its reply as CGI. Source: PEP 3333."""

from __future__ import annotations

import io
import sys
from typing import Any


def call(app: Any, variables: dict[str, str], body: bytes, reply_bytes_max: int) -> bytes:
    head: list[str] = []
    parts = io.BytesIO()

    def start_response(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
        if exc_info and parts.tell():
            raise exc_info[1].with_traceback(exc_info[2])
        head[:] = [f"Status: {status}", *[f"{name}: {value}" for name, value in headers]]
        return parts.write

    environ = {
        **variables,
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": "https" if variables["HTTPS"] == "on" else "http",
        "wsgi.input": io.BytesIO(body),
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": False,
        "wsgi.multiprocess": True,
        "wsgi.run_once": True,
    }
    result = app(environ, start_response)
    try:
        for part in result:
            parts.write(part)
            if parts.tell() > reply_bytes_max:
                break
    finally:
        if hasattr(result, "close"):
            result.close()
    if not head:
        raise ValueError("the app did not call start_response")
    return cgi_reply(head, parts.getvalue())


def cgi_reply(head: list[str], body: bytes) -> bytes:
    if "\n" in "".join(head):
        raise ValueError("a header has a line break")
    return "\n".join(head).encode("latin-1") + b"\n\n" + body
