"""Lists the packages of the root: the Python and system libraries in a native job's /usr. root.toml locks them."""

from __future__ import annotations

import functools
import hashlib
import tomllib
from pathlib import Path

from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.locks.wheel_lock import Wheel

PYTHON_VERSION = "3.13"
RECIPE = 1
"""Increment this if the same packages yield a different tree or command, because providers whose roots differ must not
vote on the same job."""
PINS = Path(__file__).with_name("root.toml")  # the paths, hashes and sizes of the locked packages
REWRITER = Path(__file__).parent.parent / "determinism" / "cpuid.py"  # lets the shim answer `cpuid` instructions


@functools.cache
def root_digest() -> bytes:
    """Return a digest of everything that determines the bytes of the root and of prepared wheels."""
    return hashlib.sha256(b"%d\n" % RECIPE + PINS.read_bytes() + REWRITER.read_bytes()).digest()


def required_packages() -> list[Wheel | CondaPackage]:
    return [*tool_wheels(), *root_packages()]


def root_packages() -> list[CondaPackage]:
    return [
        CondaPackage("noarch" if path.parent.name == "noarch" else "linux-64", path.name, sha256, size)
        for path, sha256, size in _read_locked_files("packages")
    ]


def tool_wheels() -> list[Wheel]:
    """Return the wheels of the libraries that `jailed.py`, which prepares the root and wheels in a jail, imports."""
    return [Wheel(path.name, sha256, size) for path, sha256, size in _read_locked_files("tools")]


def _read_locked_files(table: str) -> list[tuple[Path, bytes, int]]:
    rows = tomllib.loads(PINS.read_text())[table]
    return [(Path(row["path"]), bytes.fromhex(row["sha256"]), row["size_bytes"]) for row in rows]
