"""Runs what `--migrate` names: a script, a function (also async), a call with arguments, or a command of click."""

from __future__ import annotations

import ast
import contextlib
import importlib
import inspect
import os
import runpy
import sqlite3
import sys
from typing import Any

from . import file_use
from .event_loop import as_in_thread, wait_for
from .failures import Unsupported
from .loading import is_a, own_modules, replaced, with_stand_ins
from .open_files import is_uncommitted, open_connections
from .paths import PROJECT


def migrate(named: str, app: Any, earlier: list[sqlite3.Connection]) -> None:
    """`earlier` are the connections of the import."""
    later = file_use.hold_connections()
    app = _framework_app(app)

    def run() -> None:
        try:
            if inspect.isawaitable(result := _call(named, app)):
                wait_for(result)
        except SystemExit as end:
            if end.code:
                raise
        # Inside the app's context, whose end would roll back in silence.
        connections = open_connections([*earlier, *later])
        if _has_unsaved(app) or any(map(is_uncommitted, connections)):
            raise Unsupported(f"the migration {named} ends without a commit; call commit() at its end")

    async def run_in_quart() -> None:
        async with app.app_context():
            as_in_thread(run)

    with with_stand_ins(), app.app_context() if is_a(app, "flask", "Flask") else contextlib.nullcontext():
        if is_a(app, "quart", "Quart"):
            wait_for(run_in_quart())
        else:
            run()


def _has_unsaved(app: Any) -> bool:
    session = getattr(getattr(app, "extensions", {}).get("sqlalchemy"), "session", None)
    return session is not None and bool(session.new or session.deleted or any(map(session.is_modified, session.dirty)))


def _framework_app(app: Any) -> Any:
    """What is served may be a middleware around it."""
    variables = [value for module in own_modules().values() for value in vars(module).values()]
    candidates = (app, *getattr(app, "__dict__", {}).values(), *variables)
    return next((one for one in candidates if is_a(one, "flask", "Flask") or is_a(one, "quart", "Quart")), app)


def _call(named: str, app: Any) -> Any:
    if named.endswith(".py"):
        with replaced(sys, "path", [os.path.dirname(PROJECT + named), *sys.path]):
            return runpy.run_path(PROJECT + named, run_name="__main__")
    module, _, expression = named.partition(":")
    names = vars(importlib.import_module(module))
    commands = getattr(getattr(app, "cli", None), "commands", {})
    # A factory defines its commands inside, where no module has them.
    found = None if expression in names else commands.get(expression) or commands.get(expression.replace("_", "-"))
    if found is None:
        found = eval(expression, names)
        if isinstance(ast.parse(expression, mode="eval").body, ast.Call):
            return found
    if is_a(found, "click", "Command"):
        return found.main([], expression, obj=_script_info(app))
    if not callable(found) or inspect.isgeneratorfunction(found) or inspect.isasyncgenfunction(found):
        raise Unsupported(f"the migration {named} is no plain function; name one, as in --migrate db:init_db")
    required = [one.name for one in inspect.signature(found).parameters.values() if one.default is one.empty]
    return found(app) if required == ["app"] else found()


def _script_info(app: Any) -> Any:
    for module, name in (("flask", "Flask"), ("quart", "Quart")):
        if is_a(app, module, name):
            return importlib.import_module(f"{module}.cli").ScriptInfo(create_app=lambda *_: app)
    return None
