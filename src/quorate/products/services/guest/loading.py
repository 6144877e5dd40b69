"""Imports the app as a server does, and can do so again in the same Python."""

from __future__ import annotations

import ast
import builtins
import contextlib
import importlib
import logging
import os
import re
import sys
from collections.abc import Iterator
from functools import cache
from importlib.machinery import SourceFileLoader
from types import CodeType, ModuleType
from typing import Any

from .adapters import ADAPTERS
from .failures import Unsupported
from .paths import PACKAGES, PROJECT, is_own
from .stand_ins import lenient_import

_SERVER_CALLS = ("run", "serve", "run_simple", "run_server")
_SERVER_WORDS = ("app", "application", "bottle", "uvicorn", "host", "port", "debug")
_lasting: set[str] = set()
_forgotten: list[object] = []
"""They stay alive: their finalizers would close or write files."""


def install(entry: str) -> None:
    os.chdir(PROJECT.rstrip("/"))  # `getcwd` would keep the slash
    os.environ["PWD"] = os.getcwd()
    folders = [os.path.abspath(folder) for folder in (*os.environ.get("PYTHONPATH", "").split(":"), ".")]
    runtime = [path for path in sys.path if path.startswith("/usr")]
    sys.path[:] = dict.fromkeys([*folders, PACKAGES.rstrip("/"), *runtime])
    sys.argv[:] = [entry.partition(":")[0] + ".py"]
    _lasting.update(sys.modules)
    loader: Any = SourceFileLoader
    execute = loader.exec_module

    def execute_and_adapt(self: SourceFileLoader, module: ModuleType) -> None:
        execute(self, module)
        if self.name in ADAPTERS and not is_own(self.path):
            ADAPTERS[self.name](module)

    loader.get_code = cache(loader.get_code)  # loaders of one file are equal
    loader.exec_module = execute_and_adapt


@contextlib.contextmanager
def replaced(owner: object, name: str, value: object) -> Iterator[None]:
    before = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        setattr(owner, name, before)


def with_stand_ins() -> contextlib.AbstractContextManager[None]:
    return replaced(builtins, "__import__", lenient_import)


def import_app(entry: str) -> Any:
    name, _, expression = entry.partition(":")
    module = importlib.import_module(name)
    if is_own(path := _path_of(module)) and path.endswith(".py"):
        exec(_before_server(path, expression.partition("(")[0]), vars(module))
    app = eval(expression, vars(module))
    if not callable(app):
        raise Unsupported(f"{entry} is no WSGI or ASGI app, but of type {type(app).__name__}; name the app")
    if is_a(app, "flask", "Flask"):
        _start_flask(app)
    return app


def _start_flask(app: Any) -> None:
    if 500 not in app.error_handler_spec.get(None, ()):
        app.config["PROPAGATE_EXCEPTIONS"] = True
    while getattr(app, "before_first_request_funcs", None):  # each request would count as the first
        with app.test_request_context():
            function = app.before_first_request_funcs.pop(0)
            if hasattr(app, "ensure_sync"):  # Flask 1 has no asynchronous handlers
                function = app.ensure_sync(function)
            function()


def is_a(value: object, module: str, name: str) -> bool:
    """Does not import the library, nor wake a proxy."""
    return issubclass(type(value), getattr(sys.modules.get(module), name, ()))


def own_modules() -> dict[str, ModuleType]:
    return {name: module for name, module in list(sys.modules.items()) if is_own(_path_of(module))}


def forget_modules(*, with_packages: bool) -> None:
    for name, module in [pair for pair in sys.modules.items() if pair[0] not in _lasting]:
        path = _path_of(module)
        if is_own(path) or (with_packages and path.startswith(PACKAGES)):
            _forgotten.append(sys.modules.pop(name))
    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        if isinstance(logger, logging.Logger):
            _forgotten.append(logger.handlers)
            logger.handlers = [one for one in logger.handlers if isinstance(one, logging.NullHandler)]


def _path_of(module: object) -> str:
    names = getattr(module, "__dict__", {})
    folders = getattr(names.get("__path__"), "_path", None) or [""]  # of a package without __init__.py
    return str(names.get("__file__") or folders[0])


@cache
def _before_server(path: str, app_name: str) -> CodeType:
    """What `python app.py` does before it starts its server, such as making the tables."""
    with open(path, "rb") as file:
        statements = ast.parse(file.read()).body
    for node in statements:
        is_main = isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'"
        if isinstance(node, ast.If) and is_main and _cut_server(node.body, app_name):
            return compile(ast.Module(node.body, []), path, "exec", dont_inherit=True)
    return compile("", path, "exec")


def _cut_server(block: list[ast.stmt], app_name: str) -> bool:
    """Takes the start of a server off the end of the block, and says whether there was one."""
    last = block[-1]
    if isinstance(last, (ast.With, ast.Try)):
        if isinstance(last, ast.Try):
            last.orelse, last.finalbody = [], [ast.copy_location(ast.Pass(), last)]  # they follow the server's end
        return _cut_server(last.body, app_name)
    if isinstance(last, ast.If):
        return any([_cut_server(branch, app_name) for branch in (last.body, last.orelse) if branch])  # noqa: C419 - cuts both
    if not isinstance(last, ast.Expr) or not _starts_server(last.value, app_name):
        return False
    block[-1] = ast.copy_location(ast.Pass(), last)
    return True


def _starts_server(call: ast.expr, app_name: str) -> bool:
    if not isinstance(call, ast.Call):
        return False
    function = ast.unparse(call.func)
    if function in ("asyncio.run", "anyio.run", "trio.run", "subprocess.run"):
        return any(_starts_server(inner, app_name) for inner in call.args)
    words = set(re.findall(r"\w+", ast.unparse(call)))
    return function.rpartition(".")[2] in _SERVER_CALLS and not words.isdisjoint((app_name, *_SERVER_WORDS))
