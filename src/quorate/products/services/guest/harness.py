"""What members call: `prepare` before they take the image of the memory, and then `start` or `serve` on that image.

Each prints a reply as CGI, or a NUL byte and why it has failed, or `AGAIN`.

The image is made on an empty state. Where an import on the real state gives other memory, the file `OUTDATED` says so.
Then each request imports the project anew, and what that import writes is dropped: the start has written it once."""

from __future__ import annotations

import contextlib
import gc
import os
import sys

from . import event_loop, failures, file_use, host_calls, loading, randomness, stand_ins, tables
from .imported_app import ImportedApp
from .migration import migrate
from .paths import PROJECT, is_own

AGAIN = b"\1"
"""Asks for the same call once more, on the present memory and the state from before the call."""
OUTDATED = PROJECT + ".quorate-outdated"
ROOM_BYTES = 6 << 20
_OK = b"Status: 200\n\n"
_REGISTRIES = ("django", "sqlmodel", "pydantic", "prometheus_client", "marshmallow", "bottle", "dash", "tortoise")
"""These remember the project's classes or views, so they are imported anew with it."""
_entry = ""
_imports: list[ImportedApp] = []
"""That of the image, and those of the present call."""


def prepare(entry: str, environment: tuple[str, ...]) -> None:
    global _entry
    _entry = entry
    os.environ.update(dict(line.split("=", 1) for line in environment))
    sys.stdout = sys.stderr
    gc.freeze()
    for part in (host_calls, event_loop, file_use, randomness, stand_ins):
        part.install()
    loading.install(entry)
    try:
        _imports.append(image := ImportedApp(entry, is_for_image=True))
        is_about_code = isinstance(image.fault, ImportError | SyntaxError | MemoryError | failures.Unsupported)
        if image.fault and (is_about_code or not (image.inputs or image.has_effects())):
            raise image.fault  # any other may be due to the empty state
    except BaseException as fault:
        return _say(_failure(failures.for_owner(fault)))
    sys.stderr.flush()
    gc.collect()
    gc.freeze()
    bytes(ROOM_BYTES)  # a request that must grow the memory costs the next one a new instance
    return None


def start(migration: str) -> None:
    try:
        _say(_start(migration))
    except BaseException as fault:
        _say(_failure(failures.for_owner(fault)))


def serve(head_bytes: int, body_bytes: int, reply_bytes_max: int) -> None:
    try:
        _say(_serve(head_bytes, body_bytes, reply_bytes_max))
    except BaseException as fault:
        _say(_failure(failures.for_visitor(fault)))


def _start(migration: str) -> bytes:
    image = imported = _imports[0]
    if is_second_try := len(_imports) > 1:
        _migrate_without_app(migration)
        imported = ImportedApp(_entry)
    elif image.fault or image.has_effects() or image.present_inputs() != image.inputs:
        _forget_import()
        _imports.append(imported := ImportedApp(_entry))
        if imported.fault and migration:
            return AGAIN  # the import may need what the migration makes
    if imported.fault:
        raise imported.fault
    for folder in sorted(filter(is_own, image.use.folders)) if imported is image else ():
        os.makedirs(folder, exist_ok=True)
    imported.files.reopen()
    if migration and not is_second_try:
        randomness.seed()
        use = file_use.begin()
        migrate(migration, imported.app, [database.connection for database in imported.files.databases])
        imported.check_databases(use)
        imported.files.flush(with_new=bool(use.written))
    with contextlib.suppress(FileNotFoundError):
        os.remove(OUTDATED)
    if image.fault or _may_hold_other_rows(image, imported) or image.present_inputs() != image.inputs:
        _mark_outdated()
    if imported.has_websockets():
        print("quorate: the app's WebSockets will fail; take messages by POST, and write events to /out/stream/NAME")
    return _OK


def _migrate_without_app(migration: str) -> None:
    """If it fails too, it may only lack the app. So the line names the import, and the log has both."""
    _forget_import()
    randomness.seed()
    try:
        migrate(migration, None, [])
    except Exception as fault:
        print(f"quorate: tried before the import, the migration fails too: {type(fault).__name__}: {fault}")
        raise _imports[-1].fault or fault from None


def _may_hold_other_rows(image: ImportedApp, real: ImportedApp) -> bool:
    if "django" in sys.modules and not image.use.has_read_rows and image.modules < real.modules:
        return False  # its views did not import on the empty state, so Django imports them in each request
    return image.use.has_read_rows or real.use.has_read_rows or real.contents != image.contents


def _serve(head_bytes: int, body_bytes: int, reply_bytes_max: int) -> bytes:
    data = os.read(0, head_bytes + body_bytes)
    variables = dict([line.split("=", 1) for line in data[:head_bytes].decode("latin-1").split("\0")])
    if variables["HTTP_QUORATE_ORIGIN"] == "owner" and variables["PATH_INFO"] == "/_quorate/tables":
        return _OK + tables.survey()
    imported = _imports[-1]
    is_image = len(_imports) == 1
    if is_image and (imported.fault or os.access(OUTDATED, os.F_OK)):
        _forget_import()
        _imports.append(ImportedApp(_entry, is_compared=False))
        return AGAIN
    if imported.fault:
        raise imported.fault
    imported.files.reopen()
    randomness.seed()
    use = file_use.begin()
    reply = imported.call(variables, data[head_bytes:], reply_bytes_max)
    imported.files.flush(with_new=bool(use.written))
    if not reply.startswith(b"Status: 500") and imported.check_request(use, variables["REQUEST_METHOD"]) and is_image:
        _mark_outdated()
    return reply


def _forget_import() -> None:
    _imports[-1].files.abandon()
    gc.freeze()
    loading.forget_modules(with_packages=any(name in sys.modules for name in _REGISTRIES))


def _mark_outdated() -> None:
    print("quorate: the app loads data on import, so each request imports it anew; to be faster, load it in the views")
    os.close(os.open(OUTDATED, os.O_WRONLY | os.O_CREAT))


def _failure(why: str) -> bytes:
    return b"\0" + why.encode(errors="replace")


def _say(output: bytes) -> None:
    sys.stderr.flush()
    rest = memoryview(output)
    while rest:
        rest = rest[os.write(1, rest) :]
