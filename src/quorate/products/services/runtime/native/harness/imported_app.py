"""The import of the app, with all that it has left in memory, and the check that a request loses nothing of it."""

from __future__ import annotations

import asyncio
import gc
import os
from functools import partial
from pathlib import Path
from typing import Any

from ....guest import imported_app as shared
from ....guest import loading, randomness, wsgi
from ....guest.asgi import is_asgi
from ....guest.failures import Unsupported
from ....guest.open_files import changes_of, is_uncommitted
from ....guest.variables import Variables
from . import asgi, file_use, late_changes, threads
from .inputs import ImportInputs
from .native_reads import NativeReads
from .open_files import OpenFiles, has_new_rows_in_memory, has_new_uncommitted_rows
from .warm_up import warm_up

_UNCOMMITTED = "the app wrote to its database without a commit; call commit() before the reply"


class ImportedApp:
    """Raises what the import raises. Only a template has `reads`, is warmed up, and can `serve`."""

    def __init__(self, entry: str, reads: NativeReads | None = None) -> None:
        asyncio.set_event_loop(asgi.get_loop())
        with randomness.of_import(), file_use.watch_import() as self.use:
            roots = self._import(entry)
            threads.finish(is_import=True)
        if reads:
            warming = file_use.begin()
            warm_up(self.app)
            self.use.read |= {path for path in warming.read if os.path.isfile(path)}  # templates
            self.use.headers |= warming.headers
            reads.finish(self.use)
        gc.collect()
        objects = gc.get_objects()
        self.files = OpenFiles(objects)
        self.use.databases |= self.files.database_paths
        self._temporary = {str(path) for path in Path("/tmp").rglob("*")}
        if reads:
            file_use.empty_logs(self.use.databases)
            self._connections = threads.renew_pools(objects)
            self._variables = Variables(roots)
            self.inputs = ImportInputs(self.use)

    def _import(self, entry: str) -> dict[str, Any]:
        self.app = loading.import_app(entry)
        if not is_asgi(self.app):
            self._call = partial(wsgi.call, self.app)
            return {"app": self.app}
        server = asgi.Server(self.app)
        self._call = partial(server.call)
        return {"app": self.app, "state": server.state}

    def has_websockets(self) -> bool:
        """Say whether the app seems to take WebSockets."""
        app: Any = self
        return shared.ImportedApp.has_websockets(app)

    def serve(self, variables: dict[str, str], body: bytes, reply_bytes_max: int) -> bytes:
        """Return the reply as CGI. Raises Unsupported if data of the request would be lost."""
        self.files.rewind()
        threads.revive_connections(self._connections)
        late_changes.begin_request()
        use = file_use.begin()
        reply = self._call(variables, body, reply_bytes_max)
        if reply.startswith(b"Status: 500"):
            return reply
        threads.finish(is_import=False)
        self.save(use)
        if use.has_memory_database and has_new_rows_in_memory():
            shared._refuse(":memory:", "the database")
        if use.databases and has_new_uncommitted_rows():
            raise Unsupported(_UNCOMMITTED)
        self._check_temporary_files(use)
        self._check_variables(use, variables["REQUEST_METHOD"])
        return reply

    def save(self, use: file_use.FileUse) -> None:
        """Write out what the process still holds. Raises Unsupported if something was written that will not be kept."""
        file_use.begin()  # what is read from here on is not the app's
        self.files.flush(with_new=bool(use.written))
        for connection, path, changes in self.files.databases:
            if changes_of(connection) in (changes, None):
                continue
            if not path or path.startswith("/tmp/"):
                shared._refuse(path or ":memory:", "the database")
            elif is_uncommitted(connection):
                raise Unsupported(_UNCOMMITTED)
        file_use.empty_logs(use.databases | self.use.databases)
        lost = (use.written & self._temporary) - self.files.logs
        # A cache may forget, and sessions have a sentence of their own.
        lost = {path for path in lost if "cache" not in path.lower() and os.path.dirname(path) not in use.stores}
        if any(path.startswith("/tmp/") for path in use.databases):
            changed = [path for path in use.find_changed_databases() if os.path.exists(path)]
            # A name from `tempfile` is meant to go.
            lost |= {path for path in changed if path.startswith("/tmp/") and not path.startswith("/tmp/tmp")}
            lost |= self._temporary.intersection(changed)
        for path in sorted(lost):
            shared._refuse(path, "the file")

    def _check_temporary_files(self, use: file_use.FileUse) -> None:
        for path in filter(os.path.exists, sorted(use.stores - self.files.logs)):
            shared._refuse(path, "the folder of sessions" if os.path.isdir(path) else "the file")
        named = (path for path in use.written - self.files.logs if not path.startswith("/tmp/tmp"))
        for path in sorted(path for path in named if path.startswith("/tmp/") and os.path.exists(path))[:1]:
            print(f"quorate: the app left the file {path}, but /tmp is forgotten after each request")

    def _check_variables(self, use: file_use.FileUse, method: str) -> None:
        if not (changes := late_changes.add_changes(self._variables.changes())):
            return
        shared.refuse_advanced(changes)
        if use.written & self.use.read or self.inputs.have_changed():
            return  # the app has saved what it has loaded, so the next import has it
        has_written_rows = bool(use.find_changed_databases()) or any(
            path and changes_of(connection) not in (count, None) for connection, path, count in self.files.databases
        )
        written = (use.written | use.folders) - self.files.logs
        has_saved = has_written_rows or any(not path.startswith("/tmp/") for path in written)
        is_only_copy = method not in ("GET", "HEAD", "OPTIONS") and not has_saved
        may_be_loaded = bool(use.databases or self.files.database_paths or use.read)
        for change in changes:
            shared._report(change, is_only_copy=is_only_copy, may_be_loaded=may_be_loaded)
