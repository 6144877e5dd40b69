"""The routes of the HTTP door: one for each verb of `verbs`. A route reads the question, calls the verb and writes its
answer, in the forms of `forms`.

Errors are sent as problem details. The size of a body is limited before it is read. The description is at /openapi.json
and /docs.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Any, get_type_hints

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.responses import StreamingResponse
from starlette.exceptions import HTTPException
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorate.doors import openapi, problems
from quorate.doors.events import written_events
from quorate.doors.forms import BODY, EVENTS, JobChanges, Parameters, form_of
from quorate.doors.verbs import VERBS, Caller, Verb
from quorate.doors.verbs.table import EVERY_NODE, Desks
from quorate.errors import InvalidField, QuorateError, TooLarge, UserError, WorldError
from quorate.model.codec import Value
from quorate.model.dataset import SEALED_CHUNK_BYTES
from quorate.model.units import AMOUNT_MAX, MIB

SMALL_BODY_MAX = MIB
BODY_MAX: dict[str, int] = {
    verb.path: verb.takes.size_max
    for verb in VERBS
    if issubclass(verb.takes, Value) and verb.takes.size_max > Value.size_max
}
"""The paths that take more than a small body, because their values ask for more than the usual room."""
BODIES_BYTES_MAX = 256 * MIB
_fields: Callable[[type], dict[str, Any]] = cache(get_type_hints)


class _Door(FastAPI):
    def openapi(self) -> dict[str, Any]:
        return openapi.document()


def app(desks: Desks, caller: Caller) -> FastAPI:
    """The door of a node, as an ASGI application. Everybody who reaches it is `caller`."""
    # FastAPI would write refused bodies to a telemetry log where one is set up.
    door = _Door(title="Quorate", telemetry={"logs": False})
    for verb in VERBS:
        route = Route(verb.path, partial(_answer, verb, desks, caller), name=verb.name)
        route.methods = {verb.method}  # Starlette would add HEAD to GET, but HEAD may be another verb
        door.router.routes.append(route)
    door.add_exception_handler(HTTPException, _unknown_path)
    door.add_exception_handler(QuorateError, _refused)
    door.add_exception_handler(Exception, _refused)
    door.add_middleware(BodyLimit, blob_bytes_max=desks[EVERY_NODE].genesis.caps.blob_bytes)
    return door


async def _answer(verb: Verb[Any, Any], desks: Desks, caller: Caller, request: Request) -> Response:
    answer = await verb.call(desks, caller, await _question(verb.takes, request))
    if verb.gives is bool:
        return Response(status_code=verb.status if answer else 404)
    if verb.gives == JobChanges:
        events = written_events(answer)
        return StreamingResponse(events, media_type=EVENTS, headers={"Cache-Control": "no-store"})
    form = form_of(verb.gives)
    return Response(form.write(answer), status_code=verb.status, media_type=form.media)


async def _question(kind: Any, request: Request) -> Any:
    if not issubclass(kind, Parameters):
        form = form_of(kind)
        return form.read(await request.body()) if form.media else None
    given: dict[str, Any] = {}
    for name, hint in _fields(kind).items():
        if name == BODY:
            given[BODY] = await request.body()
        elif (text := request.path_params.get(name) or request.query_params.get(name)) is not None:
            given[name] = _number(text, name) if hint is int else text
    return kind(**given)


class BodyLimit:
    """Refuses a body above the limit of its path: at once if its length is declared, else as soon as it is too long.
    All bodies in progress together share one bound, so that slow senders cannot fill the memory."""

    def __init__(self, app: ASGIApp, blob_bytes_max: int) -> None:
        self._app = app
        self._blob_bytes_max = blob_bytes_max
        self._all_max = max(BODIES_BYTES_MAX, 2 * blob_bytes_max)
        self._all = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        limit, size = self._limit(scope), 0
        headers = dict(scope["headers"])
        declared = headers.get(b"content-length", b"0")

        async def limited() -> Message:
            nonlocal size
            _refuse_above(limit, int(declared) if declared.isdigit() else 0)
            message = await receive()
            part = len(message.get("body", b""))
            size, self._all = size + part, self._all + part
            _refuse_above(limit, size)
            if self._all > self._all_max:
                raise WorldError(
                    "too many bodies at once", field="body", limit=f"{self._all_max} bytes", fix="try again"
                )
            return message

        try:
            await self._app(scope, limited, send)
        finally:
            self._all -= size

    def _limit(self, scope: Scope) -> int:
        if scope["method"] == "PUT":
            return SEALED_CHUNK_BYTES if scope["path"].startswith("/v1/data/") else self._blob_bytes_max
        return BODY_MAX.get(scope["path"], SMALL_BODY_MAX)


def _refuse_above(limit: int, size: int) -> None:
    if size > limit:
        raise TooLarge(f"{size} bytes or more", field="body", limit=f"{limit} bytes", fix="send it in parts")


def _number(text: str, field: str) -> int:
    if not text.isascii() or not text.isdigit() or len(text) > len(str(AMOUNT_MAX)):
        raise InvalidField(repr(text[:20]), field=field, limit="a whole number")
    return int(text)


def _problem(problem: problems.Problem) -> Response:
    return Response(msgspec.json.encode(problem), status_code=problem.status, media_type=problems.MEDIA_TYPE)


async def _refused(request: Request, error: Exception) -> Response:
    return _problem(problems.problem_of(error))


async def _unknown_path(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    refused = problems.problem_of(UserError(f"{error.detail}: {request.method} {request.url.path[:80]}"))
    return _problem(msgspec.structs.replace(refused, status=error.status_code))
