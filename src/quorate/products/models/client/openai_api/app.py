"""The routes of the OpenAI-compatible server, and the checks of each request's API key and size."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from starlette.formparsers import MultiPartException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.types import Receive, Scope, Send

from quorate.api.bodies import SharedBytes, whole_body, with_body
from quorate.api.local_key import require_key
from quorate.api.server_sent_events import send_until_gone
from quorate.errors import InvalidField, QuorateError
from quorate.model.units import MIB
from quorate.products.models.client.openai_api import chat, embeddings, responses_api, speech, transcriptions
from quorate.products.models.client.openai_api.buyer import Buyer
from quorate.products.models.client.openai_api.responses import error_response
from quorate.products.models.client.openai_api.retries import Orders

if TYPE_CHECKING:
    from quorate.client.client import Client

JSON_BYTES_MAX = 4 * MIB
SOUND_BYTES_MAX = 128 * MIB


async def list_models(buyer: Buyer, request: Request) -> Response:
    sold = await buyer.models.sold()
    owners = {one.name: one.repository.split("/")[0] or "provider" for one in sold}
    data = [{"id": name, "object": "model", "created": 0, "owned_by": owner} for name, owner in owners.items()]
    return JSONResponse({"object": "list", "data": data})


ROUTES: dict[str, tuple[Callable[[Buyer, Request], Awaitable[Response]], int]] = {
    "GET /v1/models": (list_models, 0),
    "POST /v1/chat/completions": (chat.complete, JSON_BYTES_MAX),
    "POST /v1/responses": (responses_api.respond, JSON_BYTES_MAX),
    "POST /v1/embeddings": (embeddings.embed, JSON_BYTES_MAX),
    "POST /v1/audio/speech": (speech.speak, JSON_BYTES_MAX),
    "POST /v1/audio/transcriptions": (transcriptions.transcribe, SOUND_BYTES_MAX),
    "POST /v1/audio/translations": (partial(transcriptions.transcribe, task="translate"), SOUND_BYTES_MAX),
}
"""For each route, its handler and the maximum size of the request body."""


class OpenAiApi:
    """The ASGI app that serves `ROUTES`. An *order* is the state that a request shares with its retries."""

    def __init__(self, client: Client, key: str) -> None:
        self._client = client
        self._orders = Orders()
        self._key = key
        self._bodies = SharedBytes(4 * SOUND_BYTES_MAX, "body")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with ExitStack() as held, suppress(ClientDisconnect):
            try:
                response = await self._respond(Request(scope, receive), held)
            except MultiPartException as invalid:
                response = error_response(InvalidField(invalid.message, field="body", fix="send a form with one file"))
            except QuorateError as error:
                response = error_response(error)
            await response(scope, receive, send)

    async def _respond(self, request: Request, held: ExitStack) -> Response:
        require_key(request, self._key)
        route = f"{request.method} {request.scope['path']}"
        if route not in ROUTES:
            error = InvalidField(f"this server does not support {route[:80]}", field="route", limit=", ".join(ROUTES))
            return error_response(error, HTTPStatus.NOT_FOUND)
        handler, bytes_max = ROUTES[route]
        body = await whole_body(request, bytes_max, self._bodies, b"", held)
        order = held.enter_context(self._orders.open_try(route, request.headers, body))
        made: list[Response] = []

        async def handle() -> None:
            made.append(await handler(Buyer(self._client, order), with_body(request, body)))

        await send_until_gone(handle(), request.receive)  # stops buying jobs once the caller disconnects
        if not made:
            raise ClientDisconnect
        order.is_answered = True
        return made[0]
