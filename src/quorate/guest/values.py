"""Arguments and results of functions as bytes. Client and guest use this one file.

A value is a letter, a count of four bytes, and then that many bytes or values. Dates, arrays and tables are a name and
a dict of plainer parts. The name chooses from a fixed table, or among the classes that the reader offers, so bytes
can never name code to run. Nothing is allocated for a count before its bytes are there.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .composed import Finding, Naming

RETURNED, RAISED = "returned.value", "raised.value"
"""The files that a call leaves."""
DEPTH_MAX = 64
EQUAL_HASHES_MAX = 256
_GROUPS: dict[type, bytes] = {list: b"l", tuple: b"t", set: b"e", frozenset: b"z"}
_GROUP_OF = {letter: kind for kind, letter in _GROUPS.items()}
_CONSTANTS = (None, False, True)


class NoPlainValue(TypeError):
    """A part of a value cannot travel. `where` is the way to it, such as `result['model'][0]`."""

    where = ""

    def __str__(self) -> str:
        return f"{self.where[:120]} {self.args[0]}"


class UnknownClass(ValueError):
    """A value has a class that its reader does not offer."""


class _Output(bytearray):
    name_of: Naming = None


def pack(value: object, name: str = "value", name_of: Naming = None) -> bytes:
    """Raises NoPlainValue, whose text calls the value `name`. With `name_of`, which names their classes, dataclasses,
    named tuples and enums travel too."""
    out = _Output()
    out.name_of = name_of
    _write_at(out, value, 0, "{}", name)
    return bytes(out)


def _write_at(out: _Output, value: object, depth: int, form: str, step: object) -> None:
    try:
        _write(out, value, depth + 1)
    except NoPlainValue as fault:
        fault.where = form.format(step) + fault.where
        raise


def _write(out: _Output, value: Any, depth: int) -> None:
    kind = type(value)
    if depth > DEPTH_MAX:
        raise NoPlainValue(f"contains itself, or is nested more than {DEPTH_MAX} deep")
    if value is None or kind is bool:
        out += b"c" + _CONSTANTS.index(value).to_bytes(4)
    elif kind in (int, float, str, bytes):
        letter, data = _simple(value)
        out += letter + len(data).to_bytes(4) + data
    elif kind in _GROUPS:
        out += _GROUPS[kind] + len(value).to_bytes(4)
        # The order of a set depends on the process.
        for place, item in enumerate(value if kind in (list, tuple) else sorted(value, key=repr)):
            _write_at(out, item, depth, "[{}]", place)
    elif kind is dict:
        _write_pairs(out, b"d", value, depth, "[{!r}]")
    else:
        from .composed import taken_apart

        parts = taken_apart(value, out.name_of)
        if parts is None:
            raise NoPlainValue(f"has the type {f'{kind.__module__}.{kind.__qualname__}'.removeprefix('builtins.')}")
        _write_pairs(out, b"x", parts, depth, ".{}")


def _simple(value: int | float | str | bytes) -> tuple[bytes, bytes]:
    if isinstance(value, int):
        return b"i", value.to_bytes(value.bit_length() // 8 + 1, signed=True)
    if isinstance(value, float):
        return b"f", value.hex().encode()
    return (b"s", value.encode("utf-8", "surrogatepass")) if isinstance(value, str) else (b"b", value)


def _write_pairs(out: _Output, letter: bytes, pairs: dict[Any, Any], depth: int, form: str) -> None:
    out += letter + (2 * len(pairs)).to_bytes(4)
    for place, (key, item) in enumerate(pairs.items()):
        _write_at(out, key, depth, ".keys()[{}]", place)
        _write_at(out, item, depth, form, key)


def unpack(data: bytes, class_named: Finding = None) -> Any:
    """Raises ValueError for bytes that are no value, and ImportError if the value needs numpy or pandas. `class_named`
    undoes the `name_of` of `pack`."""
    try:
        value, end = _read(data, 0, 1, class_named)
    except (ImportError, MemoryError, UnknownClass):
        raise
    except Exception as fault:  # each library refuses wrong parts with errors of its own
        raise ValueError(f"{type(fault).__name__}: {str(fault)[:100]!r}") from None
    if end != len(data):
        raise ValueError("bytes follow the value")
    return value


def _read(data: bytes, at: int, depth: int, class_named: Finding) -> tuple[Any, int]:
    letter, count, at = data[at : at + 1], int.from_bytes(data[at + 1 : at + 5]), at + 5
    if depth > DEPTH_MAX or at + (0 if letter == b"c" else count) > len(data):
        raise ValueError("the value is cut off or nested too deeply")
    if letter == b"c":
        return _CONSTANTS[count], at
    if letter in b"ifsb":
        return _read_simple(letter, data[at : at + count]), at + count
    items = []
    for _ in range(count):
        item, at = _read(data, at, depth + 1, class_named)
        items.append(item)
    if letter not in b"dx":
        return _GROUP_OF[letter](items if letter in b"lt" else _keys(items)), at
    pairs = dict(zip(_keys(items[::2]), items[1::2], strict=True))
    if letter == b"d":
        return pairs, at
    from .composed import put_together

    return put_together(pairs, class_named), at


def _read_simple(letter: bytes, data: bytes) -> object:
    if letter == b"i":
        return int.from_bytes(data, signed=True)
    if letter == b"f":
        return float.fromhex(data.decode())
    return data.decode("utf-8", "surrogatepass") if letter == b"s" else data


def _keys(keys: list[Any]) -> list[Any]:
    """Numbers can be chosen to have one hash. A dict of a million such keys would take hours to build."""
    if len(keys) <= EQUAL_HASHES_MAX:
        return keys
    hashes = sorted(map(hash, keys))
    if any(first == later for first, later in zip(hashes, hashes[EQUAL_HASHES_MAX:], strict=False)):
        raise ValueError("too many keys have the same hash")
    return keys
