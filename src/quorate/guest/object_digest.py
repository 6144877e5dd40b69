"""A digest of the state of any object. Client and job use this one file. It uses `pickle` only to visit that state:
the bytes go into a hash function, and nothing ever loads them."""

from __future__ import annotations

import copyreg
import functools
import gc
import hashlib
import pickle
import warnings
from types import CellType, CodeType, FrameType, FunctionType, GeneratorType, ModuleType, SimpleNamespace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

NO_STATE = b"no state"
"""The digest of an object such as a lock, a file or a connection."""
_FRAMES_UNCHECKED = 64
"""A pickler writes frames of about 64 kB. A value with no more than these is never visited a second time."""
_EXPANSION_MAX = 100
"""How many times longer than with its memo a visit without it may be."""


class _StateVisitor(pickle.Pickler):
    last_without_state: object = None

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if value is tuple:  # every replacement below names it
            return NotImplemented
        if kind is FunctionType:
            code = value.__code__
            place = (code.co_filename.rpartition("/")[2], code.co_firstlineno, code.co_name)
            return tuple, ((place, value.__defaults__, value.__closure__),)
        if kind is GeneratorType:
            # Only the garbage collector sees the iterator of a loop that is under way.
            line = value.gi_frame and value.gi_frame.f_lineno
            held = [each for each in gc.get_referents(value) if type(each) not in (CodeType, FrameType)]
            return tuple, ((line, value.gi_suspended, held),)
        if kind in (staticmethod, classmethod):
            return tuple, ((kind, value.__func__),)
        if kind is property:
            return tuple, ((value.fget, value.fset, value.fdel),)
        if issubclass(kind, (type, ModuleType)):
            return tuple, ((getattr(value, "__module__", ""), value.__name__),)
        try:
            if kind is CellType:
                return tuple, ((value.cell_contents,),)
            if kind.__module__.partition(".")[0] != "logging" or hasattr(kind, "getChild"):
                reducer: Any = copyreg.dispatch_table.get(kind)
                state = reducer(value) if reducer else value.__reduce_ex__(5)
                return (tuple, ((state,),)) if type(state) is str else self._without_caches(kind, state)
        except Exception:
            pass  # a lock, a file or a connection shows no state
        self.last_without_state = value
        return tuple, ((kind.__name__,),)

    def _without_caches(self, kind: type, state: tuple[Any, ...]) -> tuple[Any, ...]:
        def is_cache(name: Any, value: object) -> bool:
            if type(name) is not str:
                return False
            # `numpy.vectorize` fills `_ufunc` on its first call.
            if name.startswith("_") and ("cache" in name or name == "_ufunc" or _is_empty(value)):
                return True
            return any(isinstance(vars(base).get(name), functools.cached_property) for base in kind.__mro__)

        if len(state) < 3 or type(state[2]) is not dict:
            return state
        attributes = {name: value for name, value in state[2].items() if not is_cache(name, value)}
        return *state[:2], attributes or None, *state[3:]


def _is_empty(value: object) -> bool:
    return value is None or (type(value) in (dict, list, set) and not value)


def digest_of(value: object) -> bytes:
    """Return a digest that changes with the state of the value, as far as Python can see that state.

    It leaves out the attributes that are evidently caches, and the private ones that are empty.
    """
    # Without its memo, the bytes do not depend on which equal parts are one object. But only the memo ends a cycle, or
    # avoids exponential time where shared parts have shared parts themselves.
    for has_memo in (False, True):
        try:
            return _visit_state(value, has_memo=has_memo)[0]
        except Exception:
            continue
    return type(value).__name__.encode()


def _visit_state(value: object, *, has_memo: bool) -> tuple[bytes, int]:
    """Return the digest of the value, and the number of frames that went into it."""
    digest = hashlib.sha256()
    frames = 0
    count_with_memo = functools.cache(lambda: _visit_state(value, has_memo=True)[1])

    def write(frame: bytes) -> None:
        nonlocal frames
        frames += 1
        if not has_memo and frames > _FRAMES_UNCHECKED and frames > _EXPANSION_MAX * count_with_memo():
            raise OverflowError("The shared parts of the value are repeated too often.")
        digest.update(frame)

    visitor = _StateVisitor(SimpleNamespace(write=write), 5)
    visitor.fast = not has_memo
    with warnings.catch_warnings(action="ignore"):
        visitor.dump(value)
    return NO_STATE if value is not None and visitor.last_without_state is value else digest.digest(), frames
