"""Prepares the Python in which the app is imported: its paths, and what is changed in libraries."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import os
import site
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any

from ....guest import for_django, migration
from ....guest.adapters import ADAPTERS as WASM_ADAPTERS
from ....guest.paths import PACKAGES, PROJECT, is_own
from . import asgi, late_changes, network, processes, threads

_SERVERS = ("bottle", "flask.app", "quart.app", "uvicorn", "waitress")
ADAPTERS: dict[str, Callable[[Any], None]] = {
    **{name: WASM_ADAPTERS[name] for name in (*_SERVERS, "numpy.random")},
    **dict.fromkeys(("MySQLdb", "mariadb", "psycopg2", "pymssql", "pyodbc"), network.watch_driver),
    "aiosqlite.core": threads.adapt_aiosqlite,
    "anyio.to_thread": threads.adapt_anyio,
    "multiprocessing.pool": processes.watch_pools,
    "pymongo": network.refuse_mongodb,
}
"""Each follows the import of its module."""


def install(entry: str) -> None:
    """Put the project first on the path, as a server does, and the standard library before all packages."""
    os.chdir(PROJECT)
    os.environ["PWD"] = os.getcwd()
    folders = [os.path.abspath(folder) for folder in (*os.environ.get("PYTHONPATH", "").split(":"), ".")]
    runtime = [path for path in sys.path if path.startswith("/usr")]
    standard = [path for path in runtime if "site-packages" not in path]
    sys.path[:] = dict.fromkeys([*folders, *standard, PACKAGES.rstrip("/"), *runtime])
    site.addsitedir(PACKAGES)
    sys.argv[:] = [entry.partition(":")[0] + ".py"]
    # Libraries take a main module without a file for a prompt: python-dotenv then misses a .env beside its caller.
    # This file has no code, because multiprocessing may run it again.
    sys.modules["__main__"].__file__ = os.path.join(os.path.dirname(__file__), "__init__.py")
    sys.dont_write_bytecode = True
    _install_adapters()
    # Entries name this module as they do in edition 2.
    package = __name__.partition(".")[0]
    sys.modules[f"{package}.for_django"] = for_django
    vars(migration).update(wait_for=_wait_for, with_stand_ins=contextlib.nullcontext, as_in_thread=_call_outside_loop)


def _install_adapters() -> None:
    loader: Any = SourceFileLoader
    execute = loader.exec_module

    def execute_and_adapt(self: SourceFileLoader, module: ModuleType) -> None:
        with late_changes.watch_module(self.name, self.path):
            execute(self, module)
        if self.name in ADAPTERS and not is_own(self.path):
            ADAPTERS[self.name](module)

    loader.exec_module = execute_and_adapt


def _wait_for(awaitable: Any) -> Any:
    """Quart's migration runs in a thread beside the loop, which then needs a loop of its own."""
    if not asgi.get_loop().is_running():
        return asgi.wait_for(awaitable)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        return loop.run_until_complete(awaitable)


def _call_outside_loop(function: Callable[[], None]) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(contextvars.copy_context().run, function).result()
