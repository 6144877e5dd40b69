"""Makes small wheels in the folder `wheels`, for pip to find, and small installed packages in `.venv`."""

from __future__ import annotations

import zipfile
from collections.abc import Sequence
from pathlib import Path

SITE = Path(".venv/lib/python3.12/site-packages")


def _metadata(name: str, version: str, needs: Sequence[str], pythons: str = ">=3") -> str:
    lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}", f"Requires-Python: {pythons}"]
    return "\n".join([*lines, *(f"Requires-Dist: {need}" for need in needs)])


def wheel(
    name: str,
    files: dict[str, str],
    needs: Sequence[str] = (),
    tag: str = "py3-none-any",
    version: str = "1.0",
    pythons: str = ">=3",
) -> None:
    Path("wheels").mkdir(exist_ok=True)
    with zipfile.ZipFile(f"wheels/{name}-{version}-{tag}.whl", "w") as archive:
        archive.writestr(f"{name}-{version}.dist-info/METADATA", _metadata(name, version, needs, pythons))
        archive.writestr(f"{name}-{version}.dist-info/WHEEL", f"Wheel-Version: 1.0\nTag: {tag}\n")
        archive.writestr(f"{name}-{version}.dist-info/RECORD", "")
        for path, text in files.items():
            archive.writestr(path, text)


def install(name: str, files: dict[str, str], needs: Sequence[str] = (), version: str = "1.0") -> None:
    """Writes what pip would, into the virtual environment of the current folder."""
    files = {**files, f"{name}-{version}.dist-info/METADATA": _metadata(name, version, needs)}
    files[f"{name}-{version}.dist-info/RECORD"] = "".join(f"{path},,\n" for path in files)
    for path, text in files.items():
        (SITE / path).parent.mkdir(parents=True, exist_ok=True)
        (SITE / path).write_text(text)
    Path(".venv/pyvenv.cfg").write_text("include-system-site-packages = false\n")


def needing(*requirements: str) -> str:
    """The first lines of a script with these dependencies."""
    return f"# /// script\n# dependencies = {list(requirements)}\n# ///\n"
