"""Records the locales that a script chooses. A job has none, and the C library of WebAssembly accepts any name."""

from . import record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(module: "Any") -> None:
    choose = module._setlocale

    def watched(category: int, name: "str | None" = None) -> "Any":
        chosen = choose(category, name)
        if name is not None and category != module.LC_CTYPE:
            record.setdefault("locales", {})[name] = None
        return chosen

    module._setlocale = watched
