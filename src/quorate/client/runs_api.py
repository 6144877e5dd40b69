"""The routes of `quorate api` that run a script. They encrypt, sign and decrypt for callers that only have HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import ExitStack, suppress
from http import HTTPStatus
from itertools import chain
from urllib.parse import quote, urlencode

import msgspec
from starlette.datastructures import FormData
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import compile_path
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate import errors
from quorate.api import idempotency
from quorate.api.bodies import SharedBytes, declared_size, refuse_above, whole_body, with_body
from quorate.api.error_codes import decode_error
from quorate.api.error_responses import refusal
from quorate.api.http_forms import BYTES, JSON, PRIVATE
from quorate.api.local_key import require_key
from quorate.api.runs_description import FIELDS, REPEATED, ROUTES, RUNS, UPLOADS, ResultFile, RunResult, StartedRun
from quorate.api.server_sent_events import send_until_gone
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.client.formatting.run_endings import program_error
from quorate.client.job_forms import Form, draft_of
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.large_files import NodeSource, list_contents, measure_content
from quorate.client.results.result import Result
from quorate.client.transport.response_checks import error_without_result
from quorate.client.user_text.user_warnings import describe_refutation
from quorate.files.file_formatting import some
from quorate.model.demands import NO_NETWORK, SIMULATED_CLOCK
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.responses.views import JobView
from quorate.model.runs.workspace import FILES_MAX
from quorate.model.sentences.sentence_wording import SHOWN
from quorate.model.serialization import json_form
from quorate.receipt.verify import to_json
from quorate.verify.methods import DEFAULT_FOR_ONE

SUFFIXES = (".py", ".ipynb")
"""The accepted file types. Compiled languages are excluded: a compiler would run here and could embed local files."""
AS_A_FORM = "send a form: curl -F program=@script.py -F file=@data.csv"
NO_VOTE = "no vote: only one machine reported this result"
SKIP = "skip-missing"
ACCEPTS = (SKIP, "allow")
"""The query parameters that accept a result in spite of what its run lacked."""


class RunsApi:
    """An ASGI app that serves the paths under `RUNS`, and passes all other requests to `others`."""

    def __init__(self, client: Client, key: str, others: ASGIApp) -> None:
        self._client = client
        self._key = key
        self._others = others
        self._bodies = SharedBytes(4 * INPUT_BYTES_MAX, "body")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if not scope["path"].startswith(RUNS):
            await self._others(scope, receive, send)
            return
        with ExitStack() as held, suppress(ClientDisconnect):
            try:
                await self._serve(Request(scope, receive), held, send)
            except errors.QuorateError as error:
                await refusal(error)(scope, receive, send)

    async def _serve(self, request: Request, held: ExitStack, send: Send) -> None:
        require_key(request, self._key)
        handler = _find_handler(request)
        parameters = {"run_result": ["wait", *ACCEPTS], "run_output": [*ACCEPTS], "run_file": [*ACCEPTS]}
        _require_known(request.query_params, parameters.get(handler.__name__, []))
        _skips_missing(Form(request.query_params))
        if {*request.query_params.getlist("allow")} - {NO_NETWORK, SIMULATED_CLOCK}:
            fix = f"send {NO_NETWORK} or {SIMULATED_CLOCK}, or omit the parameter"
            raise errors.InvalidField("this parameter has an unknown value", field="allow", fix=fix)
        refuse_above(INPUT_BYTES_MAX, declared_size(request) or 0, "use quorate data add, and quorate run --data")
        body = await whole_body(request, INPUT_BYTES_MAX if handler is start_run else 0, self._bodies, b"", held)

        async def respond() -> None:
            response = await handler(self._client, with_body(request, body))
            await response(request.scope, request.receive, send)

        # Only a GET is cancelled on disconnect: a half-submitted job would lock credits until it times out.
        await (send_until_gone(respond(), request.receive) if request.method == "GET" else respond())


def _find_handler(request: Request) -> Callable[[Client, Request], Awaitable[Response]]:
    for handler in (start_run, run_result, run_output, run_file, run_receipt, cancel_run):
        route = ROUTES[handler.__name__]
        pattern = compile_path(route.path.replace("{path}", "{path:path}"))[0]
        if route.method == request.method and (found := pattern.fullmatch(request.scope["path"])):
            request.scope["path_params"] = found.groupdict()
            return handler
    return _no_route


async def _no_route(client: Client, request: Request) -> Response:
    message = f"this API has no route {request.method[:16]} {request.scope['path'][:120]!a}"
    routes = ", ".join(f"{route.method} {route.path}" for route in ROUTES.values())
    return refusal(
        errors.UserError(message, field="path", limit=routes, fix="use one of these routes"), HTTPStatus.NOT_FOUND
    )


def _require_known(names: Collection[str], known: Collection[str]) -> None:
    for name in names:
        if name not in known:
            raise errors.InvalidField(
                "this route has no field or parameter of this name",
                field=name[:40],
                limit=", ".join(known),
                fix="correct or omit it",
            )


# Submitting runs
# ----------------------------------------------------------------------------------------------------------------------


async def start_run(client: Client, request: Request) -> Response:
    warnings: list[str] = []
    draft = await _read_draft(request, warnings)
    key = request.headers.get(idempotency.HEADER, "")
    if not (key and await client.knows(key, draft)):
        draft = await _fit_draft(client, draft)
    view = await client.status(await client.submit(draft, key))
    started = StartedRun(view.job, _url(request, view.job), view.proof, draft.proof.replicas, tuple(warnings))
    return Response(json_form.to_json(started), HTTPStatus.ACCEPTED, {**PRIVATE, "Location": started.url}, JSON)


class _StrictParser(MultiPartParser):
    """A form parser that rejects two inputs that Starlette accepts: text that is not UTF-8, and a truncated form."""

    _is_whole = False

    def on_part_end(self) -> None:
        part = self._current_part
        try:
            (part.content_disposition or b"").decode()
            part.data.decode()
        except UnicodeDecodeError:
            raise MultiPartException(
                f"{part.field_name[:40]!a} is not UTF-8; only a file may contain other bytes"
            ) from None
        super().on_part_end()

    def on_part_begin(self) -> None:
        self._charset = "utf-8"
        super().on_part_begin()

    def on_end(self) -> None:
        self._is_whole = True

    async def parse(self) -> FormData:
        fields = await super().parse()
        if not self._is_whole:
            for file in self._files_to_close_on_error:
                file.close()
            raise MultiPartException("it ends before its closing boundary")
        return fields


async def _read_draft(request: Request, warnings: list[str]) -> Draft:
    if not request.headers.get("content-type", "").lower().startswith("multipart/form-data"):
        raise errors.InvalidField("the request body is not multipart/form-data", field="body", fix=AS_A_FORM)
    try:
        fields = await _StrictParser(request.headers, request.stream(), max_files=FILES_MAX).parse()
    except (MultiPartException, ValueError) as cause:
        raise errors.InvalidField(f"the request body cannot be parsed: {cause}", field="body", fix=AS_A_FORM) from None
    fix = "add -F 'file=@PATH;filename=PATH' for each, or -F skip-missing=yes"
    try:
        with errors.ReplaceFix(errors.UnsentFiles, fix=fix):
            draft = await asyncio.to_thread(draft_of, _validate_form(Form(fields)), warnings)
    finally:
        await fields.close()
    if not (draft.origin and draft.origin.script):
        raise errors.InvalidField(
            "the program is a contract or a proved function, which this API cannot run",
            field="program",
            fix="use quorate run",
        )
    return draft


def _validate_form(form: Form) -> Form:
    """Validate the form strictly, so that nothing is silently ignored. An API caller can send any fields."""
    _require_known(form.fields, FIELDS)
    for name in form.fields:
        count = len(form.fields.getlist(name))
        if count > 1 and name not in REPEATED:
            raise errors.ContradictoryOptions("the form has this field twice", field=name, fix="send it once")
        if name in UPLOADS and len(form.files(name)) < count:
            raise errors.InvalidField(
                "this form field must be a file with a name", field=name, fix=f"use -F {name}=@PATH"
            )
        if name not in UPLOADS and len(form.texts(name)) < count and not (name == "input" and form.files(name)):
            raise errors.InvalidField("this form field must be text, not a file", field=name, fix=f"use -F {name}=TEXT")
        if name not in (*UPLOADS, "input", "arguments") and not form.text(name):
            raise errors.InvalidField("this form field is empty", field=name, fix="send a value, or omit the field")
    _skips_missing(form)
    if not form.files("program"):
        raise errors.InvalidField("the form has no program", field="program", fix=AS_A_FORM)
    if not str(form.files("program")[0].filename).lower().endswith(SUFFIXES):
        fix = "add ;filename=main.py if it is a script; quorate run accepts other programs"
        raise errors.InvalidField(
            "the program's file name does not end like that of a script",
            field="program",
            limit=", ".join(SUFFIXES),
            fix=fix,
        )
    return form


def _skips_missing(form: Form) -> bool:
    """Return whether the form or query accepts a run that lacks files. Raise InvalidField for an unknown value."""
    if form.text(SKIP) not in ("", "yes"):
        fix = "send yes, or omit the field"
        raise errors.InvalidField("this field accepts only the value yes", field=SKIP, limit="yes", fix=fix)
    return bool(form.text(SKIP))


async def _fit_draft(client: Client, draft: Draft) -> Draft:
    fitted, found = await client.fit(draft)
    if found.error:
        fix = "run quorate quote to see who was left out, and why"
        if found.needed_micro:
            fix = f"pass -F budget={found.needed_micro} (micro-credits), or more"
        raise decode_error(found.error, found.detail, field="job", fix=fix)
    return fitted


async def cancel_run(client: Client, request: Request) -> Response:
    view = await client.cancel((await _find_job(client, request)).job)
    return await _describe_run(client, request, view)


# Reading results
# ----------------------------------------------------------------------------------------------------------------------


async def run_result(client: Client, request: Request) -> Response:
    wait_s = Form(request.query_params).number("wait")
    view = await _find_job(client, request)
    with suppress(TimeoutError):
        async with asyncio.timeout(wait_s):
            await client.wait_settled(view.job)
    return await _describe_run(client, request, await client.status(view.job))


async def run_output(client: Client, request: Request) -> Response:
    return Response((await _require_result(client, request)).decrypt(), headers=PRIVATE, media_type=BYTES)


async def run_file(client: Client, request: Request) -> Response:
    files = list_contents((await _require_result(client, request)).files())
    if (path := request.path_params["path"]) not in files:
        error = errors.UserError(
            f"the script did not create {path[:80]!r}",
            field="path",
            fix="choose one of the files that the result lists",
        )
        return refusal(error, HTTPStatus.NOT_FOUND)
    content = files[path]
    if isinstance(content, bytes):
        return Response(content, headers=PRIVATE, media_type=BYTES)
    assert isinstance(content.source, NodeSource)
    parts = content.source.stream(content.file)
    first = await asyncio.to_thread(next, parts)  # Read now, so that a failure can still set the HTTP status.
    headers = {**PRIVATE, "content-length": str(content.file.size_bytes)}
    return StreamingResponse(chain([first], parts), headers=headers, media_type=BYTES)


async def run_receipt(client: Client, request: Request) -> Response:
    view = await client.wait_settled((await _find_job(client, request)).job)
    return Response(to_json(await client.receipt(view.job)), headers=PRIVATE, media_type=JSON)


async def _find_job(client: Client, request: Request) -> JobView:
    """Return the requested job if it was uploaded as a form. The API key gives no access to its owner's other jobs."""
    view = await client.status(request.path_params["job"])
    origin = client.origin_of(view.job)
    if origin is None or origin.folder or not origin.script:
        raise errors.UnknownJob(
            "this job is not a script that was uploaded through a form",
            field="job",
            fix="open other jobs with quorate result",
        )
    return view


