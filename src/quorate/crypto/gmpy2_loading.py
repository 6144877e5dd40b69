"""Imports gmpy2 without its handler for SIGFPE.

That handler aborts the process. wasmtime needs the signal to end a guest that divides by zero.
"""

from __future__ import annotations

import ctypes
import signal
import sys
from functools import cache
from importlib import import_module
from types import ModuleType

_SIGACTION_BYTES_MAX = 256


@cache
def load_gmpy2() -> ModuleType:
    if sys.platform == "win32":  # wasmtime uses no signals there
        return import_module("gmpy2")
    # Python's `signal` module cannot restore a handler that was installed from C.
    sigaction = ctypes.CDLL(None).sigaction
    before = ctypes.create_string_buffer(_SIGACTION_BYTES_MAX)
    sigaction(signal.SIGFPE, None, before)
    try:
        return import_module("gmpy2")
    finally:
        sigaction(signal.SIGFPE, before, None)
