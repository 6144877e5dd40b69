"""HTTP requests and replies, as a service gets and gives them."""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias
from urllib.parse import unquote

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, MIB, Hash, Word

REQUEST_BYTES_MAX = MIB
"""The largest body that a request carries itself. A larger one is an upload, and travels in chunks."""
UPLOAD_BYTES_MAX = 60 * MIB
"""The highest upload limit that an owner can set. A reply with its headers must fit the output of WebAssembly."""
MESSAGE_REPLY_BYTES_MAX = MIB
"""The largest body of the reply to a message. It stays in the history."""
READ_REPLY_BYTES_MAX = 3 * MIB
HEADERS_MAX = 64
HEADERS_BYTES_MAX = 32 * KIB
"""For all headers together. Whoever makes a request or a reply keeps to it."""
LINE_CHARACTERS_MAX = 8 * KIB
OWN_PATHS = "/_quorate/"
"""No visitor reaches a path of the app that begins so. Ticks and letters arrive there."""
READING_METHODS = ("GET", "HEAD", "OPTIONS")
WEB_METHODS = (*READING_METHODS, "POST", "PUT", "PATCH", "DELETE")
HOP_HEADERS = ("connection", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade")
"""They speak of one connection, so nobody passes them on."""
TICKS_HEADER = "quorate-ticks"
"""A reply with the value `pause` ends the ticks until the next message."""
_HEADER_NAME = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]{1,64}")
_HEADER_VALUE = re.compile(r"[\t\x20-\x7e\x80-\xff]*")

WebLine: TypeAlias = Annotated[str, msgspec.Meta(max_length=LINE_CHARACTERS_MAX)]
"""Each character stands for one byte, as in ISO 8859-1."""


class WebHeader(Part, frozen=True):
    """`name` is in lower case."""

    name: Word
    value: WebLine


WebHeaders: TypeAlias = Annotated[tuple[WebHeader, ...], msgspec.Meta(max_length=HEADERS_MAX)]


class ChunkedBody(Part, frozen=True):
    """A body that travels beside its request or reply, as the file of Merkle chunks with this `root`."""

    root: Hash
    size_bytes: Annotated[int, msgspec.Meta(ge=REQUEST_BYTES_MAX + 1, le=UPLOAD_BYTES_MAX)]


class WebRequest(Value, frozen=True, tag="web_request"):
    """`target` has path and query, as they were sent. With `chunked`, `body` is empty."""

    size_max = REQUEST_BYTES_MAX + 4 * HEADERS_BYTES_MAX

    method: Word
    target: WebLine
    headers: WebHeaders
    body: Annotated[bytes, msgspec.Meta(max_length=REQUEST_BYTES_MAX)]
    chunked: Annotated[ChunkedBody | None, Since(11)] = None


class WebReply(Value, frozen=True, tag="web_reply"):
    """What an app has answered, or what Quorate answers in its place. Only the reply to a read can be `chunked`."""

    status: Annotated[int, msgspec.Meta(ge=200, le=599)]
    headers: WebHeaders
    body: Annotated[bytes, msgspec.Meta(max_length=READ_REPLY_BYTES_MAX)]
    chunked: Annotated[ChunkedBody | None, Since(11)] = None


def count_body_bytes(value: WebRequest | WebReply) -> int:
    """Return the size of the body, whether it is carried or travels in chunks."""
    return value.chunked.size_bytes if value.chunked else len(value.body)


def steps_of(target: str) -> list[str]:
    """The names in a path, as the most lenient app would read them."""
    return [step for step in re.split(r"[/\\]", unquote(target.partition("?")[0])) if step not in ("", ".")]


def is_own_path(target: str) -> bool:
    return steps_of(target)[:1] == [OWN_PATHS.strip("/")]


def is_plain_path(target: str) -> bool:
    """Whether it begins with /, and has neither `..` nor a zero byte."""
    return target.startswith("/") and ".." not in steps_of(target) and "%00" not in target.partition("?")[0]


def is_plain_header(header: WebHeader) -> bool:
    """Whether HTTP can carry it as one line."""
    return bool(_HEADER_NAME.fullmatch(header.name) and _HEADER_VALUE.fullmatch(header.value))


def header_of(value: WebRequest | WebReply, name: str) -> str:
    """The first header of this name, or an empty text."""
    return next((header.value for header in value.headers if header.name == name), "")


def sentence(status: int, text: str) -> WebReply:
    """A reply of one line of text."""
    return WebReply(status, (WebHeader("content-type", "text/plain; charset=utf-8"),), text.encode() + b"\n")
