"""One import of the app, with all that it has left in memory, and the check that a request loses nothing of it."""

from __future__ import annotations

import os
import sys
from functools import partial
from typing import Any

from . import asgi, file_use, loading, randomness, wsgi
from .failures import Unsupported
from .open_files import OpenFiles, changes_of, is_uncommitted
from .paths import is_own
from .variables import Change, Variables, may_forget
from .warm_up import warm_up


class ImportedApp:
    """If the import has failed, `fault` says why. Its files are closed until `files.reopen()`."""

    def __init__(self, entry: str, *, is_for_image: bool = False, is_compared: bool = True) -> None:
        self.app: Any = None
        self.fault: BaseException | None = None
        self._roots: dict[str, Any] = {}
        try:
            with loading.with_stand_ins(), randomness.of_import(), file_use.closely() as self.use:
                self._import(entry)
        except BaseException as fault:
            self.fault = fault
        use, warming = self.use, file_use.begin()
        # These may hold what it has learnt of a database without reading rows: that it exists, or its columns.
        self.contents = Variables(self._roots).plain_values() if is_compared and use.databases else []
        if is_for_image:
            with loading.with_stand_ins():
                warm_up(self.app)
            use.read |= {path for path in warming.read if os.path.isfile(path)}  # templates
        self.modules = set(loading.own_modules())
        self.files = OpenFiles(use.read | use.written | use.databases | warming.written)
        use.databases |= self.files.database_paths
        self.variables = Variables(self._roots)
        self.inputs = self.present_inputs() if is_for_image else {}

    def _import(self, entry: str) -> None:
        self._roots["app"] = self.app = loading.import_app(entry)
        if asgi.is_asgi(self.app):
            server = asgi.Server(self.app)
            self._roots["state"] = server.state
            self.call = server.call
        else:
            self.call = partial(wsgi.call, self.app)

    def present_inputs(self) -> dict[str, object]:
        return {path: content for path, content in self.use.inputs().items() if path not in self.files.logs}

    def has_effects(self) -> bool:
        """Whether it may have done more to the state than to make folders and open logs."""
        return any(map(is_own, self.use.databases | (self.use.written - self.files.logs)))

    def has_websockets(self) -> bool:
        if loading.is_a(self.app, "starlette.applications", "Starlette"):
            return any(loading.is_a(route, "starlette.routing", "WebSocketRoute") for route in self.app.routes)
        if loading.is_a(self.app, "quart", "Quart"):
            return any(rule.websocket for rule in self.app.url_map.iter_rules())
        return any(name in sys.modules for name in ("channels", "flask_sock", "socketio"))

    def check_databases(self, use: file_use.FileUse) -> None:
        """Raises Unsupported if rows were written that will not be kept."""
        for connection, path, changes in self.files.databases:
            if changes_of(connection) in (changes, None):
                continue
            if not path or path.startswith("/tmp/"):
                _refuse(path or ":memory:", "the database")
            elif is_uncommitted(connection):
                raise Unsupported("the app wrote to its database without a commit; call commit() before the reply")
        # A name from `tempfile` is meant to go.
        named = {path for path in use.databases if path.startswith("/tmp/") and not path.startswith("/tmp/tmp")}
        for path in sorted(named | ((use.databases | use.written) & self.files.temporary.keys())):
            if file_use.is_changed(path) and path not in self.files.logs:
                _refuse(path, "the file")

    def check_request(self, use: file_use.FileUse, method: str) -> bool:
        """Says whether an import would now give other memory. Raises Unsupported if the request's data is lost."""
        self.check_databases(use)
        written = use.written | use.folders | set(filter(file_use.is_changed, self.files.updated))
        file_use.begin()  # what is read from here on is not the request's
        may_differ = any(map(is_own, written)) or not use.databases.isdisjoint(self.inputs)
        is_outdated = bool(self.inputs) and may_differ and self.present_inputs() != self.inputs
        if not (changes := self.variables.changes()):
            return is_outdated
        refuse_advanced(changes)
        databases = use.databases | self.files.database_paths
        has_written_rows = any(map(file_use.is_changed, databases))
        if is_outdated or written & self.use.read or (has_written_rows and self.use.has_read_rows):
            return True
        has_saved = has_written_rows or any(not path.startswith("/tmp/") for path in written - self.files.logs)
        is_only_copy = method not in ("GET", "HEAD", "OPTIONS") and not has_saved
        for change in changes:
            _report(change, is_only_copy=is_only_copy, may_be_loaded=bool(databases or use.read))
        return False


def refuse_advanced(changes: list[Change]) -> None:
    """Whatever else the request has saved, the next one would get the same item, even after a new import."""
    for change in changes:
        if change.how == "advanced":
            _refuse(change.name, "the iterator or random generator")


def _report(change: Change, *, is_only_copy: bool, may_be_loaded: bool) -> None:
    if is_only_copy and (change.how == "in place" or (change.how == "assigned" and not may_be_loaded)):
        _refuse(change.name, "the variable")
    print(f"quorate: {_forgets(change.name, 'the variable')}")


def _refuse(name: str, kind: str) -> None:
    if not may_forget(name):
        raise Unsupported(_forgets(name, kind))


def _forgets(name: str, kind: str) -> str:
    fix = f"keep data in a file or database of the project's folder, or accept that with --env QUORATE_FORGET={name}"
    return f"the app changed {kind} {name}, which is forgotten after each request; {fix}"
