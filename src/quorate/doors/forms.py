"""How questions and answers travel over HTTP. Their types decide it, for the door, its description and the client.

| type               | travels as                       |
| ------------------ | -------------------------------- |
| a `Value`          | its canonical CBOR               |
| `Parameters`       | parts of the path, and the query |
| `bytes`            | themselves                       |
| `None`             | nothing                          |
| `bool`             | the status: 200 or 404           |
| `JobChanges`       | server-sent events               |
| a view, or a list  | JSON                             |
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from functools import cache, partial
from threading import Lock
from types import NoneType
from typing import Any, NamedTuple, TypeAlias

import msgspec

from quorate.errors import MalformedBytes
from quorate.model.codec import Value, decode, encode
from quorate.model.views import JobView

CBOR = "application/cbor"
JSON = "application/json"
BYTES = "application/octet-stream"
EVENTS = "text/event-stream"
BODY = "body"
_MAKING = Lock()
"""Two threads must not make decoders at once: msgspec would hand one a half-made type, and the process would crash."""

JobChanges: TypeAlias = AsyncIterator[JobView | None]
"""The view of a job at each change. None says that nothing has changed for a while."""


class Parameters(msgspec.Struct, frozen=True):
    """Base of a question that is no document. A field is a part of the path if the path names it, and else a part of
    the query, where it needs a default. A field named `body` has the bytes of the body."""


class BodyForm(NamedTuple):
    """The form of one type in a body. `media` is None if there is no body. `read` raises MalformedBytes."""

    media: str | None
    write: Callable[[Any], bytes]
    read: Callable[[bytes], Any]


@cache
def form_of(kind: Any) -> BodyForm:
    if kind is NoneType:
        return BodyForm(None, lambda nothing: b"", lambda body: None)
    if kind is bytes:
        return BodyForm(BYTES, bytes, bytes)
    if isinstance(kind, type) and issubclass(kind, Value):
        return BodyForm(CBOR, encode, partial(decode, kind=kind))
    with _MAKING:
        return BodyForm(JSON, msgspec.json.encode, partial(_from_json, msgspec.json.Decoder(kind)))


def _from_json(decoder: msgspec.json.Decoder[Any], body: bytes) -> Any:
    try:
        return decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as fault:
        raise MalformedBytes(str(fault), field="body") from None
