"""Records the locales that a script chooses. A job has none, and accepts any name."""

from . import note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(module: "Any") -> None:
    choose = module._setlocale

    def watched(category: int, name: "str | None" = None) -> "Any":
        try:
            chosen = choose(category, name)
        except module.Error:
            chosen = choose(category, None)
        if name is not None and category != module.LC_CTYPE:
            note("locales", name)
        return chosen

    module._setlocale = watched
