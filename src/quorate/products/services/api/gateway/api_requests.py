"""Handles an HTTP request to a service that arrives through the node's API, with the same checks as a gateway."""

from __future__ import annotations

import contextlib

from quorate.errors import InvalidField
from quorate.model.services import web
from quorate.model.services.service_api import ServiceVisit
from quorate.products.services.api.gateway.http_filter import message_of, refusal_of, request_of
from quorate.products.services.rules.backend import Backend
from quorate.products.services.rules.slot_execution import UNDONE_HEADER

NUMBER_HEADER = "quorate-message"  # the reply header with the sequence number of the service's message


async def reply_to(backend: Backend, visit: ServiceVisit) -> web.WebReply:
    """Return the whole reply. If the request became a *message* (one that may change state), add its number."""
    asked = visit.request
    if not asked.target.isascii() or not asked.target.isprintable() or " " in asked.target:
        raise InvalidField(
            f"{asked.target[:70]!a} is not a valid request path",
            field="path",
            limit="ASCII without spaces",
            fix="percent-encode other characters, such as %20 for a space",
        )
    headers = [(one.name.encode(), one.value.encode()) for one in asked.headers]
    headers += [] if web.header_of(asked, "host") else [(b"host", f"{visit.name}.localhost".encode())]
    if refusal := refusal_of(asked.method, asked.target, headers):
        return refusal
    if web.is_own_path(asked.target):
        return web.sentence(404, f"paths under {web.OWN_PATHS} are reserved for the gateway")
    request, mark = request_of(asked.method, asked.target, headers, asked.body, "http")
    if request.method in web.READING_METHODS:
        served = await backend.read(visit.name, request, mark)
    else:
        served = await backend.send(visit.name, message_of(request, visit.nonce))
    body = bytearray(served.reply.body)
    if served.rest is not None:
        async with contextlib.aclosing(served.rest) as parts:
            async for part in parts:
                body += part
                if len(body) > web.READ_REPLY_BYTES_MAX:
                    break
    if len(body) > web.READ_REPLY_BYTES_MAX:
        return web.sentence(
            502, f"the file is larger than {web.READ_REPLY_BYTES_MAX:,} bytes: request it from a gateway instead"
        )
    kept = [one for one in served.reply.headers if not one.name.lower().startswith("quorate-")][: web.HEADERS_MAX - 1]
    kept += [UNDONE_HEADER] if served.number is not None and UNDONE_HEADER in served.reply.headers else []
    kept += [] if served.number is None else [web.WebHeader(NUMBER_HEADER, str(served.number))]
    return web.WebReply(served.reply.status, tuple(kept), bytes(body))
