"""Finds the functions that installed packages declare as entry points, without importing the packages."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import BrokenFunction, NoSuchFunction
from quorate.execute.functions.task import NAME

GROUP = "quorate.functions"  # the entry point group


class InstalledFunction(NamedTuple):
    """A function's entry point. `target` is `module:Class`, and `root` is the directory that contains the package."""

    name: str
    package: str
    target: str
    root: str


def installed_functions() -> list[InstalledFunction]:
    from importlib.metadata import entry_points  # slow to import, and few commands need it

    return sorted(
        InstalledFunction(
            entry.name, f"{entry.dist.name} {entry.dist.version}", entry.value, str(entry.dist.locate_file(""))
        )
        for entry in entry_points(group=GROUP)
        if entry.dist and NAME.fullmatch(entry.name)
    )


def typo_fix(name: str) -> str:
    """Return a "did you mean" hint if `name` is a near miss of a model or task name, else ""."""
    import difflib

    from quorate.execute.functions.catalogue import catalogue

    known = {word for model in catalogue().values() for word in (model.name, model.task)}
    close = [] if name in known else difflib.get_close_matches(name, known, 1, 0.8)
    return f"did you mean {close[0]}? quorate function list shows the names" if close else ""


def installed_function(name: str) -> InstalledFunction:
    """Find a function by name. Raise NoSuchFunction, or BrokenFunction if two packages declare the name."""
    every = installed_functions()
    found = [entry for entry in every if entry.name == name]
    if not found:
        limit = ", ".join(sorted({entry.name for entry in every})[:8])
        fix = typo_fix(name) or f"pip install a package with this entry point in {GROUP}"
        raise NoSuchFunction(
            f"no installed package has {name} among the functions that it offers to Quorate",
            field="function",
            limit=limit,
            fix=fix,
        )
    if len(found) > 1:
        message = f"{found[0].package} and {found[1].package} both have {name}"
        raise BrokenFunction(message, field="function", limit="one package", fix="uninstall one of the packages")
    return found[0]
