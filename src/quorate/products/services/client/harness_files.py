"""The files of the harness: the code that is uploaded with each Python app of edition 2 and calls the app."""

from __future__ import annotations

from pathlib import Path

from quorate.model.runs.workspace import PACKAGES
from quorate.products.services import guest

HARNESS_PACKAGE = "_quorate_app"


def harness_files() -> dict[str, bytes]:
    """Return the harness's source files, by their paths in the release."""
    sources = sorted(Path(guest.__file__).parent.glob("*.py"))
    return {f"{PACKAGES}{HARNESS_PACKAGE}/{source.name}": source.read_bytes() for source in sources}


def bcrypt_files(version: str) -> dict[str, bytes]:
    """Return a `bcrypt` package that forwards to the harness's implementation, by path in the packages directory."""
    module = f"globals().update(__import__('{HARNESS_PACKAGE}.bcrypt').bcrypt.names_of({version!a}))\n"
    metadata = f"Metadata-Version: 2.1\nName: bcrypt\nVersion: {version}\n"
    return {"bcrypt.py": module.encode(), f"bcrypt-{version}.dist-info/METADATA": metadata.encode()}
