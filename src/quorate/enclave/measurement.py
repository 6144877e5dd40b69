"""Hashes the enclave's code. A client requires that the launcher's measurement equals that of its own copy."""

from __future__ import annotations

import os
from functools import cache
from hashlib import sha384
from pathlib import Path

PACKAGE = Path(__file__).parents[1]
FOLDERS = ("attestation", "crypto", "enclave", "execute", "files", "guest", "language", "model", "mpc", "privacy")
"""With `__init__.py` and `errors.py`, these packages hold all Quorate code that the enclave and its workers import."""


def measured_files(package: Path) -> list[str]:
    """Return the sorted paths of the measured files, relative to `package`."""
    names, start = ["__init__.py", "errors.py"], len(str(package)) + 1
    for top in FOLDERS:
        for folder, inner, files in os.walk(package / top):
            inner[:] = (name for name in inner if name != "__pycache__")
            names += (f"{folder[start:]}/{name}" for name in files)
    return sorted(names)


def measure(package: Path) -> bytes:
    """Return the SHA-384 of all file names and contents. Python and libraries are not measured. Raises OSError."""
    hasher = sha384()
    for name in measured_files(package):
        with open(f"{package}/{name}", "rb", buffering=0) as file:
            for part in (os.fsencode(name), file.readall()):
                hasher.update(len(part).to_bytes(8) + part)
    return hasher.digest()


@cache
def own_code() -> bytes:
    return measure(PACKAGE)
