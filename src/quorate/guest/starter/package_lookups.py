"""Records which packages a native run asks for: by an import, by a group of entry points, or by the name of metadata.

The client knows which of the user's packages would have answered. It adds those that the job lacked, and removes the
user's own ones that nothing has asked for, so that they stay private.
"""

import os
import sys

from . import PACKAGES, adapt, added_adapters, note
from .lookups import STANDARD_MODULES, is_of_system, is_own_import, placed

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

OWN_MODULES = f"{PACKAGES}/own-modules"
"""It lists the modules of the user's own packages in the job. An import of any other module counts only if it fails."""
KIND = "sought_packages"
LISTING = "listing"
"""The run has looked through all packages, so it is unknown which ones it would have used."""
_PATH_FINDER: "Any" = sys.modules["_frozen_importlib_external"].PathFinder
_own_modules: "set[str]" = set()
_selecting: "list[None]" = []


def begin() -> None:
    try:
        with open(OWN_MODULES, "rb") as file:
            _own_modules.update(file.read().decode().split())
        sys.meta_path.insert(0, OwnModuleFinder)
    except OSError:
        pass
    sys.meta_path.insert(sys.meta_path.index(_PATH_FINDER), PassedModuleFinder)
    sys.meta_path.append(MissedModuleFinder)
    adapters = {"importlib.metadata": _adapt_metadata, "importlib_metadata": _adapt_metadata}
    adapters.update(pkg_resources=_adapt_resources, pkgutil=_adapt_pkgutil)
    added_adapters.update(adapters)
    for name in sorted(adapters.keys() & sys.modules.keys()):  # a .pth file may have imported it
        adapt(name)


class OwnModuleFinder:
    """Is asked first for each module, and finds none."""

    @staticmethod
    def find_spec(name: str, path: "Any" = None, target: "Any" = None) -> None:
        if name in _own_modules:
            note(KIND, f"module {name}")


class PassedModuleFinder:
    """Records the places in the user's directories that an import passes over, and finds nothing.

    If the user has a module there, the import may succeed all the same: with another module of that name, or with an
    empty namespace package. The client has already sent the modules of the working directory, but not its packages.
    """

    @staticmethod
    def find_spec(name: str, path: "Any" = None, target: "Any" = None) -> None:
        if name.partition(".")[0] in STANDARD_MODULES or not is_own_import():
            return
        last = name.rpartition(".")[2]
        for folder in [one for one in (sys.path if path is None else path) if isinstance(one, str)]:
            spec = _PATH_FINDER.find_spec(name, [folder])
            if spec and spec.loader:
                return
            place = placed(os.path.join(folder, last))
            if place and not is_of_system(place) and (spec or place.lstrip("/") != last):
                note("passed_modules", place)


class MissedModuleFinder:
    """Is asked for each module that Python's own finders have not found."""

    @staticmethod
    def find_spec(name: str, path: "Any" = None, target: "Any" = None) -> None:
        if name.partition(".")[0] not in STANDARD_MODULES:
            note(KIND, f"module {name}")


def _watch(owner: "Any", name: str, describe: "Any") -> None:
    """Make a function record what `describe` returns for its arguments. Older versions lack some functions."""
    function = getattr(owner, name, None)
    if function is None:
        return

    def watching(*arguments: "Any", **options: "Any") -> "Any":
        text = describe(*arguments, **options)
        if text and not (text == LISTING and _selecting):
            note(KIND, text)
        _selecting.append(None)  # a query for one group lists all packages on its way
        try:
            return function(*arguments, **options)
        finally:
            _selecting.pop()

    setattr(owner, name, __import__("functools").update_wrapper(watching, function))


def _describe_group(*_: "Any", group: "Any" = None, **others: "Any") -> str:
    return f"group {group}" if group else ""


def _describe_name(distribution_name: "Any" = None, **options: "Any") -> str:
    name = distribution_name or options.get("name")
    return f"name {name}" if name else LISTING


def _adapt_metadata(module: "Any") -> None:
    _watch(module, "entry_points", lambda **options: _describe_group(**options) or LISTING)
    _watch(module, "distribution", _describe_name)
    _watch(module, "metadata", _describe_name)
    _watch(module, "distributions", _describe_name)
    _watch(getattr(module, "EntryPoints", None), "select", _describe_group)
    for name in ("get", "__getitem__"):
        _watch(getattr(module, "SelectableGroups", None), name, lambda _, name, *rest, **more: f"group {name}")


def _adapt_resources(module: "Any") -> None:
    _watch(module, "iter_entry_points", lambda group, name=None: f"group {group}")
    _watch(module, "get_distribution", lambda dist: f"name {dist}" if isinstance(dist, str) else "")


def _adapt_pkgutil(module: "Any") -> None:
    _watch(module, "iter_modules", lambda path=None, prefix="": LISTING if path is None else "")
