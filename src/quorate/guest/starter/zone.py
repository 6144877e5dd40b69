"""Makes the user's time zone the local one. WebAssembly has no tzset, so `local_time` does the work on demand."""

import sys
import time

from . import part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

tzif = b""
built_in: "dict[str, Any]" = {}
"""The functions that were replaced. They take UTC for local time."""


def begin(zone: "tuple[bytes, dict[str, Any]] | None") -> None:
    """None says that the zone stays with the user. The record then tells whether the script has missed it."""
    global tzif
    if zone:
        tzif = zone[0]
        vars(time).update(zone[1])
    for name in ("localtime", "mktime", "strftime", "ctime", "asctime"):
        # Like a built-in function, it must not become a method in a class.
        setattr(time, name, staticmethod(_forward(name, getattr(time, name))))
    vars(time)["tzset"] = lambda: part("local_time").tzset()
    if logging := sys.modules.get("logging"):
        logging.Formatter.converter = time.localtime
    types = __import__("_datetime")
    _replace(types.date, ("today", "fromtimestamp"), classmethod)
    _replace(types.datetime, ("now", "fromtimestamp"), classmethod)
    _replace(types.datetime, ("timestamp", "astimezone"), lambda method: method)


def _replace(kind: "Any", names: "tuple[str, ...]", wrapped: "Any") -> None:
    """Changes the C type itself. A subclass would be foreign to all values that numpy, pandas and pickle make."""
    (members,) = __import__("gc").get_referents(vars(kind))
    for name in names:
        members[name] = wrapped(_forward(f"{kind.__name__}_{name}", members[name]))
    # Only this setter is open on a C type, and makes Python forget what it has cached of the type.
    setter = vars(type)["__abstractmethods__"]
    setter.__set__(kind, ())
    setter.__delete__(kind)


def _forward(name: str, original: "Any") -> "Any":
    built_in[name] = original

    def forward(*arguments: "Any", **keywords: "Any") -> "Any":
        return getattr(sys.modules.get(f"{__package__}.local_time") or part("local_time"), name)(*arguments, **keywords)

    forward.__name__, forward.__module__ = original.__name__, "time"
    forward.__qualname__ = name.replace("_", ".")
    return forward