async def _require_result(client: Client, request: Request) -> Result:
    """Wait for the result, and raise if it failed, lacked files or was refuted: a raw response could not say so."""
    view = await _find_job(client, request)
    if view.refuted_by:
        fix = "run the job again; the description of this run still has the refuted output"
        raise errors.AlreadyRefuted(describe_refutation(view), field="job", fix=fix)
    result = await client.wait(view.job, final=False)
    if not result.ok:
        raise _failure(client, view, result, await client.logs(view.job))
    if lack := _find_lack(RunRecord(client.origin_of(view.job), result.read_runs()), request):
        raise lack
    return result.allow(SIMULATED_CLOCK)


def _find_lack(record: RunRecord, request: Request) -> errors.UserError | None:
    needed = record.name_acceptance()
    query = urlencode({SKIP: ["yes"] * len(needed.names), **needed.values}, doseq=True)
    record.accept(request.query_params.getlist("allow"), skips_missing=_skips_missing(Form(request.query_params)))
    fix = "start it again with -F 'file=@PATH;filename=PATH' for each file"
    return record.lack_error(fix, f"accept the result: add ?{query}")


def _failure(client: Client, view: JobView, result: Result, log: bytes) -> errors.JobFailed:
    origin = client.origin_of(view.job)
    is_native = origin is not None and origin.is_native
    return program_error(view, client.genesis.caps.limits, result.status, result.exit_code, log, is_native=is_native)


