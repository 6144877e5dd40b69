"""Formats the line that shows which Python and packages were locked, and from which files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

NAMES_MAX = 5
NAMES_WITH_ORIGIN_MAX = 3


def describe_python(
    python: str, versions: Mapping[str, str], named: Sequence[str], places: Sequence[str], as_of: datetime | None
) -> str:
    """Return a line such as "3.8 with pandas 1.0.3 and 41 more, from Pipfile.lock". `places` are the files that
    determined the versions. If there are none and no `as_of`, the versions are shortened to major.minor."""
    is_chosen = bool(places or as_of)
    shown = named[: NAMES_WITH_ORIGIN_MAX if is_chosen else NAMES_MAX]
    parts = [
        f"{name} {versions[name] if is_chosen else '.'.join(versions[name].split('.')[:2])}".strip() for name in shown
    ]
    if len(versions) > len(shown):
        parts.append(f"{len(versions) - len(shown)} {'more' if shown else 'packages'}")
    line = f"{python} with {_join(parts)}" if parts else python
    if not is_chosen:
        return f"{line}; native"
    return line + (f", from {_join(places)}" if places else "") + (f", as of {as_of.date()}" if as_of else "")


def _join(parts: Sequence[str]) -> str:
    return " and ".join(filter(None, (", ".join(parts[:-1]), *parts[-1:])))
