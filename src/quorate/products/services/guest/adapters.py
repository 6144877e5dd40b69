"""What is changed in libraries that start threads or servers of their own. Each adapter follows its module's import."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import for_flask_sqlalchemy, randomness
from .event_loop import as_in_thread, wait_for


def _nothing(*_: Any, **__: Any) -> None:
    """Stands for the start of a server or of an idle thread."""


def _anyio_to_thread(module: Any) -> None:
    async def run_sync(function: Any, *arguments: Any, **_: Any) -> Any:
        await asyncio.sleep(0)
        return as_in_thread(contextvars.copy_context().run, function, *arguments)

    module.run_sync = run_sync


def _anyio_from_thread(module: Any) -> None:
    async def called(function: Any, *arguments: Any) -> Any:
        return function(*arguments)

    module.run = lambda function, *arguments, **_: wait_for(function(*arguments))
    module.run_sync = lambda *call, **_: wait_for(called(*call))


def _asgiref(module: Any) -> None:
    async def to_async(wrapper: Any, /, *arguments: Any, **named: Any) -> Any:
        return as_in_thread(wrapper.func, *arguments, **named)

    def to_sync(wrapper: Any, /, *arguments: Any, **named: Any) -> Any:
        context = contextvars.copy_context()
        try:
            return as_in_thread(wait_for, wrapper.awaitable(*arguments, **named), context)
        finally:
            for variable, value in context.items():
                variable.set(value)

    module.SyncToAsync.__call__ = to_async
    module.AsyncToSync.__call__ = to_sync


def _aiosqlite(module: Any) -> None:
    """Its queue does each piece of work as it arrives."""

    def work(item: Any) -> None:
        if not isinstance(item, tuple):  # the sign to stop
            return
        future, function = item
        try:
            result = function()
        except Exception as fault:
            future.set_exception(fault)
        else:
            if future:
                future.set_result(result)

    module.SimpleQueue = module.Queue = lambda: SimpleNamespace(put_nowait=work)
    module.Thread = lambda **_: SimpleNamespace(start=_nothing, join=_nothing)
    module.Connection.start = _nothing  # before 0.22, the connection is the thread


def _django_shortcuts(module: Any) -> None:
    """Django 3.2 takes the place of older ones, which had this function."""
    vars(module).setdefault("render_to_response", lambda *given, **named: module.render(None, *given, **named))


ADAPTERS: dict[str, Callable[[Any], None]] = {
    "aiosqlite.core": _aiosqlite,
    "anyio.from_thread": _anyio_from_thread,
    "anyio.to_thread": _anyio_to_thread,
    "asgiref.sync": _asgiref,
    "bottle": lambda module: setattr(module, "run", _nothing),
    "django.shortcuts": _django_shortcuts,
    "flask.app": lambda module: setattr(module.Flask, "run", _nothing),
    "flask_sqlalchemy": for_flask_sqlalchemy.adapt,
    "numpy.random": randomness.watch_numpy,
    "quart.app": lambda module: setattr(module.Quart, "run", _nothing),
    "uvicorn": lambda module: setattr(module, "run", _nothing),
    "waitress": lambda module: setattr(module, "serve", _nothing),
}
