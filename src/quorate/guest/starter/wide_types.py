"""What the script means by a type or a whole number, and the means to change the methods of numpy's types.

The runtime has two types of 32 bits. C's `long` is the usual whole number and the index, which have 64 bits elsewhere.
C's `int` is what a script gets that asks for int32, so that it keeps its 32 bits.
"""

import sys
from collections.abc import Callable
from opcode import opmap
from types import SimpleNamespace
from typing import Any

import numpy as np

LIBRARIES = ("/usr/", "<frozen", "<starter>")
"""How the file names of code begin that was built for 32 bits."""
WIDER = {"l": np.int64, "L": np.uint64}
_NAMED = {
    **dict.fromkeys(("int", "int_", "long", "l"), np.int64),
    **dict.fromkeys(("uint", "ulong", "L"), np.uint64),
    **dict.fromkeys(("int32", "i4", "<i4"), np.intc),
    **dict.fromkeys(("uint32", "u4", "<u4"), np.uintc),
}
_BINARY_OP = opmap["BINARY_OP"]
_IMMUTABLE, _FLAGS_AT = 1 << 8, 84
"""Py_TPFLAGS_IMMUTABLETYPE, and the offset of tp_flags with pointers of 32 bits."""


def meant(dtype: Any) -> Any:
    """The type that `dtype` names on 64 bits. It may be that of a record, or one for each column."""
    if dtype is int:
        return np.int64
    if type(dtype) is str:
        return _NAMED.get(dtype, dtype)
    if type(dtype) is dict:
        return {key: each if key in ("names", "titles") else meant(each) for key, each in dtype.items()}
    if type(dtype) in (list, tuple):
        fields = ((each[0], meant(each[1]), *each[2:]) if type(each) is tuple else meant(each) for each in dtype)
        return list(fields) if type(dtype) is list else tuple(map(meant, dtype))
    return dtype


def char_of(value: Any) -> str:
    """The letter of the type of an array or a number of numpy; "-" for anything else."""
    return value.dtype.char if isinstance(value, (np.ndarray, np.generic)) else "-"


def widened(result: Any) -> Any:
    """`result`, with 64 bits for each array or number in it that has the usual whole number."""
    if isinstance(result, (np.ndarray, np.generic)):
        wider = WIDER.get(result.dtype.char)
        return result.astype(wider) if wider else result
    if isinstance(result, tuple):
        return getattr(result, "_make", tuple)(map(widened, result))
    return result


def as_data(value: Any) -> Any:
    """An operand, as numpy would read it on 64 bits."""
    return widened(np.asarray(value) if type(value) in (list, tuple, range) else value)


def as_operands(*values: Any) -> list[Any]:
    """Python's whole numbers take the type of the other operands. If those have none, they get 64 bits."""
    operands = list(map(as_data, values))
    if all(type(each) in (int, bool) or char_of(each) == "?" for each in operands):
        return [np.int64(each) if type(each) is int and abs(each) < 2**63 else each for each in operands]
    return operands


def as_index(value: Any) -> Any:
    """Whole numbers of 64 bits, in the type that numpy takes for counts and positions."""
    if getattr(getattr(value, "dtype", None), "char", "-") not in "qQ":
        return value
    check_fit(np.asarray(value), np.dtype(np.intp))
    return np.asarray(value).astype(np.intp)


def check_fit(values: Any, dtype: Any) -> None:
    bounds = np.iinfo(dtype)
    for value in (values.min(), values.max()) if values.size else ():
        if not bounds.min <= int(value) <= bounds.max:
            raise OverflowError(f"{value} does not fit into {dtype}")


def script_calls(name: str = "") -> bool:
    """Whether the script calls the method that asks. Compiled code has no frame, so it shows as its own caller: that
    one must also have the `name` of a method that compiled code may call."""
    code = sys._getframe(2).f_code
    return (not name or name in code.co_names) and not code.co_filename.startswith(LIBRARIES)


def script_computes() -> bool:
    """The same for an operator."""
    frame = sys._getframe(2)
    return not frame.f_code.co_filename.startswith(LIBRARIES) and frame.f_code.co_code[frame.f_lasti] == _BINARY_OP


def replace(owner: type, name: str, make: Callable[[Any, str], Any]) -> None:
    """Sets a method to `make(the old one, name)`, also in a type that is written in C."""
    old = getattr(owner, name)
    new = make(old, name)
    new.__name__, new.__doc__, new.__wrapped__ = name, old.__doc__, old
    memory = {"data": (id(owner) + _FLAGS_AT, False), "shape": (1,), "typestr": "<u4", "version": 3}
    flags = np.asarray(SimpleNamespace(__array_interface__=memory))
    if flags[0] != owner.__flags__:
        raise RuntimeError("numpy's whole numbers cannot be given 64 bits in this runtime")
    # Only Python's own setattr also renews the operators, the subclasses and the caches of the interpreter.
    locked = flags[0] & _IMMUTABLE
    flags[0] ^= locked
    setattr(owner, name, new)
    flags[0] |= locked


def change(function: Any, make: Any) -> None:
    """Lets `function` do what `make(its old self)` does. Other modules have imported it by name."""
    old = type(function)(function.__code__, function.__globals__, None, function.__defaults__)
    old.__kwdefaults__ = function.__kwdefaults__
    name = f"_wide_{function.__name__}"
    function.__globals__[name] = make(old)
    source = f"lambda *given, **named: {name}(*given, **named)"
    function.__code__ = eval(compile(source, change.__code__.co_filename, "eval")).__code__
