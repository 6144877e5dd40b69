"""Gives a request and its retries one idempotency key, under which they find the same jobs.

OpenAI's clients send no id with a request, but they number their tries in a header. A retry therefore continues an
equal request with a lower number. A first try never continues anything, so two equal requests remain two jobs.
"""

from __future__ import annotations

import hashlib
import re
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from cachetools import TTLCache

from quorate.api import idempotency
from quorate.errors import IdempotencyConflict

RETRY_HEADER = "x-stainless-retry-count"
RETRY_WAIT_S = 60
"""How long after its last try a request can be continued. OpenAI's clients wait at most 8 s between tries."""
KEYS_MAX = 10_000


@dataclass(eq=False)
class Order:
    """The state that all tries of one request share."""

    request_digest: bytes
    key: str = field(default_factory=lambda: secrets.token_hex(16))
    model: str = ""
    """The model that the first try chose. By the time of a retry, a different model may be the best on sale."""
    retry_count: int = 0
    open_tries: int = 0  # the tries that are in progress
    is_answered: bool = False

    @property
    def seed(self) -> int:
        """The default seed of the request. It is part of the job, so every try needs the same one."""
        return int.from_bytes(hashlib.sha256(f"seed {self.key}".encode()).digest()[:6])


class Orders:
    """The recent requests that a retry can continue."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._open: list[Order] = []
        self._ended: TTLCache[str, Order] = TTLCache(KEYS_MAX, RETRY_WAIT_S, clock)
        self._named: TTLCache[str, Order] = TTLCache(KEYS_MAX, idempotency.KEPT_S, clock)

    @contextmanager
    def open_try(self, route: str, headers: Mapping[str, str], body: bytes) -> Iterator[Order]:
        """Find or make the order of a request, and count the try as open until the block ends."""
        digest = _digest_request(route, headers, body)
        if (name := headers.get(idempotency.HEADER)) is not None:
            yield self._find_named(name, digest)
            return
        stated = headers.get(RETRY_HEADER, "")
        retry_count = int(stated) if re.fullmatch("[0-9]{1,6}", stated) else 0
        order = self._find_earlier(digest, retry_count) or Order(digest)
        order.retry_count = retry_count
        order.is_answered = False
        order.open_tries += 1
        self._open.append(order)
        try:
            yield order
        finally:
            order.open_tries -= 1
            self._open.remove(order)
            self._ended[order.key] = order

    def _find_named(self, name: str, digest: bytes) -> Order:
        """Return the order for an explicit idempotency key. It finds the same jobs even after a restart."""
        idempotency.require_valid_key(name)
        key = hashlib.sha256(f"openai api {name}".encode()).hexdigest()
        order = self._named.get(key)
        if order is None or not order.model:  # a request that failed before choosing a model has bought nothing
            order = self._named[key] = Order(digest, key)
        if order.request_digest != digest:
            raise IdempotencyConflict(
                "this idempotency key was already used for another request",
                field=idempotency.HEADER,
                fix="use a new key",
            )
        return order

    def _find_earlier(self, digest: bytes, retry_count: int) -> Order | None:
        """Find the order that a retry continues. Prefer one that is unanswered, and whose caller has disconnected."""
        if not retry_count:
            return None
        known = (*self._open, *reversed(list(self._ended.values())))
        equal = (order for order in known if order.request_digest == digest and order.retry_count < retry_count)
        return min(equal, key=lambda one: (one.is_answered, one.open_tries, -one.retry_count), default=None)


def _digest_request(route: str, headers: Mapping[str, str], body: bytes) -> bytes:
    """Hash a request without its multipart boundary, which the client regenerates for each try."""
    boundary = re.search(r'boundary="?([^";]+)', headers.get("content-type", ""))
    digest = hashlib.sha256(route.encode())
    digest.update(body.replace(b"--" + boundary[1].encode("latin-1"), b"--") if boundary else body)
    return digest.digest()
