"""Builds a Go program with a fixed Go release from conda-forge, so that an operator needs no toolchain.

Go verifies every module against its public checksum database, as it does for any `go install`.
"""

from __future__ import annotations

import asyncio
import os
import platform
import subprocess
import tempfile
from pathlib import Path

from quorate.errors import DiskFull, WorldError
from quorate.execute.packages.file_store import PackageFiles
from quorate.files.private import lack_of_room
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.units import MIB

GO_PACKAGE = CondaPackage(
    subdir="linux-64",
    file_name="go-1.26.3-h1a1113d_0.conda",
    sha256=bytes.fromhex("79ca91d63d14f0eb151a6e3e199b880e277e8485083f7001321b6c3178f877da"),
    size_bytes=55_702_505,
)
"""The variant without cgo, which needs no other package."""
BUILD_BYTES = 2048 * MIB  # the free disk space that a build needs
BUILD_TIMEOUT_S = 3600


def can_build_here() -> bool:
    """Return whether `GO_PACKAGE` runs on this machine."""
    return (platform.system(), platform.machine()) == ("Linux", "x86_64")


def build_go_program(package: str, target: Path) -> None:
    """Build `package`, given as PATH@VERSION, into the file `target`. Raise a WorldError if that fails.

    The file appears only when it is complete. The toolchain, the sources and Go's cache are deleted afterwards.
    """
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        if shortage := lack_of_room(target.parent, BUILD_BYTES):
            raise DiskFull(f"{target.name} cannot be built: {shortage}", fix="free some space, or set XDG_DATA_HOME")
        # Build next to the target, because /tmp is often small or mounted noexec.
        with tempfile.TemporaryDirectory(prefix=".build-", dir=target.parent) as name:
            scratch = Path(name)
            _run_install(_fetch_go(scratch), package, scratch)
            (program,) = (scratch / "bin").iterdir()
            program.replace(target)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise _build_error(package, str(error)) from None


def _fetch_go(scratch: Path) -> Path:
    """Download `GO_PACKAGE` into `scratch`, check its hash and unpack it. Return its root directory."""
    from rattler.package_streaming import extract

    archive = scratch / GO_PACKAGE.file_name  # rattler reads the format from the name
    archive.symlink_to(asyncio.run(PackageFiles(scratch / "download").fetch(GO_PACKAGE)))
    try:
        extract(archive, scratch / "toolchain")
    except Exception as error:  # rattler's errors have no common base class
        raise OSError(f"{archive.name} cannot be unpacked: {error}") from None
    return scratch / "toolchain" / "go"


def _run_install(root: Path, package: str, scratch: Path) -> None:
    """Run `go install` with the toolchain at `root`. The operator's settings for proxies and checksums apply."""
    places = {"GOBIN": "bin", "GOPATH": "path", "GOMODCACHE": "modules", "GOCACHE": "cache", "GOTMPDIR": ""}
    environment = os.environ | {name: str(scratch / place) for name, place in places.items()}
    environment |= {"GOROOT": str(root), "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
    completed = subprocess.run(
        [root / "bin" / "go", "install", "-trimpath", "-modcacherw", "-ldflags=-s -w", package],
        env=environment,
        cwd=scratch,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=BUILD_TIMEOUT_S,
    )
    if completed.returncode:
        lines = completed.stderr.decode(errors="replace").strip().splitlines()
        raise _build_error(package, lines[-1].strip()[:300] if lines else f"status {completed.returncode}")


def _build_error(package: str, cause: str) -> WorldError:
    fix = f"check the network and GOPROXY, and run the command again; or run go install {package}"
    return WorldError(f"the build of {package} failed: {cause}", fix=fix)
