"""Relays requests from the node's API to the agent's Unix socket, one per connection, and returns the responses. The
node checks scope and rate limit first, and stores nothing of what it relays."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from quorate.api.endpoints.registry import DECLARED, ApiRole, Caller, Endpoint, Handlers, Relay
from quorate.api.error_codes import error_of, problem_of
from quorate.api.socket_frames import read_message, write_message
from quorate.errors import InvalidField, NoNetwork, QuorateError, WorldError

log = logging.getLogger("quorate.agent")

RELAY: ApiRole[Relay] = ApiRole("relay")
ANSWER_S = 120.0

Q = TypeVar("Q")
A = TypeVar("A")


class _Relayed(msgspec.Struct, frozen=True):
    verb: str  # the endpoint's name
    caller: Caller
    question: msgspec.Raw


class _Returned(msgspec.Struct, frozen=True):
    problem: bytes  # an encoded error, or empty on success
    answer: msgspec.Raw


class AgentRelay(Relay):
    """The node's end of the relay."""

    def __init__(self, socket_path: Path) -> None:
        self._path = socket_path

    async def relay(self, endpoint: Endpoint[Q, A], caller: Caller, request: Q) -> A:
        """Forward a request. Raise the endpoint's error, or NoNetwork if no agent is running."""
        known = caller.identities if caller.identities is None else frozenset(caller.identities)
        sent = _Relayed(endpoint.name, msgspec.structs.replace(caller, identities=known), _raw(request))
        try:
            async with asyncio.timeout(ANSWER_S):
                reader, writer = await asyncio.open_unix_connection(self._path)
                with contextlib.closing(writer):
                    await write_message(writer, sent)
                    returned = msgspec.msgpack.decode(await read_message(reader), type=_Returned)
        except TimeoutError:
            raise WorldError("the request to the agent timed out", field="agent", fix="try again") from None
        except (OSError, asyncio.IncompleteReadError):
            raise NoNetwork(
                "no agent is running at this node", field="agent", fix="start it with quorate agent up"
            ) from None
        if returned.problem:
            raise error_of(returned.problem, 500)
        answer: A = msgspec.msgpack.decode(returned.answer, type=endpoint.gives)
        return answer


async def answer_relayed(handlers: Handlers, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Serve one connection at the agent. Only the owner can open the socket, so the stated caller is trusted."""
    with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
        try:
            returned = _Returned(b"", _raw(await _answer(handlers, await read_message(reader))))
        except asyncio.IncompleteReadError:
            raise
        except Exception as error:
            if not isinstance(error, QuorateError):
                log.exception("an endpoint failed")
            returned = _Returned(msgspec.json.encode(problem_of(error)), _raw(None))
        await write_message(writer, returned)


async def _answer(handlers: Handlers, message: bytes) -> Any:
    sent = msgspec.msgpack.decode(message, type=_Relayed)
    endpoint = next((one for one in DECLARED if one.name == sent.verb and one.role in handlers), None)
    if endpoint is None:
        raise InvalidField(
            f"the agent has no endpoint {sent.verb[:40]!a}",
            field="verb",
            fix="restart the agent and the node, so that both run the same version",
        )
    return await endpoint.call_relayed(
        handlers, sent.caller, msgspec.msgpack.decode(sent.question, type=endpoint.takes)
    )


def _raw(item: Any) -> msgspec.Raw:
    return msgspec.Raw(msgspec.msgpack.encode(item))
