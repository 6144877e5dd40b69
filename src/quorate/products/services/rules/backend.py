"""The interface of a gateway's backend: the network, or one program on this machine."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from typing import NamedTuple, Protocol

from quorate.hosting.chunked_bodies import compute_body_limit
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import WebReply, WebRequest

_MARK = re.compile(r"([0-9a-f]{16})\.([0-9]{1,15})")


class Served(NamedTuple):
    """An answer for a visitor. `service` is the id of its service: the network names it whenever it knows the name,
    and every backend if a message has got a `number`. With `rest`, the body comes from there. An error in `rest` breaks
    the connection, so nobody takes a part for the whole. Only `find_body_limit` sets `limit_bytes`."""

    reply: WebReply
    service: bytes = b""
    number: int | None = None
    rest: AsyncGenerator[bytes, None] | None = None
    limit_bytes: int = 0


class Backend(Protocol):
    """`name` names a service. A refusal is a reply like any other. The gateway has checked and cleaned each request."""

    async def read(self, name: str, request: WebRequest, mark: str) -> Served:
        """Answers GET, HEAD or OPTIONS from a state that has the message of `mark` (see `count_in`)."""

    async def send(self, name: str, message: ServiceMessage) -> Served:
        """Answers when the message is agreed. The same message again gets the same answer."""

    async def find_body_limit(self, name: str) -> Served:
        """Return the size of the largest request body as `limit_bytes`, or else 0 with the reply for the visitor."""

    async def upload(self, name: str, message: ServiceMessage, body: bytes) -> Served:
        """Answer as `send` does. The request has no body itself; `body` is above 1 MiB, and within the limit."""

    async def listen(self, name: str, stream: str, after: int | None) -> Served:
        """The events of the messages after this number, or from now on. `EventRing.follow` makes the answer."""


def state_body_limit(upload_bytes: int) -> Served:
    """Return the answer to `find_body_limit` for a release with this `upload_bytes`."""
    return Served(WebReply(200, (), b""), limit_bytes=compute_body_limit(upload_bytes))


def mark_of(service: bytes, number: int) -> str:
    """What a visitor's cookie holds. It names the service, because a later one with the same name counts anew."""
    return f"{service[:8].hex()}.{number}"


def count_in(mark: str, service: bytes) -> int:
    """How many messages of this service a state must have for the visitor who shows this mark."""
    found = _MARK.fullmatch(mark)
    return int(found[2]) + 1 if found and found[1] == service[:8].hex() else 0
