"""Watches memory that the import's snapshot lacks: modules that a request imports, and the environment."""

from __future__ import annotations

import atexit
import contextlib
import hashlib
import os
import random
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

from ....guest import randomness
from ....guest.paths import is_own
from ....guest.variables import Change, Variables, may_forget

_ENVIRON_MODULES = ("os", "collections.abc", "_collections_abc")
_is_serving = False
_imported: list[Variables] = []
_environment: dict[bytes, str | None] = {}
"""The former values of what the project's code has set in this request."""


class _Imports(threading.local):
    """The modules that this thread is importing, each with the count of its draws. A library's name is empty."""

    def __init__(self) -> None:
        self.stack: list[list[Any]] = []


_imports = _Imports()


def install() -> None:
    """Watch random bytes, the environment and `atexit`."""
    draw, register = os.urandom, atexit.register
    release_seed = draw(32)

    def urandom(size: int, /) -> bytes:
        if not (_imports.stack and (place := _imports.stack[-1])[0]):
            return draw(size)
        place[1] += 1
        return hashlib.shake_256(release_seed + repr(place).encode()).digest(size)

    def register_and_tell(function: Any, /, *arguments: Any, **named: Any) -> Any:
        if is_own(file := sys._getframe(1).f_code.co_filename):
            print(f"quorate: {file} uses atexit, but shutdown code never runs; save data before the reply")
        return register(function, *arguments, **named)

    vars(os).update(urandom=urandom, putenv=_note_variable(os.putenv), unsetenv=_note_variable(os.unsetenv))
    vars(random)["_urandom"] = urandom
    vars(atexit)["register"] = register_and_tell


def begin_request() -> None:
    """Treat all further imports as late."""
    global _is_serving
    _is_serving = True


@contextlib.contextmanager
def watch_module(name: str, path: str) -> Iterator[None]:
    """Enclose the code of a module. A server would run it once, so a key that it draws is the same in each request."""
    if not _is_serving:
        yield
        return
    _imports.stack.append([name if is_own(path) else "", 0])
    state = random.getstate() if is_own(path) else None
    try:
        if state:
            random.seed(os.urandom(32))
        yield
    finally:
        _imports.stack.pop()
        if state:
            random.setstate(state)
    if state and not any(outer for outer, _ in _imports.stack):
        randomness.seed_numpy()
        _imported.append(Variables({}))


def add_changes(changes: list[Change]) -> list[Change]:
    """Return `changes` together with those that only this module has seen."""
    found = {change.name: change for variables in _imported for change in variables.changes()}
    for key, before in _environment.items():
        name = f"os.environ.{os.fsdecode(key)}"
        if os.environ.get(os.fsdecode(key)) != before and not may_forget(name):
            found[name] = Change(name, "assigned")
    return list((found | {change.name: change for change in changes}).values())


def _note_variable(function: Callable[..., None]) -> Callable[..., None]:
    """Libraries and imports set variables to configure themselves, and do so again in each request."""

    def change(key: Any, *value: Any) -> None:
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__") in _ENVIRON_MODULES:
            frame = frame.f_back
        if _is_serving and not _imports.stack and is_own(frame.f_code.co_filename):
            _environment.setdefault(os.fsencode(key), os.environ.get(os.fsdecode(key)))
        function(key, *value)

    return change
