"""Virtual environments that know the installed packages and not this checkout, made without a network."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from pathlib import Path


def environment(folder: Path, *paths: Path, wheel: Path | None = None) -> Path:
    """Make one in `folder` and return its Python. It finds what is installed here, and what lies in `paths`; `wheel` is
    installed into it.

    The file by which this checkout is installed in place (a .pth) counts only in its own environment, so that `quorate`
    is not found here unless a path or an installation brings it."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(folder)], check=True)
    python = folder / "bin" / "python"
    ask = [str(python), "-I", "-c", "import sysconfig; print(sysconfig.get_path('purelib'))"]
    site = Path(subprocess.run(ask, check=True, capture_output=True, text=True).stdout.strip())
    if wheel is not None:  # first of all: pip must not meet the quorate of this checkout, and replace that one
        command = [
            sys.executable,
            "-m",
            "pip",
            "--python",
            str(python),
            "install",
            "--no-index",
            "--no-deps",
            str(wheel),
        ]
        subprocess.run([*command, "--quiet", "--disable-pip-version-check"], check=True)
    installed = {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    (site / "paths.pth").write_text("".join(f"{path}\n" for path in (*paths, *sorted(installed))))
    return python


def variables(python: Path, home: Path) -> dict[str, str]:
    """The environment variables of a user whose commands come from there and whose home is empty."""
    home.mkdir(parents=True, exist_ok=True)
    ours = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "QUORATE", "PYTEST"))}
    ours["QUORATE_ALLOW_UNRELEASED"] = "1"  # the user has a release
    return ours | {"PATH": f"{python.parent}{os.pathsep}{os.environ['PATH']}", "HOME": str(home)}
