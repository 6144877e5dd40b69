"""Loads the project's settings and fonts. In a native run, `for_matplotlib` imports `font_manager` at once."""

import sys
from typing import Any

from .matplotlib_files import load_fonts, load_settings


def adapt(fonts: Any) -> None:
    matplotlib = sys.modules["matplotlib"]
    load_settings(matplotlib)
    load_fonts(fonts, matplotlib.rcParams)
