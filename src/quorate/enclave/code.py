"""Measures the code of the enclave. Its launcher measures the files that it starts; a client measures its own copy of
them, and demands the same."""

from __future__ import annotations

from functools import cache
from hashlib import sha384
from pathlib import Path

PACKAGE = Path(__file__).parents[1]
FOLDERS = ("attestation", "crypto", "enclave", "execute", "language", "model", "mpc", "privacy")
"""With the files beside them, these have all that the enclave and its workers import of Quorate."""


def measured_files(package: Path) -> list[Path]:
    inner = (path for folder in FOLDERS for path in (package / folder).rglob("*.*"))
    sources = (path for path in inner if "__pycache__" not in path.parts and path.is_file())
    return sorted((package / "__init__.py", package / "errors.py", *sources), key=Path.as_posix)


def measure(package: Path) -> bytes:
    """SHA-384 over the name and content of each file. Python and the libraries are not measured. Raises OSError."""
    hasher = sha384()
    for path in measured_files(package):
        for part in (path.relative_to(package).as_posix().encode(), path.read_bytes()):
            hasher.update(len(part).to_bytes(8) + part)
    return hasher.digest()


@cache
def own_code() -> bytes:
    return measure(PACKAGE)
