"""Takes values of libraries apart into plainer ones, and puts them together again. The part `type` names the library
and the type. A library is imported only when one of its values is met."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    Naming = Callable[[type], str] | None
    Finding = Callable[[str], type] | None

_OWN = "own"


def taken_apart(value: object, name_of: Naming) -> dict[str, Any] | None:
    """None if values of this type cannot travel."""
    if name_of:
        from . import own_values

        if own_values.travels(type(value)):
            return {"type": (_OWN, name_of(type(value))), **own_values.taken_apart(value)}
    library = type(value).__module__.partition(".")[0]
    found = _converter(library).taken_apart(value)
    return found and {"type": (library, found[0]), **found[1]}


def put_together(parts: dict[str, Any], class_named: Finding) -> object:
    library, name = parts.pop("type")
    if type(library) is not str:
        raise TypeError("a library has no name")
    if library == _OWN and class_named and type(name) is str:
        from . import own_values

        return own_values.put_together(class_named(name), parts)
    return _converter(library).MAKERS[name](**parts)


def _converter(library: str) -> Any:
    if library == "numpy":
        from . import numpy_values

        return numpy_values
    if library == "pandas":
        from . import pandas_values

        return pandas_values
    from . import standard_values

    return standard_values
