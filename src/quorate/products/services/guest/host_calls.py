"""Fits Python to what a member offers: password hashes, SQLite on its files, and imports."""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import os
import re
import sqlite3
import struct
import sys
import traceback
from importlib.machinery import FileFinder
from typing import Any

_HASH_REQUEST = struct.Struct("<8s5Q")
_SERVE = re.compile(r"__import__\('sys'\)\.modules\['([\w.]+)'\]\.serve\(([\d, ]+)\)")
_HOST_HASHES = ("sha1", "sha224", "sha256", "sha384", "sha512")
_SCRYPT_BYTES_DEFAULT = 32 << 20
_SETTINGS = "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF; PRAGMA cache_spill=OFF; PRAGMA temp_store=MEMORY"
"""A request is saved whole or not at all, so a journal on disk protects nothing. Without spills, a transaction that
the app leaves open never reaches the file."""
_native_connect = sqlite3.connect
_native_fill_cache = FileFinder._fill_cache  # type: ignore[attr-defined]


def install() -> None:
    vars(hashlib).update(pbkdf2_hmac=pbkdf2_hmac, scrypt=scrypt)
    for module in (sqlite3, sqlite3.dbapi2):
        vars(module).update(connect=connect)
    FileFinder._fill_cache = _fill_cache  # type: ignore[attr-defined]
    sys.path_importer_cache.pop("/app", None)
    with contextlib.closing(_native_connect("")) as first:  # or each request would set SQLite up
        first.execute("SELECT random()")
    # The runtime treats each call as a line at a prompt, which takes a fifth of the time of a small request.
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_code.co_name == "_run_turn":
            frame.f_globals["_run_turn"] = _run_call


def _run_call(source: str, name: str) -> None:
    if found := _SERVE.fullmatch(source):
        sys.modules[found[1]].serve(*map(int, found[2].split(",")))
    else:
        exec(source, {})


def pbkdf2_hmac(hash_name: str, password: bytes, salt: bytes, iterations: int, dklen: int | None = None) -> bytes:
    if iterations < 1 or (dklen is not None and dklen < 1):
        raise ValueError("iterations and key length must be greater than 0")
    inner = hashlib.new(hash_name.lower().replace("sha-", "sha"))
    size = dklen or inner.digest_size
    if inner.name in _HOST_HASHES:
        return from_host(inner.name, (iterations, 0, 0, size), password, salt)
    # The OpenSSL of a member may lack any other hash. RFC 8018, section 5.2.
    keyed, key = hmac.new(bytes(password), digestmod=inner.name), b""
    while len(key) < size:
        last, block = bytes(salt) + (len(key) // keyed.digest_size + 1).to_bytes(4), 0
        for _ in range(iterations):
            step = keyed.copy()
            step.update(last)
            block ^= int.from_bytes(last := step.digest())
        key += block.to_bytes(keyed.digest_size)
    return key[:size]


def scrypt(password: bytes, *, salt: bytes, n: int, r: int, p: int, **sizes: int) -> bytes:
    memory_bytes, key_bytes = sizes.pop("maxmem", 0) or _SCRYPT_BYTES_DEFAULT, sizes.pop("dklen", 64)
    if sizes:
        raise TypeError(f"scrypt() has no argument {min(sizes)!r}")
    if 128 * r * (n + 2 + p) > memory_bytes:
        raise ValueError("memory limit exceeded")
    return from_host("scrypt", (n, r, p, key_bytes), password, salt)


def from_host(name: str, numbers: tuple[int, int, int, int], password: bytes, salt: bytes) -> bytes:
    device = os.open("/dev/password-hash", os.O_RDWR)
    try:
        os.write(device, _HASH_REQUEST.pack(name.encode(), *numbers, memoryview(password).nbytes) + password + salt)
        return os.pread(device, numbers[-1], 0)
    except (OSError, struct.error):
        raise ValueError(f"wrong parameters for {name}, more than 1 MiB of input, or a key above 64 KiB") from None
    finally:
        os.close(device)


def connect(database: Any, *arguments: Any, **options: Any) -> sqlite3.Connection:
    connection: sqlite3.Connection = _native_connect(database, *arguments, **options)
    if has_begun := connection.in_transaction:  # with `autocommit=False`; the settings hold only outside a transaction
        connection.execute("ROLLBACK")
    try:
        sqlite3.Cursor(connection).executescript(_SETTINGS)
    except sqlite3.Error as fault:
        # A locked or damaged database fails at the app's first statement, as it does elsewhere.
        if getattr(fault, "sqlite_errorcode", 0) == sqlite3.SQLITE_CANTOPEN:
            _leave_wal_mode(connection.execute("PRAGMA database_list").fetchone()[2])
            sqlite3.Cursor(connection).executescript(_SETTINGS)
    if has_begun:
        connection.execute("BEGIN")
    # SQLite's own generator is seeded once, from the clock. It would repeat its numbers in each request.
    connection.create_function("random", 0, _random_number)
    connection.create_function("randomblob", 1, _random_blob)
    return connection


def _leave_wal_mode(path: str) -> None:
    """A write-ahead log needs shared memory, unless one connection has the file alone (sqlite.org/wal.html)."""
    with contextlib.closing(_native_connect(path)) as alone:
        alone.executescript("PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=DELETE")


def _random_number() -> int:
    return int.from_bytes(os.urandom(8), signed=True)


def _random_blob(size: float | None) -> bytes:
    return os.urandom(max(1, int(size or 0)))


def _fill_cache(finder: Any) -> None:
    """Only shipped files are imported. So no upload becomes code, and an import is the same on every state."""
    path = finder.path
    if (path + "/").startswith("/app/"):
        finder.path = "/release" + path.removeprefix("/app")
    try:
        _native_fill_cache(finder)
    finally:
        finder.path = path
