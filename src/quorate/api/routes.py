"""The routes of the HTTP API: one for each endpoint, and /openapi.json, /docs and /graphql.

A route first authenticates and authorizes the caller. Only then does it read the request, call the endpoint and write
the response, in the encodings of `http_forms.py`. Errors are sent as problem details. Limits apply to a caller's
`party`, which is usually its tenant. `space` is the tenant's id, and a *stranger* is an anonymous caller.
"""

from __future__ import annotations

import asyncio
import importlib
import logging
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from functools import cache, partial
from http import HTTPStatus
from typing import Any, TypeAlias
from urllib.parse import unquote_to_bytes

import msgspec
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import compile_path
from starlette.types import Receive, Scope, Send

from quorate.access import caller as access
from quorate.api import bodies, docs_page, idempotency, openapi
from quorate.api.description import parameters_of
from quorate.api.endpoints import Caller, Endpoint, put_blob
from quorate.api.endpoints.registry import ACCESS, EVERY_NODE, Handlers
from quorate.api.error_responses import refusal
from quorate.api.http_forms import BODY, CBOR, JSON, PRIVATE, JobChanges, Parameters, Upload, form_of, is_value
from quorate.api.parameters import read_parameters
from quorate.api.products import ENDPOINTS
from quorate.api.runs_description import ADDRESS, RUNS
from quorate.api.server_sent_events import EventStream, written_events
from quorate.crypto.digests import digest
from quorate.errors import InvalidField, MissingExtra, NotSignedIn, QuorateError, TooFast, UserError
from quorate.model.job_parts.dataset import SEALED_CHUNK_BYTES
from quorate.model.serialization.codec import Value
from quorate.model.units import MIB

log = logging.getLogger("quorate.node")

SMALL_BODY_MAX = MIB
BODIES_BYTES_MAX = 256 * MIB
STRANGERS_BYTES_MAX = 128 * MIB
"""The budget for large responses that anonymous callers are still reading, such as log files. One address gets half."""
UPLOADS_BYTES_MAX = 4_096 * MIB
BLOBS_READ_AT_ONCE = 4
TENANT_QUESTIONS_MAX = 512
"""The most concurrent requests of one tenant. Each holds a connection, and one tenant must not take them all."""
FOR_SCRIPTS = f"start quorate api and send your script to {ADDRESS}{RUNS}, because a node cannot sign for you"
_CREDENTIAL = re.compile(rb"q[ts]1_")  # the prefix of a token or session

_Handler: TypeAlias = Callable[[Request, Caller, ExitStack], Awaitable[Response]]
"""Resources that a handler puts on the ExitStack are held until its response has been sent."""


