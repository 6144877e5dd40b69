"""Describes the runtime, packages and files of a receipt's job for the verification report.

The program of a native job is its list of locked package versions (its *lock*), of which a receipt has only the digest.
Earlier releases reject a receipt with any extra field, so the lock is a separate file. It never affects validity.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes
from quorate.execute.runtimes.published import runtime_of
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.source_lock import decode_lock
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.program import FUNCTION, NATIVE, RUNTIME
from quorate.model.serialization.codec import decode, encode

LOCK_BYTES_MAX = max(EnvironmentLock.size_max, WheelLock.size_max)
_EMPTY_LOCKS = (WheelLock(wheels=()), EnvironmentLock(conda=(), wheels=()))
_SENT_AS_FILES = "packages that the job sent as files are not listed"


class Package(msgspec.Struct, frozen=True):
    """A package that a job used. `file_name` and `sha256` are empty if it is part of the runtime."""

    name: str
    version: str
    file_name: str = ""
    sha256: str = ""


class RuntimeAndPackages(NamedTuple):
    """What a job ran on. `packages` is None if they are unknown, and `packages_detail` then gives the reason."""

    runtime: str
    packages: tuple[Package, ...] | None
    packages_detail: str


def describe_program(kind: str, entry: str, digest: bytes, lock: bytes | None = None) -> RuntimeAndPackages:
    """Return the runtime and the packages of a job's program, for the report on its receipt.

    `kind`, `entry` and `digest` are the program's fields; `entry` names its function, runtime or native edition. `lock`
    is the content of the package list that is stored beside the receipt, if any.
    """
    if kind == NATIVE:
        locked, detail = _read_lock(digest, lock)
        return RuntimeAndPackages(f"native, edition {entry!a}", locked, detail)
    if kind == RUNTIME and (known := runtime_of(digest)):
        packages = tuple(Package(name, version) for name, version in sorted(known.packages.items()))
        return RuntimeAndPackages(f"{known.title}, in WebAssembly", packages, f"from the runtime; {_SENT_AS_FILES}")
    if kind == RUNTIME:
        runtime = f"{digest.hex()[:16]}, in WebAssembly; the requester calls it {entry!a}"
        return RuntimeAndPackages(runtime, None, "this release does not know the runtime")
    name = ascii(entry) if kind == FUNCTION else digest.hex()[:16]
    return RuntimeAndPackages(f"{kind} program {name}", None, "a program of this kind has no list of packages")


def describe_files(kind: str, job: str, has_result: bool) -> str:
    """Return a remark that a receipt shows no files. For a script with a result, it suggests exporting a bundle.

    `kind` is the kind of the job's program, and `job` its id in hexadecimal.
    """
    if kind in (NATIVE, RUNTIME) and has_result:
        return f"a receipt shows no script, data or output; quorate receipt {job[:12]} --bundle FILE shows them"
    return "a receipt shows no files"


def needs_lock(kind: str, digest: bytes) -> bool:
    """Return whether a job's packages can only be listed with its lock file, which the receipt does not contain.

    `kind` and `digest` are those of the job's program. This is true for a native script, unless the digest is that of
    an empty lock.
    """
    return kind == NATIVE and all(digest != blob_digest(encode(empty)) for empty in _EMPTY_LOCKS)


def _read_lock(digest: bytes, lock: bytes | None) -> tuple[tuple[Package, ...] | None, str]:
    """Return the packages in a native job's lock file and a phrase about their source, or None and the reason.

    `digest` is the lock's digest as the job states it. `lock` is the file's content, or None if it is missing.
    """
    if not needs_lock(NATIVE, digest):
        return (), f"the job's lock is empty; {_SENT_AS_FILES}"
    if lock is None:
        return None, "the receipt has only the digest of their list, and that list is absent"
    if blob_digest(lock) != digest:
        return None, "the list beside the receipt is not the one that the job names"
    decoded = _decode_lock(lock)
    if decoded is None:
        return None, "this release cannot read the list that the job names"
    packages = tuple(
        Package(entry.package, entry.version, entry.file_name, entry.sha256.hex()) for entry in decoded.packages
    )
    return packages, f"from the lock that the job names; {_SENT_AS_FILES}"


def _decode_lock(lock: bytes) -> EnvironmentLock | None:
    """Decode a job's package lock file, with wheels only or with conda packages too. Return None if it is malformed."""
    with suppress(MalformedBytes):
        return EnvironmentLock(conda=(), wheels=decode(lock, WheelLock).wheels)
    with suppress(MalformedBytes):
        return decode_lock(lock)
    return None
