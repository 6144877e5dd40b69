"""Implements the `Idempotency-Key` header: a repeated request gets the first response, and is not executed again.

Responses are kept only in memory, because some contain a secret. Jobs and payments remain safe to repeat after a
restart, because they are signed values, which the node recognizes as duplicates.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from starlette.responses import Response

from quorate.access.caller import Caller
from quorate.errors import IdempotencyConflict, InvalidField, TooFast
from quorate.model.units import KIB, MIB

HEADER = "Idempotency-Key"
KEY = re.compile(r"^[!-~]{1,128}$")
KEPT_S = 3_600  # how long a response is stored
TENANT_BYTES_MAX = 16 * MIB
ENTRY_BYTES = 2 * KIB  # the overhead that is counted for each stored response


def require_valid_key(key: str) -> None:
    if not KEY.fullmatch(key):
        raise InvalidField(
            "the header's value is not a valid idempotency key",
            field=HEADER,
            limit="1 to 128 visible ASCII characters",
            fix="use a UUID",
        )


class _First(NamedTuple):
    request: bytes  # the digest of the first request with a key
    answer: asyncio.Future[Response]


class IdempotencyKeys:
    """The stored responses, by person or token and key. An error is not stored, so its key can be used again."""

    def __init__(self) -> None:
        self._firsts: dict[tuple[bytes, str, str], _First] = {}
        self._bytes = Counter[bytes]()

    async def once(self, caller: Caller, key: str, request: bytes, run: Callable[[], Awaitable[Response]]) -> Response:
        """Call `run`, or await the result of the first call with this key. `request` is a digest of the request."""
        require_valid_key(key)
        name = (caller.party, caller.holder, key)
        if (first := self._firsts.get(name)) is None:
            if self._bytes[caller.party] >= TENANT_BYTES_MAX:
                limit = f"{TENANT_BYTES_MAX} bytes of responses in {KEPT_S} s"
                raise TooFast(
                    "the node is storing too many responses for your idempotency keys",
                    field=HEADER,
                    limit=limit,
                    fix="wait, or omit the header",
                ).after(60)
            first = self._firsts[name] = _First(request, asyncio.ensure_future(self._remembered(name, run)))
        if first.request != request:
            limit = f"one request for each key within {KEPT_S} s"
            raise IdempotencyConflict(
                "this idempotency key was already used for another request",
                field=HEADER,
                limit=limit,
                fix="use a new key",
            )
        return await first.answer

    async def _remembered(self, name: tuple[bytes, str, str], run: Callable[[], Awaitable[Response]]) -> Response:
        try:
            response = await run()
        except BaseException:
            self._forget(name, 0)
            raise
        size = ENTRY_BYTES + len(response.body)
        self._bytes[name[0]] += size
        asyncio.get_running_loop().call_later(KEPT_S, self._forget, name, size)
        return response

    def _forget(self, name: tuple[bytes, str, str], size: int) -> None:
        del self._firsts[name]
        self._bytes[name[0]] -= size
