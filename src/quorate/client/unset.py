"""The default of a keyword parameter for which "not passed" differs from every value, including None."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class _Unset:
    def __repr__(self) -> str:
        return "UNSET"


UNSET: Any = _Unset()


def drop_unset(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if value is not UNSET}
