"""Finds the example files: in the installed package, or in the checkout that an editable install points to."""

from __future__ import annotations

from importlib.resources import files
from pathlib import Path

from quorate.errors import UnreadableFile

CHECKOUT = Path(__file__).resolve().parents[3]


def example(folder: str, name: str) -> Path:
    """Return the path of an example file. Raise UnreadableFile if it is not installed."""
    places = [Path(str(files("quorate")))]
    if (CHECKOUT / "pyproject.toml").is_file():
        places.append(CHECKOUT)
    for place in places:
        path = place / "examples" / folder / name
        if path.is_file():
            return path
    raise UnreadableFile(
        f"the example file {folder}/{name} is not installed", field="examples", fix="reinstall quorate"
    )
