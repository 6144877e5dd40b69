"""Converts a request to CGI variables, and a program's output to a reply. Source: RFC 3875, sections 4 and 6."""

from __future__ import annotations

import re
from urllib.parse import unquote_to_bytes

from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.model.runs.trap import RunStatus
from quorate.model.services import web
from quorate.products.services.runtime.runner_interface import AppCall

NO_WEBSOCKET = "a service has no WebSocket; take messages by POST, and write events to /out/stream/NAME"
OWN_HEADERS = "quorate-"  # the prefix of Quorate's own headers
_NOT_PASSED = ("content-length", "proxy", *web.HOP_HEADERS)
"""`Proxy` would become HTTP_PROXY, which libraries read as their proxy setting."""
_PASSED_NAME = re.compile(r"[a-z0-9-]+")
"""`_` is excluded, or a visitor's header could map to the same variable as one of Quorate's own headers."""
_HEAD_END = re.compile(rb"\r?\n\r?\n")
_HEADER = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,64}):([\t\x20-\x7e\x80-\xff]*)\r?")
_STATUS = re.compile(r"([2-5][0-9][0-9])(?: .*)?")


def refusal_of(request: web.WebRequest) -> web.WebReply | None:
    """Return an error reply if the request must not reach any app, or else None."""
    if "websocket" in web.header_of(request, "upgrade").lower():
        return web.sentence(500, NO_WEBSOCKET)
    text = "".join((request.method, request.target, *(header.value for header in request.headers)))
    if "\0" in text or max(text, default="") > "\xff" or "%00" in request.target.partition("?")[0]:
        return web.sentence(400, "the request has a NUL byte, or a character that is no byte")
    return None


def variables_of(call: AppCall) -> dict[str, str]:
    """Return the CGI variables of a call. Each character of a value represents one byte (Latin-1)."""
    request, passed = call.request, dict[str, str]()
    for header in request.headers:
        is_forged = call.origin == "visitor" and header.name.startswith(OWN_HEADERS)
        if _PASSED_NAME.fullmatch(header.name) and header.name not in _NOT_PASSED and not is_forged:
            name = "CONTENT_TYPE" if header.name == "content-type" else f"HTTP_{header.name.upper().replace('-', '_')}"
            joint = "; " if header.name == "cookie" else ", "
            passed[name] = passed[name] + joint + header.value if name in passed else header.value
    path, _, query = request.target.partition("?")
    is_secure = web.header_of(request, "x-forwarded-proto") == "https"
    host, _, port = web.header_of(request, "host").partition(":")
    return passed | {
        "GATEWAY_INTERFACE": "CGI/1.1",
        "SERVER_PROTOCOL": "HTTP/1.1",
        "SERVER_SOFTWARE": "quorate",
        "SERVER_NAME": host or "localhost",
        "SERVER_PORT": port if port.isascii() and port.isdigit() else "443" if is_secure else "80",
        "HTTPS": "on" if is_secure else "off",
        "REMOTE_ADDR": "127.0.0.1",
        "REQUEST_METHOD": request.method,
        "REQUEST_URI": request.target,
        "SCRIPT_NAME": "",
        "PATH_INFO": unquote_to_bytes(path.encode("latin-1")).decode("latin-1"),
        "QUERY_STRING": query,
        "CONTENT_LENGTH": str(web.count_body_bytes(request)),
        "HTTP_QUORATE_MESSAGE": str(call.number),
        "HTTP_QUORATE_ORIGIN": call.origin,
    }


def body_bytes_max(call: AppCall) -> int:
    return max(web.READ_REPLY_BYTES_MAX, call.upload_bytes) if call.is_read else web.MESSAGE_REPLY_BYTES_MAX


def reply_of(output: bytes, call: AppCall) -> web.WebReply:
    """Parse a program's CGI output. Raises GuestStopped if it is invalid or too large."""
    end = _HEAD_END.search(output, 0, web.HEADERS_BYTES_MAX)
    if end is None:
        raise _reply_error(
            f"must begin with up to {web.HEADERS_BYTES_MAX:,} bytes of headers and an empty line, as in CGI"
        )
    if len(output) - end.end() > body_bytes_max(call):
        raise GuestStopped(RunStatus.OUTPUT_LIMIT)
    headers = [_header(line) for line in output[: end.start()].decode("latin-1").split("\n")]
    named = {header.name: header.value for header in headers}
    stated = named.get("status", "302" if "location" in named else "200")
    if stated.startswith("101"):
        raise GuestStopped(RunStatus.NONZERO_EXIT, NO_WEBSOCKET)
    if not (status := _STATUS.fullmatch(stated)):
        raise _reply_error("must have a status from 200 to 599")
    dropped = ("status", *web.HOP_HEADERS, *(() if call.request.method == "HEAD" else ("content-length",)))
    kept = [one for one in headers if one.name not in dropped]
    kept = [one for one in kept if one.name == web.TICKS_HEADER or not one.name.startswith(OWN_HEADERS)]
    if len(kept) > web.HEADERS_MAX:
        raise _reply_error(f"may have {web.HEADERS_MAX} headers, and has {len(kept)}")
    return web.WebReply(int(status[1]), tuple(kept), output[end.end() :])


def _header(line: str) -> web.WebHeader:
    found = _HEADER.fullmatch(line)
    if found is None or len(value := found[2].strip(" \t")) > web.LINE_CHARACTERS_MAX:
        raise _reply_error(
            f"has a header that is not `Name: value` in one line of up to {web.LINE_CHARACTERS_MAX:,} bytes"
        )
    return web.WebHeader(found[1].lower(), value)


def _reply_error(what: str) -> GuestStopped:
    return GuestStopped(RunStatus.NONZERO_EXIT, f"the reply of the app {what}")
