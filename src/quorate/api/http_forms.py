"""The HTTP forms of requests and answers. Their types decide them, for the API, its description and the client.

| type               | travels as                       |
| ------------------ | -------------------------------- |
| a `Value`          | canonical CBOR, or JSON if asked |
| `Parameters`       | parts of the path, and the query |
| `bytes`, `str`     | themselves                       |
| `None`             | nothing                          |
| `bool`             | the status: 200 or 404           |
| `JobChanges`       | server-sent events               |
| a view, or a list  | JSON                             |
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from functools import cache, partial
from threading import Lock
from types import NoneType
from typing import Any, NamedTuple, TypeAlias

import msgspec

from quorate.model.responses.monitoring_views import JobChange
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.serialization.json_form import from_json, prepare, to_json

CBOR = "application/cbor"
JSON = "application/json"
BYTES = "application/octet-stream"
TEXT = "text/plain"
EVENTS = "text/event-stream"
BODY = "body"
_MAKING = Lock()
"""Two threads must not make decoders at once: msgspec would hand one a half-made type, and the process would crash."""
PRIVATE = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}
"""The headers of every answer. A browser must not take the output of a guest for a page."""

JobChanges: TypeAlias = AsyncGenerator[JobChange, None]


class Parameters(msgspec.Struct, frozen=True):
    """Base of a request that is no document. A field is a part of the path if the path names it, and else a part of
    the query, where it needs a default. A field named `body` has the bytes of the body."""


class Upload(msgspec.Struct, frozen=True):
    """A large body that is still arriving. `pieces` can be read once, and yields `size` bytes or raises."""

    size: int
    pieces: AsyncGenerator[bytes, None]

    def __len__(self) -> int:
        return self.size


class BodyForm(NamedTuple):
    """The form of one type in a body. `media` is None if there is no body. `read` raises MalformedBytes."""

    media: str | None
    write: Callable[[Any], bytes]
    read: Callable[[bytes], Any]


@cache
def form_of(kind: Any, as_json: bool = False) -> BodyForm:
    """Only a value has two forms, between which `as_json` chooses."""
    if kind is NoneType:
        return BodyForm(None, lambda nothing: b"", lambda body: None)
    if kind is bytes:
        return BodyForm(BYTES, bytes, bytes)
    if kind is str:
        return BodyForm(TEXT, str.encode, partial(bytes.decode, errors="replace"))
    if is_value(kind) and not as_json:
        return BodyForm(CBOR, encode, partial(decode, kind=kind))
    with _MAKING:
        prepare(kind)
    return BodyForm(JSON, partial(to_json, kind=kind), partial(from_json, kind=kind))


def is_value(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, Value)