class ApiApp:
    """The ASGI applications of a node: `at_socket`, where a caller without a token is the owner, and `over_tcp`."""

    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._blob_bytes_max: int = handlers[EVERY_NODE].genesis.caps.blob_bytes
        self._requests = bodies.SharedBytes(BODIES_BYTES_MAX, "body")
        self._own_pools = {one: bodies.SharedBytes(one.pool.bytes_max, one.pool.field) for one in ENDPOINTS if one.pool}
        self._answers = bodies.SharedBytes(max(BODIES_BYTES_MAX, 2 * self._blob_bytes_max), "answers")
        self._public = bodies.SharedBytes(STRANGERS_BYTES_MAX, "answers")
        self._uploads = bodies.SharedBytes(UPLOADS_BYTES_MAX, "uploads")
        self._reading = asyncio.Semaphore(BLOBS_READ_AT_ONCE)
        self._active = Counter[bytes]()
        self._repeats = idempotency.IdempotencyKeys()
        self._queries: Any = None
        paths: dict[str, dict[str, _Handler]] = {
            "/openapi.json": {"GET": partial(self._page, _api_document)},
            "/docs": {"GET": partial(self._page, docs_page.page)},
            "/graphql": {"POST": self._graphql},
        }
        for endpoint in ENDPOINTS:
            paths.setdefault(endpoint.route, {})[endpoint.method] = partial(self._endpoint, endpoint)
        for methods in paths.values():
            if "GET" in methods:
                methods.setdefault("HEAD", methods["GET"])  # the server omits the body
        self._fixed = {path: methods for path, methods in paths.items() if "{" not in path}
        self._patterns = [(_pattern_of(path), methods) for path, methods in paths.items() if "{" in path]

    async def at_socket(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._serve(Request(scope, receive), None, send)

    async def over_tcp(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._serve(Request(scope, receive), scope["client"][0] if scope["client"] else "unknown", send)

    async def _serve(self, request: Request, address: str | None, send: Send) -> None:
        with ExitStack() as held:
            try:
                response = await self._answer(request, address, held)
            except ClientDisconnect:
                return
            except Exception as error:
                if not isinstance(error, QuorateError):
                    log.exception("the API failed")
                response = refusal(error)
            if len(response.body) > bodies.SENT_BYTES:
                await bodies.send_paced(response, send)
            else:
                await response(request.scope, request.receive, send)

    async def _answer(self, request: Request, address: str | None, held: ExitStack) -> Response:
        path, gate = request.scope["path"], self._handlers[ACCESS]
        if _CREDENTIAL.search(path.encode() + unquote_to_bytes(request.scope["query_string"])):
            fix = "revoke the token, because URLs end up in logs; send the next one as `Authorization: Bearer TOKEN`"
            error = NotSignedIn("the URL contains a token", field="URL", limit="tokens only in a header", fix=fix)
            raise gate.turn_away(access.stranger(address or "socket"), "", error)
        methods, request.scope["path_params"] = self._match_route(path)
        if request.method not in methods:
            return _no_route(request.method, path, ", ".join(methods))
        caller = gate.identify(request.headers.get("authorization", ""), address)
        if caller.credential and request.method != "GET":
            self._answers.require_share(caller.party, 0)
        with self._in_progress(caller):
            response = await methods[request.method](request, caller, held)
        if len(response.body) > bodies.SENT_BYTES and caller.credential:
            # Only a GET may be refused here: other methods may already have had effects, so their bytes just count.
            (self._answers.take if request.method == "GET" else self._answers.note)(
                caller.party, len(response.body), held
            )
        elif len(response.body) > bodies.SENT_BYTES and caller.via == "stranger":
            self._public.take(_party(caller), len(response.body), held)
        return response

    @contextmanager
    def _in_progress(self, caller: Caller) -> Iterator[None]:
        if caller.space and self._active[caller.party] >= TENANT_QUESTIONS_MAX:
            limit, fix = f"{TENANT_QUESTIONS_MAX} for each tenant", "wait for many jobs in one request"
            error = TooFast(
                "your tenant has too many requests in progress at once", field="questions", limit=limit, fix=fix
            ).after(1)
            raise self._handlers[ACCESS].turn_away(caller, "", error)
        self._active[caller.party] += 1
        try:
            yield
        finally:
            self._active[caller.party] -= 1

    def _match_route(self, path: str) -> tuple[dict[str, _Handler], dict[str, str]]:
        if path in self._fixed:
            return self._fixed[path], {}
        for pattern, methods in self._patterns:
            if found := pattern.fullmatch(path):
                return methods, found.groupdict()
        return {}, {}

    async def _endpoint(
        self, endpoint: Endpoint[Any, Any], request: Request, caller: Caller, held: ExitStack
    ) -> Response:
        endpoint.permit(self._handlers, caller)
        given = _parameters(endpoint, request)
        sends_json = request.headers.get("content-type", "").lower().startswith(JSON)
        accepted = request.headers.get("accept", "").lower()
        wants_json = CBOR not in accepted and (sends_json or JSON in accepted)
        body: Any = b""
        if not issubclass(endpoint.takes, Parameters):
            if (form := form_of(endpoint.takes, sends_json)).media:
                room = self._own_pools.get(endpoint, self._requests)
                body = await bodies.whole_body(request, _body_max(endpoint, sends_json), room, _party(caller), held)
            params = self._read(endpoint, caller, form.read, body)
        elif BODY in endpoint.takes.__struct_fields__:
            params = endpoint.takes(**given, body=await self._bytes(endpoint, request, caller, held))
        else:
            params = endpoint.takes(**given)
        run = partial(self._run, endpoint, caller, params, wants_json)
        if endpoint.method not in openapi.CHANGING or (key := request.headers.get(idempotency.HEADER)) is None:
            return await run()
        if endpoint.scope is access.Scope.PUBLIC:
            raise InvalidField(
                f"the endpoint {endpoint.name} does not accept an idempotency key",
                field=idempotency.HEADER,
                fix="omit the header",
            )
        self._handlers[ACCESS].charge(caller, endpoint.name, 1)
        fingerprint = digest("request", msgspec.json.encode([endpoint.name, given, wants_json], order="sorted"), body)
        return await self._repeats.once(caller, key, fingerprint, run)

    def _read(self, endpoint: Endpoint[Any, Any], caller: Caller, read: Callable[[bytes], Any], body: bytes) -> Any:
        try:
            return read(body)
        except QuorateError as error:
            if body.startswith(b"--"):  # a multipart form, meant for `quorate api`
                error.fix = FOR_SCRIPTS
            raise self._handlers[ACCESS].turn_away(caller, endpoint.name, error) from None

    async def _run(self, endpoint: Endpoint[Any, Any], caller: Caller, request: Any, as_json: bool) -> Response:
        # Limit concurrent blob reads, because a blob is loaded into memory before its size can be counted.
        async with self._reading if endpoint.gives is bytes else nullcontext():
            result = await endpoint.call(self._handlers, caller, request)
        if endpoint.gives is bool:
            return Response(status_code=endpoint.status if result else HTTPStatus.NOT_FOUND, headers=PRIVATE)
        if endpoint.gives == JobChanges:
            return EventStream(written_events(result))
        form = form_of(endpoint.gives, as_json)
        return Response(form.write(result), endpoint.status, PRIVATE, form.media)

    async def _body(self, request: Request, limit: int, caller: Caller, held: ExitStack) -> bytes:
        return await bodies.whole_body(request, limit, self._requests, caller.party, held)

    async def _bytes(
        self, endpoint: Endpoint[Any, Any], request: Request, caller: Caller, held: ExitStack
    ) -> bytes | Upload:
        """Read or stream a raw body. A large blob must declare its size, so that the quota is checked first."""
        size = bodies.declared_size(request) or 0
        if endpoint is not put_blob or size <= SMALL_BODY_MAX:
            limit = min(SMALL_BODY_MAX, self._blob_bytes_max) if endpoint is put_blob else SEALED_CHUNK_BYTES
            return await self._body(request, limit, caller, held)
        bodies.refuse_above(self._blob_bytes_max, size)
        self._uploads.take(caller.party, size, held)
        self._requests.take(caller.party, MIB, held)  # for the pieces that are not yet written to disk
        return Upload(size, bodies.pieces_of(request))

    async def _page(self, made: Callable[[], Response], request: Request, caller: Caller, held: ExitStack) -> Response:
        self._handlers[ACCESS].charge(caller, "docs", 10)
        return made()

    async def _graphql(self, request: Request, caller: Caller, held: ExitStack) -> Response:
        self._handlers[ACCESS].charge(caller, "graphql", 5)
        caller.require(access.Scope.SIGNED_IN, "use GraphQL")
        if idempotency.HEADER in request.headers:
            raise InvalidField(
                "GraphQL does not accept an idempotency key",
                field=idempotency.HEADER,
                fix="use the endpoint's REST path",
            )
        if self._queries is None:
            try:
                module = await asyncio.to_thread(importlib.import_module, "quorate.api.graphql.queries")
            except ImportError:
                raise MissingExtra("graphql-core", "graphql") from None
            self._queries = self._queries or module.Queries(self._handlers)
        answer: Response = await self._queries.answer(caller, await self._body(request, SMALL_BODY_MAX, caller, held))
        return answer


def _party(caller: Caller) -> bytes:
    """Return the key under which a caller's bytes are counted. For an anonymous caller, it is the address."""
    return caller.name.encode() if caller.via == "stranger" else caller.party


@cache
def _pattern_of(path: str) -> re.Pattern[str]:
    return compile_path(path)[0]


def _parameters(endpoint: Endpoint[Any, Any], request: Request) -> dict[str, Any]:
    query = request.query_params.multi_items() if request.scope["query_string"] else []
    if (
        endpoint.gives == JobChanges
        and "after" in parameters_of(endpoint)
        and (seen := request.headers.get("last-event-id"))
    ):
        # A browser reconnects with the original URL, so the header takes precedence over `after`.
        query = [*(pair for pair in query if pair[0] != "after"), ("after", seen)]
    return read_parameters(endpoint, [*request.path_params.items(), *query])


def _body_max(endpoint: Endpoint[Any, Any], as_json: bool) -> int:
    """Return the size limit of a request body. A type's own limit is doubled for JSON, in which bytes are hex."""
    if endpoint.scope is access.Scope.PUBLIC and not endpoint.pool:
        return bodies.FREE_BYTES
    if is_value(endpoint.takes) and (endpoint.pool or endpoint.takes.size_max > Value.size_max):
        return int(endpoint.takes.size_max) * (2 if as_json else 1)
    return SMALL_BODY_MAX


def _no_route(method: str, path: str, allowed: str) -> Response:
    status = HTTPStatus.METHOD_NOT_ALLOWED if allowed else HTTPStatus.NOT_FOUND
    message = f"{status.phrase}: {method[:16]} {path[:80]!a}"
    fix = FOR_SCRIPTS if path.startswith(RUNS) else "see /docs for the list of paths"
    response = refusal(UserError(message, field="path", limit=allowed, fix=fix), status.value)
    if allowed:
        response.headers["Allow"] = allowed
    return response


@cache
def _api_document() -> Response:
    return Response(msgspec.json.encode(openapi.document()), media_type=JSON)
