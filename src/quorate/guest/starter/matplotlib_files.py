"""Gives matplotlib the settings, styles and fonts of the project's `matplotlib-config`, in place of a user's own.

The record says what the run has asked for, because only the client knows whether the user has such files.
"""

import contextlib
import os
import sys
from itertools import takewhile
from typing import Any

from . import FOLDER, note

MATPLOTLIB_CONFIG = "matplotlib-config"
_CONFIG = os.path.join(FOLDER, MATPLOTLIB_CONFIG)
_GENERIC_FAMILIES = ("serif", "sans-serif", "cursive", "fantasy", "monospace")


def load_settings(matplotlib: Any) -> None:
    """Load the project's `matplotlibrc`, unless matplotlib has found one that would take precedence over a user's."""
    if _has_own_directory() or not matplotlib.matplotlib_fname().startswith(os.path.dirname(matplotlib.__file__)):
        return
    note("matplotlibrc")
    path = os.path.join(_CONFIG, "matplotlibrc")
    if os.path.isdir(_CONFIG) and os.path.isfile(path):
        values = dict(dict.items(matplotlib.rc_params_from_file(path, use_default_template=False)))
        values.pop("backend", None)  # it can name a module, which no reader of a bundle would expect to run
        dict.update(matplotlib.rcParams, values)
        dict.update(matplotlib.rcParamsOrig, values)


def load_styles(style: Any) -> None:
    """Add the project's styles to the module `matplotlib.style`, and record the name of each style that is used."""
    if _has_own_directory():
        return
    use = style.use
    owner: Any = sys.modules[use.__module__]  # before matplotlib 3.11, this is `style.core`
    if _list_files("stylelib"):
        owner.USER_LIBRARY_PATHS.append(os.path.join(_CONFIG, "stylelib"))
        owner.reload_library()
        style.library = owner.library

    def use_recorded(style: Any) -> Any:
        for name in style if isinstance(style, (list, tuple)) else [style]:
            if isinstance(name, str):
                note("styles", name)
        return use(style)

    owner.use = style.use = use_recorded


def load_fonts(fonts: Any, settings: Any) -> None:
    """Add the project's fonts to the module `matplotlib.font_manager`, and record those that it seeks in vain."""
    for path in _list_files("fonts"):
        with contextlib.suppress(Exception):  # matplotlib also passes over an installed font that it cannot read
            if hasattr(fonts.fontManager, "addfont"):  # since matplotlib 3.2
                fonts.fontManager.addfont(path)
            else:
                fonts.fontManager.ttflist += fonts.createFontList([path])
    score = fonts.FontManager.score_family

    def score_recorded(manager: Any, families: Any, candidate: str) -> Any:
        if manager.ttflist and candidate == manager.ttflist[0].name:  # each search scores every font
            present = {font.name.lower() for font in manager.ttflist}
            for family in families if isinstance(families, (list, tuple)) else [families]:
                _record_lack(family.lower(), present, settings)
        return score(manager, families, candidate)

    fonts.FontManager.score_family = score_recorded


def _record_lack(family: str, present: "set[str]", settings: Any) -> None:
    """Record the fonts that matplotlib would prefer to those that are `present`, in lines, with the best first."""
    family = "sans-serif" if family in ("sans", "sans serif") else family
    names = settings[f"font.{family}"] if family in _GENERIC_FAMILIES else [family]
    lacked = list(takewhile(lambda name: name not in present, map(str.lower, names)))
    if lacked:
        note("fonts", "\n".join(lacked))


def _has_own_directory() -> bool:
    """Return whether the script or its command has chosen the directory of settings, which hides the user's."""
    return os.environ.get("MPLCONFIGDIR") != "/tmp/.matplotlib"


def _list_files(name: str) -> "list[str]":
    folder = os.path.join(_CONFIG, name)
    if not (os.path.isdir(_CONFIG) and os.path.isdir(folder)):
        return []
    note("listed", f"{MATPLOTLIB_CONFIG}/{name}/*")  # `lookups` passes over the listings of an import
    return [os.path.join(folder, entry) for entry in sorted(os.listdir(folder))]
