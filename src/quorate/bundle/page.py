"""Writes out `verify.html`, the page that checks a bundle in a browser. `scripts/verify_page.py` builds it."""

from __future__ import annotations

from pathlib import Path

from quorate.errors import InvalidField

PAGE = Path(__file__).with_name("verify.html")


def write_page(path: Path) -> str:
    """Write the verification page to a new file, and return the line for the user. Raises InvalidField."""
    page = PAGE.read_bytes()
    try:
        # An existing file is kept, because `--page study.zip` would otherwise destroy the bundle.
        with path.open("xb") as file:
            file.write(page)
    except OSError as error:
        fix = "name a new file, such as verify.html"
        raise InvalidField(f"cannot write {path}: {error.strerror}", field="page", fix=fix) from None
    return f"wrote {path}; open it in a browser, and drop a bundle on it"
