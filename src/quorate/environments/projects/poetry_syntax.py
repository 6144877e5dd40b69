"""Translates Poetry's versions and conditions into the standard form of requirements."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any

_BOUND = re.compile(r"([\^~<>=!]*)\s*v?(\d[\w.*+!-]*)")
_RANGE = re.compile(r">=([\d.]+),<([\d.]+)")


def poetry_lines(name: str, spec: Any, locked: Collection[str]) -> Iterator[str]:
    """Yield the standard requirements for one Poetry dependency, which may be a list with a table for each Python or
    platform. `locked` has the versions of the package in the project's lock file."""
    for one in spec if isinstance(spec, list) else [spec]:
        table = {"version": one} if isinstance(one, str) else one
        marker = f"; {poetry_marker(table)}" if poetry_marker(table) else ""
        if address := table.get("git") or table.get("path") or table.get("url"):
            yield f"{name} @ file:{address} {marker}".rstrip()
        else:
            extras = f"[{','.join(table['extras'])}]" if table.get("extras") else ""
            yield f"{name}{extras}{_choose_alternative(poetry_bounds(table.get('version', '*')), locked)}{marker}"


def poetry_marker(table: dict[str, Any]) -> str:
    """Return the conditions in Poetry's table for a dependency as one marker."""
    pythons = list(map(_python_marker, poetry_bounds(table.get("python", "*")).split("|")))
    parts = [f"({' or '.join(pythons)})"] if pythons[1:] else list(filter(None, pythons))
    parts += [f"sys_platform == '{table['platform']}'"] if "platform" in table else []
    return " and ".join([*parts, *([f"({table['markers']})"] if "markers" in table else [])])


def poetry_bounds(text: str) -> str:
    """Return Poetry's `^1.2`, `~1.2` and `1.2` as a standard specifier, with `|` between alternatives."""
    merged: list[str] = []
    for bounds in map(_translate_bounds, re.split(r"\|\|?", text)):
        earlier = _RANGE.fullmatch(merged[-1] if merged else "")
        later = _RANGE.fullmatch(bounds)
        if earlier and later and re.fullmatch(rf"{re.escape(earlier[2])}(\.0)*", later[1]):
            merged[-1] = f">={earlier[1]},<{later[2]}"
        else:
            merged.append(bounds)
    return "|".join(merged) if all(merged) else ""


def _translate_bounds(text: str) -> str:
    """Translate one alternative of a Poetry constraint into a standard specifier.

    Unknown syntax becomes an invalid specifier, so that it is refused instead of allowing every version.
    """
    if _BOUND.sub("", text).strip(" ,*"):
        return f"={text.strip()}"
    bounds = []
    for sign, version in _BOUND.findall(text):
        if sign in ("^", "~"):
            numbers = [int(number) for number in re.findall(r"(?:^|\.)(\d+)", version)]
            first = next((place for place, number in enumerate(numbers) if number), len(numbers) - 1)
            kept = first if sign == "^" else min(1, len(numbers) - 1)
            bounds += [f">={version}", "<" + ".".join(map(str, [*numbers[:kept], numbers[kept] + 1]))]
        else:
            bounds.append(("==" if sign in ("", "=") else sign) + version)
    return ",".join(bounds)


def _python_marker(specifier: str) -> str:
    bounds = re.findall(r"([<>=!~]+)([^,]+)", specifier)
    return " and ".join(f"python_{'full_' * (one.count('.') > 1)}version {sign} '{one}'" for sign, one in bounds)


def _choose_alternative(bounds: str, locked: Collection[str]) -> str:
    """Reduce bounds with `|` to one specifier, because a standard requirement has no alternatives.

    If the locked versions fit, return "" so that the lock decides. Otherwise take the highest alternative, as Poetry
    would. If that one cannot be met, the job fails, and no other is tried.
    """
    if "|" not in bounds:
        return bounds
    from packaging.specifiers import SpecifierSet  # slow to import
    from packaging.version import Version

    with suppress(ValueError):
        choices = {text: SpecifierSet(text) for text in bounds.split("|")}
        if locked and all(any(choice.contains(one, True) for choice in choices.values()) for one in locked):
            return ""
        return max(choices, key=lambda text: min(Version(one.version.removesuffix(".*")) for one in choices[text]))
    return bounds
