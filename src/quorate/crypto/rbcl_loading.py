"""Imports rbcl without leaving a file behind.

Its module `_sodium` contains libsodium as text. Each import writes that to a new temporary file of 2.7 MB, loads it,
and never deletes it. This fails if the directory is full or mounted `noexec`, so we load from memory if possible.
"""

from __future__ import annotations

import binascii
import contextlib
import ctypes
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType

from quorate.errors import UnsupportedMachine

HOLDER = "rbcl._sodium"  # the module of rbcl that holds the loaded libsodium
_MFD_CLOEXEC = 1


def load_rbcl() -> ModuleType:
    """Import and return rbcl. Raises UnsupportedMachine if libsodium cannot be loaded."""
    if HOLDER not in sys.modules and sys.platform == "linux":
        holder = ModuleType(HOLDER)
        vars(holder)["_sodium"] = _loaded(_libsodium())
        sys.modules[HOLDER] = holder
    binding = import_module("rbcl")
    # Delete rbcl's temporary file, if any. The library stays loaded. Windows refuses to delete a file in use.
    if leftover := getattr(sys.modules[HOLDER], "lib_path", None):
        with contextlib.suppress(OSError):
            Path(leftover).unlink()
    return binding


def _libsodium() -> bytes:
    """Extract libsodium from rbcl's source. This relies on the one version of rbcl that pyproject.toml allows."""
    package = find_spec("rbcl")
    if package is None or package.origin is None:
        raise UnsupportedMachine("the package rbcl is missing", field="libsodium", fix="install Quorate again")
    source = Path(package.origin).with_name("_sodium.py").read_bytes()
    start = source.index(b"'", source.index(b"bytes.fromhex(")) + 1
    return binascii.unhexlify(memoryview(source)[start : source.index(b"'", start)])


def _loaded(library: bytes) -> ctypes.CDLL:
    with contextlib.suppress(OSError, ValueError, AttributeError):
        return _from_memory(library)
    try:
        return _from_temporary_file(library)
    except OSError as error:
        raise UnsupportedMachine(
            f"the library loads neither from memory nor from a temporary file ({error})",
            field="libsodium",
            fix="set TMPDIR to a directory that has free space and is not mounted noexec",
        ) from None


def _from_memory(library: bytes) -> ctypes.CDLL:
    # Not every Python build offers this call. If the call fails, `open` raises ValueError for its result, -1.
    with open(ctypes.CDLL(None).memfd_create(b"libsodium", _MFD_CLOEXEC), "wb") as file:
        file.write(library)
        file.flush()
        return ctypes.CDLL(f"/proc/self/fd/{file.fileno()}")


def _from_temporary_file(library: bytes) -> ctypes.CDLL:
    import tempfile  # slow to import, and rarely needed

    with tempfile.NamedTemporaryFile(suffix=".so") as file:
        file.write(library)
        file.flush()
        return ctypes.CDLL(file.name)
