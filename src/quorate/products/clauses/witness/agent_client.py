"""The client with which a witness calls the *office*, an agent's node. No response is trusted until it is verified."""

from __future__ import annotations

import asyncio
from typing import TypeVar

from quorate.api.endpoints import Endpoint
from quorate.client.transport.api_client import ApiClient
from quorate.errors import BrokenLog, QuorateError, UnknownBlob, WorldError
from quorate.model.units import MIB
from quorate.products.clauses.api import logs, witnesses
from quorate.products.clauses.rules.log_entries import file_name

ANSWER_BYTES_MAX = 64 * MIB
ANSWER_S_MAX = 120.0
NOTES_MAX = 256  # the most cosigned checkpoints that are read

Q = TypeVar("Q")
A = TypeVar("A")


class AgentClient:
    def __init__(self, api: ApiClient) -> None:
        self._api = api
        api.answer_bytes_max = ANSWER_BYTES_MAX

    async def ask(self, endpoint: Endpoint[Q, A], question: Q) -> A:
        """Send a request, and convert every error except UnknownBlob to WorldError. Otherwise an agent could stop the
        witness by responding with an error such as LogForked."""
        try:
            async with asyncio.timeout(ANSWER_S_MAX):
                return await self._api.ask(endpoint, question)
        except TimeoutError:
            raise WorldError(
                "the request to the agent's node timed out", field="office", limit=f"{ANSWER_S_MAX:.0f} s"
            ) from None
        except UnknownBlob:
            raise
        except QuorateError as error:
            raise WorldError(f"{endpoint.name}: {str(error)[:300]}", field="office") from None

    async def checkpoint(self) -> bytes:
        return (await self.ask(logs.log_checkpoint, None)).encode(errors="replace")

    async def tile(self, path: str) -> bytes:
        return await self.ask(logs.log_tile, logs.TileName(path.removeprefix("tile/")))

    async def file(self, name: str) -> bytes | None:
        """Download and verify a public file. Return None if the agent does not provide it."""
        try:
            content = await self.ask(logs.log_file, logs.LogFileName(name))
        except UnknownBlob:
            return None
        if file_name(content) != name:
            raise BrokenLog("the agent sent a file that does not match this digest", field=f"file {name}")
        return content

    async def cosigned_notes(self) -> list[bytes]:
        found = await self.ask(witnesses.cosignatures, None)
        return [one.note.encode(errors="replace") for one in found.notes[:NOTES_MAX]]
