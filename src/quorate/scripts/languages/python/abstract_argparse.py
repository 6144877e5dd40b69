"""Predicts how a script's `argparse` parser parses its arguments, without running any of the script's code."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NoReturn

from quorate.scripts.languages.python.file_calls import UNKNOWN, PathText

_ACTIONS = ("store", "store_true", "store_false", "store_const", "append", "count", "extend")


class _RaisingParser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(message)


class ScriptParser:
    """A model of a script's `ArgumentParser`. `types` maps each option's `dest` to its `type` argument."""

    def __init__(self) -> None:
        self._parser = _RaisingParser(add_help=False)
        self._is_understood = True
        self.types: dict[str, Any] = {}

    def add(self, flags: list[Any], named: dict[str, Any]) -> None:
        kept = {key: named[key] for key in ("nargs", "default", "dest", "const", "action") if key in named}
        if kept.get("action", "store") not in _ACTIONS:
            kept |= {"action": "store_const", "const": UNKNOWN}
            kept.pop("nargs", None)
        try:
            self.types[self._parser.add_argument(*flags, **kept).dest] = named.get("type")
        except (TypeError, ValueError, argparse.ArgumentError):
            self._is_understood = False

    def set_defaults(self, named: dict[str, Any]) -> None:
        self._parser.set_defaults(**named)

    def give_up(self) -> None:
        self._is_understood = False

    def parsed(self, words: Sequence[Any]) -> dict[str, Any]:
        """Return the value of each option for these arguments, or an empty dict if the values cannot be determined."""
        with suppress(TypeError, ValueError, AttributeError, argparse.ArgumentError):
            values, rest = self._parser.parse_known_args(words)
            if self._is_understood and not rest:
                return vars(values)
        return {}


def converted(value: Any, kind: str) -> Any:
    """Convert an option's value to the type with the full name `kind`, or return UNKNOWN if that is not possible."""
    if isinstance(value, list):
        return [converted(each, kind) for each in value]
    if not isinstance(value, str) or kind == "str":
        return value
    if kind == "int" and value.isdecimal() and len(value) < 20:
        return int(value)
    return PathText(value) if kind.startswith("pathlib.") else UNKNOWN
