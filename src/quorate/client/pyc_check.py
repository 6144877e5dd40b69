"""Whether a .pyc file holds what its source compiles to. Python itself trusts the date or the digest in its head."""

from __future__ import annotations

import marshal
import warnings
from importlib.util import MAGIC_NUMBER
from types import CodeType

_HEAD_BYTES = 16
_WITHOUT_REFERENCES = 2
"""Later forms of marshal depend on who else holds an object, so equal code may give other bytes."""


def is_compiled_from(cached: bytes, source: bytes, optimize: int) -> bool:
    """False also for the cache of another version of Python. The code is read, and never run."""
    if not cached.startswith(MAGIC_NUMBER):
        return False
    try:
        found = marshal.loads(cached[_HEAD_BYTES:])
        if not isinstance(found, CodeType):
            return False
        with warnings.catch_warnings(action="ignore"):
            due = compile(source, found.co_filename, "exec", dont_inherit=True, optimize=optimize)
        return _form(found) == _form(due)
    except (EOFError, ValueError, TypeError, SyntaxError, MemoryError, RecursionError, SystemError):
        return False


def _form(code: CodeType) -> tuple[bytes, list[bytes]]:
    return marshal.dumps(code, _WITHOUT_REFERENCES), _instructions(code)


def _instructions(code: CodeType) -> list[bytes]:
    """As they run. `co_code` and marshal hide specialised instructions and their caches, which a file can bring."""
    inner = (each for constant in code.co_consts if isinstance(constant, CodeType) for each in _instructions(constant))
    return [code._co_code_adaptive, *inner]  # type: ignore[attr-defined]
