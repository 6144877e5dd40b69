"""Makes small wheels in the folder `wheels`, for pip to find."""

from __future__ import annotations

import zipfile
from collections.abc import Sequence
from pathlib import Path


def wheel(name: str, files: dict[str, str], needs: Sequence[str] = (), tag: str = "py3-none-any") -> None:
    about = ["Metadata-Version: 2.1", f"Name: {name}", "Version: 1.0", *(f"Requires-Dist: {need}" for need in needs)]
    Path("wheels").mkdir(exist_ok=True)
    with zipfile.ZipFile(f"wheels/{name}-1.0-{tag}.whl", "w") as archive:
        archive.writestr(f"{name}-1.0.dist-info/METADATA", "\n".join(about))
        archive.writestr(f"{name}-1.0.dist-info/WHEEL", f"Wheel-Version: 1.0\nTag: {tag}\n")
        for path, text in files.items():
            archive.writestr(path, text)


def needing(*requirements: str) -> str:
    """The first lines of a script with these dependencies."""
    return f"# /// script\n# dependencies = {list(requirements)}\n# ///\n"