async def _describe_run(client: Client, request: Request, view: JobView) -> Response:
    shown = RunResult(job=view.job, state=view.state, paid_micro=view.paid_micro)
    if view.awaited or view.is_held or view.lacks_credits:
        shown = msgspec.structs.replace(shown, warnings=(view.wait_line,))
    elif view.has_result:
        shown = await _with_result(client, shown, view, request)
    elif view.ended:
        shown = msgspec.structs.replace(shown, error=str(error_without_result(view)))
    return Response(json_form.to_json(shown), HTTPStatus.OK if view.ended else HTTPStatus.ACCEPTED, PRIVATE, JSON)


async def _with_result(client: Client, shown: RunResult, view: JobView, request: Request) -> RunResult:
    result = (await client.result(view.job)).allow(SIMULATED_CLOCK)  # `_find_lack` decides that
    log = await client.logs(view.job)
    record = RunRecord(client.origin_of(view.job), result.read_runs())
    warnings = record.notes()
    if not result.ok and (lacked := record.lacked()):  # this may be why it failed
        warnings.insert(0, f"the script looked for {some(lacked)}, which the job did not have")
    if view.refuted_by:
        warnings.insert(0, describe_refutation(view))
    lack = _find_lack(record, request)
    failure = lack if result.ok else _failure(client, view, result, log)
    files = {} if failure else list_contents(result.files())
    accepted = urlencode([pair for pair in request.query_params.multi_items() if pair[0] in ACCEPTS])
    url, query = _url(request, view.job), f"?{accepted}" if accepted else ""
    is_voted = view.proof != DEFAULT_FOR_ONE and view.agreed > 1  # as in the SDKs, a random rerun is not a vote
    output = None
    if view.votes_on_files:
        warnings.append(SHOWN["named_files"])
    elif not lack:
        with suppress(UnicodeDecodeError):
            output = result.decrypt().decode()
    return msgspec.structs.replace(
        shown,
        ok=not failure,
        error=str(failure or ""),
        exit_code=result.exit_code if result.ok or result.exit_code else None,
        output=output,
        log=log.decode(errors="replace"),
        files=tuple(
            ResultFile(path, measure_content(data), f"{url}/files/{quote(path)}{query}") for path, data in files.items()
        ),
        voted=is_voted,
        vote=view.vote_line if is_voted else NO_VOTE,
        warnings=tuple(warnings),
        refuted_by=view.refuted_by,
    )


def _url(request: Request, job: str) -> str:
    return f"http://{request.url.netloc}{RUNS}/{job}"
