"""Builds the HTTP response for an error."""

from __future__ import annotations

from http import HTTPStatus

import msgspec
from starlette.responses import Response

from quorate.api import error_codes
from quorate.api.http_forms import PRIVATE
from quorate.model.serialization.json_form import to_json


def refusal(error: Exception, status: int = 0) -> Response:
    """Return the response for an error. Pass `status` if HTTP has a more specific one than the error's class."""
    problem = error_codes.problem_of(error)
    problem = msgspec.structs.replace(problem, status=status or problem.status)
    headers = dict(PRIVATE)
    if problem.status == HTTPStatus.UNAUTHORIZED:
        headers["WWW-Authenticate"] = "Bearer"
    if problem.status == HTTPStatus.TOO_MANY_REQUESTS:
        headers["Retry-After"] = str(max(1, problem.retry_after_s))
    return Response(to_json(problem), problem.status, headers, error_codes.MEDIA_TYPE)


def raw_error_response(error: Exception) -> bytes:
    """Return the raw bytes of an error response, for a connection that is closed before its request is complete."""
    response = refusal(error)
    first = f"HTTP/1.1 {response.status_code} {HTTPStatus(response.status_code).phrase}".encode()
    return b"\r\n".join([first, *map(b": ".join, response.raw_headers), b"connection: close", b"", response.body])
