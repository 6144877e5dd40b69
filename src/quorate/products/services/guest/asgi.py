"""Calls an ASGI app, and gives its reply as CGI. Source: ASGI 3.0, with its protocols HTTP 2.3 and lifespan 2.0."""

from __future__ import annotations

import asyncio
import inspect
import sys
from typing import Any

from .event_loop import LOOP, WAITS_FOR_EVER
from .failures import Unsupported
from .wsgi import cgi_reply

Event = dict[str, Any]
_NO_TIMERS = "a task of the app's start waits for a time, but nothing runs between requests; do that work with --every"


def is_asgi(app: Any) -> bool:
    if inspect.iscoroutinefunction(app) or inspect.iscoroutinefunction(type(app).__call__):
        return True
    try:
        return list(inspect.signature(app).parameters)[1:] == ["receive", "send"]
    except (TypeError, ValueError):
        return False


class Server:
    """Runs the app's startup. Its shutdown never comes, as each request begins from the memory after the startup."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self.state: dict[str, Any] = {}
        events, answers = asyncio.Queue[Event](), asyncio.Queue[Event]()
        events.put_nowait({"type": "lifespan.startup"})
        scope = {"type": "lifespan", "asgi": {"version": "3.0", "spec_version": "2.0"}, "state": self.state}
        self._lifespan = task = asyncio.ensure_future(app(scope, events.get, answers.put), loop=LOOP)
        LOOP.run_until(lambda: (task.done() or answers.qsize()) and LOOP.is_idle())
        # An app that raises without an answer knows no lifespan, and is served all the same.
        fault = task.exception() if task.done() else None
        if answers.empty() and not task.done():
            raise Unsupported("the startup of the app waits for something that never comes; let it return")
        if answers.qsize() and (answer := answers.get_nowait())["type"] == "lifespan.startup.failed":
            raise fault or RuntimeError(f"the startup failed: {answer.get('message', '')}")
        if LOOP.has_timers():
            raise Unsupported(_NO_TIMERS)

    def call(self, variables: dict[str, str], body: bytes, reply_bytes_max: int) -> bytes:
        """Tasks that the request has started run to their end too, as part of it."""
        events, reply = asyncio.Queue[Event](), _Reply()
        events.put_nowait({"type": "http.request", "body": body, "more_body": False})
        scope = _scope(variables) | {"state": dict(self.state)}
        task = asyncio.ensure_future(self._app(scope, events.get, reply.send), loop=LOOP)
        LOOP.run_until(lambda: task.done() or len(reply.body) > reply_bytes_max)
        if len(reply.body) > reply_bytes_max:
            return cgi_reply(reply.head, bytes(reply.body))  # the member refuses it
        if not task.done() and not reply.is_complete:
            raise Unsupported(WAITS_FOR_EVER)
        events.put_nowait({"type": "http.disconnect"})
        LOOP.run_until(lambda: False)
        if not task.done():
            raise Unsupported(WAITS_FOR_EVER)
        if (fault := task.exception()) and reply.is_complete and reply.head[0].startswith("Status: 4"):
            sys.excepthook(type(fault), fault, fault.__traceback__)  # Starlette raises what a handler has answered
        elif fault or not reply.is_complete:
            raise fault or ValueError("the app returned before the end of its reply")
        return cgi_reply(reply.head, bytes(reply.body))


class _Reply:
    def __init__(self) -> None:
        self.head: list[str] = []
        self.body = bytearray()
        self.is_complete = False

    async def send(self, event: Event) -> None:
        if self.is_complete or event["type"] != ("http.response.body" if self.head else "http.response.start"):
            raise RuntimeError(f"the event {event['type']} is out of order")
        if not self.head:
            headers = [b": ".join(pair).decode("latin-1") for pair in event.get("headers", ())]
            self.head = [f"Status: {int(event['status'])}", *headers]
            return
        self.body += event.get("body", b"")
        self.is_complete = not event.get("more_body")
        if not self.is_complete:
            await asyncio.sleep(0)  # lets the server end an endless reply


def _scope(variables: dict[str, str]) -> Event:
    headers = [
        (name.removeprefix("HTTP_").replace("_", "-").lower().encode(), value.encode("latin-1"))
        for name, value in variables.items()
        if name.startswith(("HTTP_", "CONTENT_"))
    ]
    return {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.3"},
        "http_version": "1.1",
        "method": variables["REQUEST_METHOD"],
        "scheme": "https" if variables["HTTPS"] == "on" else "http",
        "path": variables["PATH_INFO"].encode("latin-1").decode(errors="replace"),
        "raw_path": variables["REQUEST_URI"].partition("?")[0].encode("latin-1"),
        "query_string": variables["QUERY_STRING"].encode("latin-1"),
        "root_path": "",
        "headers": headers,
        "client": (variables["REMOTE_ADDR"], 0),
        "server": (variables["SERVER_NAME"], int(variables["SERVER_PORT"])),
        "extensions": {},
    }
