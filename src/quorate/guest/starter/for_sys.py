"""Gives the script the `sys.maxsize` of 64 bits, since scripts use it as a number above all others. Libraries keep the
true one: they learn the size of a pointer from it."""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_TRUE = sys.maxsize
_WIDE = 2**63 - 1


def adapt(module: "Any") -> None:
    if _TRUE == _WIDE:
        return
    import _csv
    import itertools

    del module.maxsize
    module.__getattr__ = _missing
    limit = _csv.field_size_limit
    for holder in (_csv, sys.modules.get("csv", _csv)):
        holder.field_size_limit = lambda *given, **named: limit(*map(_as_size, (*given, *named.values())))  # type: ignore[attr-defined]

    class islice(itertools.islice):  # type: ignore[type-arg]  # noqa: N801
        def __new__(cls, items: "Any", *bounds: "Any") -> "Any":
            return super().__new__(cls, items, *map(_as_size, bounds))

    itertools.islice = islice  # type: ignore[misc]


def _missing(name: str) -> int:
    if name != "maxsize":
        raise AttributeError(f"module 'sys' has no attribute {name!r}")
    caller = sys._getframe(1)
    places = (caller.f_code.co_filename, str(caller.f_globals.get("__file__")))
    return _TRUE if any(place.startswith(("/usr/", "<frozen", "<starter>")) for place in places) else _WIDE


def _as_size(number: "Any") -> "Any":
    return min(number, _TRUE) if isinstance(number, int) else number
