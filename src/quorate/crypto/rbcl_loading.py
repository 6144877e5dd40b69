"""Imports rbcl without leaving a file behind.

Its module `_sodium` holds libsodium as text. Each import writes that to a new temporary file, 2.7 MB, loads it and
forgets it. This fails where the folder is full, or mounted `noexec`. So the library is loaded from memory if possible.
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

HOLDER = "rbcl._sodium"
_MFD_CLOEXEC = 1


def load_rbcl() -> ModuleType:
    if HOLDER not in sys.modules and sys.platform == "linux":
        with contextlib.suppress(OSError, ValueError, AttributeError):
            sys.modules[HOLDER] = _holder_in_memory()
    binding = import_module("rbcl")
    # What is loaded stays loaded without its name (not on Windows, where a file in use cannot go).
    if litter := getattr(sys.modules[HOLDER], "lib_path", None):
        with contextlib.suppress(OSError):
            Path(litter).unlink()
    return binding


def _holder_in_memory() -> ModuleType:
    """Raises if the system refuses or lacks the call, or if rbcl keeps its library in another way."""
    package = find_spec("rbcl")
    if package is None or package.origin is None:
        raise FileNotFoundError("rbcl")
    source = Path(package.origin).with_name("_sodium.py").read_bytes()
    start = source.index(b"'", source.index(b"bytes.fromhex(")) + 1
    holder = ModuleType(HOLDER)
    # Not every build of Python offers this call. If the call fails, `open` refuses its answer.
    with open(ctypes.CDLL(None).memfd_create(b"libsodium", _MFD_CLOEXEC), "wb") as file:
        file.write(binascii.unhexlify(memoryview(source)[start : source.index(b"'", start)]))
        file.flush()
        vars(holder)["_sodium"] = ctypes.CDLL(f"/proc/self/fd/{file.fileno()}")
    return holder
