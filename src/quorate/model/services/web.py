"""The HTTP requests and replies of a service. A *message* is a request that may change state; a *read* may not."""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias
from urllib.parse import unquote

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, MIB, Hash, Word

REQUEST_BYTES_MAX = MIB
"""The largest body that is included in a request. A larger one is an upload, and is sent in chunks."""
UPLOAD_BYTES_MAX = 60 * MIB
"""The highest upload limit that an owner can set. A reply and its headers must fit into WebAssembly's output limit."""
MESSAGE_REPLY_BYTES_MAX = MIB
"""The largest body of the reply to a message, which is stored in the history."""
READ_REPLY_BYTES_MAX = 3 * MIB
HEADERS_MAX = 64
HEADERS_BYTES_MAX = 32 * KIB
"""The limit for all headers together. The code that builds a request or a reply must enforce it."""
LINE_CHARACTERS_MAX = 8 * KIB
OWN_PATHS = "/_quorate/"
"""The prefix of the app's internal paths, which visitors cannot reach. Timer ticks and other services use them."""
READING_METHODS = ("GET", "HEAD", "OPTIONS")
WEB_METHODS = (*READING_METHODS, "POST", "PUT", "PATCH", "DELETE")
HOP_HEADERS = ("connection", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade")
"""Hop-by-hop headers, which apply to one connection and are never forwarded."""
TICKS_HEADER = "quorate-ticks"
"""A reply that sets this header to `pause` stops the timer ticks until the next message."""
_HEADER_NAME = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]{1,64}")
_HEADER_VALUE = re.compile(r"[\t\x20-\x7e\x80-\xff]*")

WebLine: TypeAlias = Annotated[str, msgspec.Meta(max_length=LINE_CHARACTERS_MAX)]
"""Each character stands for one byte, as in ISO 8859-1."""


class WebHeader(Part, frozen=True):
    """An HTTP header, with its `name` in lower case."""

    name: Word
    value: WebLine


WebHeaders: TypeAlias = Annotated[tuple[WebHeader, ...], msgspec.Meta(max_length=HEADERS_MAX)]


class ChunkedBody(Part, frozen=True):
    """A body that is sent separately from its request or reply, as a chunked file with this Merkle `root`."""

    root: Hash
    size_bytes: Annotated[int, msgspec.Meta(ge=REQUEST_BYTES_MAX + 1, le=UPLOAD_BYTES_MAX)]


class WebRequest(Value, frozen=True, tag="web_request"):
    """An HTTP request. `target` has the path and the query as they were sent. With `chunked`, `body` is empty."""

    size_max = REQUEST_BYTES_MAX + 4 * HEADERS_BYTES_MAX

    method: Word
    target: WebLine
    headers: WebHeaders
    body: Annotated[bytes, msgspec.Meta(max_length=REQUEST_BYTES_MAX)]
    chunked: Annotated[ChunkedBody | None, Since(11)] = None


class WebReply(Value, frozen=True, tag="web_reply"):
    """The reply of an app, or of Quorate in its place. Only the reply to a read can be `chunked`."""

    status: Annotated[int, msgspec.Meta(ge=200, le=599)]
    headers: WebHeaders
    body: Annotated[bytes, msgspec.Meta(max_length=READ_REPLY_BYTES_MAX)]
    chunked: Annotated[ChunkedBody | None, Since(11)] = None


def count_body_bytes(value: WebRequest | WebReply) -> int:
    """Return the size of the body, whether it is included or sent in chunks."""
    return value.chunked.size_bytes if value.chunked else len(value.body)


def steps_of(target: str) -> list[str]:
    """Return the segments of the path, split and unquoted as the most lenient app would do it."""
    return [step for step in re.split(r"[/\\]", unquote(target.partition("?")[0])) if step not in ("", ".")]


def is_own_path(target: str) -> bool:
    return steps_of(target)[:1] == [OWN_PATHS.strip("/")]


def is_plain_path(target: str) -> bool:
    """Return whether the path begins with `/`, and has neither `..` nor an encoded zero byte."""
    return target.startswith("/") and ".." not in steps_of(target) and "%00" not in target.partition("?")[0]


def is_plain_header(header: WebHeader) -> bool:
    """Return whether the header's name and value are valid for one line of HTTP."""
    return bool(_HEADER_NAME.fullmatch(header.name) and _HEADER_VALUE.fullmatch(header.value))


def header_of(value: WebRequest | WebReply, name: str) -> str:
    """Return the value of the first header with this name, or an empty string."""
    return next((header.value for header in value.headers if header.name == name), "")


def sentence(status: int, text: str) -> WebReply:
    """Return a plain-text reply with one line."""
    return WebReply(status, (WebHeader("content-type", "text/plain; charset=utf-8"),), text.encode() + b"\n")
