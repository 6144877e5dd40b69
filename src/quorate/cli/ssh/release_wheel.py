"""Packs the running release as a wheel, with the versions of its dependencies.

Quorate is on no package index, and the wheel that was once installed here may be gone. So the wheel is built from the
files that this process imports, which works for an installed wheel and for a checkout alike.
"""

from __future__ import annotations

import base64
import hashlib
import io
import os
import platform
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from functools import cached_property
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from uv import find_uv_bin

from quorate import __version__
from quorate.environments.projects.uv_settings import UV_S, pip_options, uv_settings
from quorate.errors import WorldError
from quorate.execute.native.rootfs import root_packages
from quorate.execute.packages.pip_settings import read_pip_options
from quorate.execute.waiting import run_blocking

PACKAGES = ("quorate", "quorate_functions", "quorate_models", "mhr", "snakemake_executor_plugin_quorate")
INFO = f"quorate-{__version__}.dist-info"
WHEEL_FILE = b"Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
REINSTALL = "install Quorate again on this machine; in a checkout, run make setup"
PYTHON_PACKAGES = (
    "python bzip2 ca-certificates libexpat libffi libgcc liblzma libmpdec libsqlite libuuid libzlib ncurses openssl"
)
"""The packages of the native runtime that its Python needs outside a sandbox."""


class Release:
    """The running release. `name` is its version plus a digest of its files and dependency versions."""

    wheel_name = f"quorate-{__version__}-py3-none-any.whl"

    def __init__(self) -> None:
        try:
            paths = _collect_files()
            self.constraints = "".join(f"{name}=={version}\n" for name, version in sorted(_pin_dependencies().items()))
        except metadata.PackageNotFoundError as missing:
            raise WorldError(f"the package {missing.name} is not installed", fix=REINSTALL) from None
        # Read the files once, so that the name matches the wheel even if a checkout is edited during the command.
        self._files = [
            (zipfile.ZipInfo.from_file(path, name, strict_timestamps=False), path.read_bytes())
            for name, path in paths.items()
        ]
        self._record = "".join(f'"{entry.filename}",{_format_hash(content)}\n' for entry, content in self._files)
        self.name = f"{__version__}-{hashlib.sha256((self._record + self.constraints).encode()).hexdigest()[:12]}"

    @cached_property
    def wheel(self) -> bytes:
        packed = io.BytesIO()
        with zipfile.ZipFile(packed, "w") as archive:
            for entry, content in self._files:
                archive.writestr(entry, content, zipfile.ZIP_DEFLATED, compresslevel=1)
            archive.writestr(f"{INFO}/WHEEL", WHEEL_FILE)
            last_lines = f"{INFO}/WHEEL,{_format_hash(WHEEL_FILE)}\n{INFO}/RECORD,,\n"
            archive.writestr(f"{INFO}/RECORD", self._record + last_lines)
        return packed.getvalue()


def _collect_files() -> dict[str, Path]:
    """Return the files of the wheel by their names in it, except for WHEEL and RECORD."""
    distribution = metadata.distribution("quorate")
    files = {}
    for listed in distribution.files or ():
        # For a checkout, this list has only the examples and metadata. The code is collected below.
        if str(listed).startswith(("quorate/", f"{INFO}/METADATA", f"{INFO}/entry_points.txt", f"{INFO}/licenses/")):
            files[str(listed)] = Path(str(listed.locate()))
    if f"{INFO}/METADATA" not in files:
        raise WorldError(
            f"the code is of release {__version__}, but {distribution.version} is installed", fix=REINSTALL
        )
    for package in PACKAGES:
        spec = find_spec(package)
        if spec is None or spec.origin is None:
            raise metadata.PackageNotFoundError(package)
        directory = Path(spec.origin).parent
        files |= {path.relative_to(directory.parent).as_posix(): path for path in directory.rglob("*")}
    return {name: path for name, path in sorted(files.items()) if _is_shipped(name) and path.is_file()}


def _is_shipped(name: str) -> bool:
    return not any(part == "__pycache__" or part.startswith(".") for part in name.split("/"))


def _format_hash(content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"sha256={digest},{len(content)}"


def _pin_dependencies() -> dict[str, str]:
    """Return the installed version of each direct and indirect dependency of Quorate, excluding Quorate's extras."""
    versions: dict[str, str] = {}
    wanted = [("quorate", "")]
    for package, extra in wanted:  # The loop also visits the packages that it appends.
        distribution = metadata.distribution(package)
        versions[package] = distribution.version
        requirements = map(Requirement, distribution.requires or ())
        needed = [one for one in requirements if one.marker is None or one.marker.evaluate({"extra": extra})]
        found = {(str(canonicalize_name(one.name)), name) for one in needed for name in ("", *one.extras)}
        wanted += sorted(found.difference(wanted))
    del versions["quorate"]
    return versions


def pack_python(prefix: bytes) -> bytes:
    """Return the native runtime's Python as a gzipped tar archive, for a machine that will unpack it at `prefix`."""
    from quorate.execute.native.root_layout import unpack_pinned
    from quorate.execute.native.store import NativeStore

    files = NativeStore().files
    packages = [one for one in root_packages() if one.package in PYTHON_PACKAGES.split()]
    for package in packages:
        run_blocking(files.fetch(package))
    packed = io.BytesIO()
    with tempfile.TemporaryDirectory() as directory, tarfile.open(fileobj=packed, mode="w:gz", compresslevel=1) as tar:
        unpack_pinned(packages, files, Path(directory, "python"), prefix)
        tar.add(Path(directory, "python"), ".")
    return packed.getvalue()


def pack_pip() -> bytes:
    """Return pip as a zip archive from which Python can import it. It tells the settings of a machine without pip."""
    distribution = metadata.distribution("pip")
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED, compresslevel=1, strict_timestamps=False) as archive:
        for listed in distribution.files or ():
            if listed.parts[0] == "pip" and listed.suffix not in (".pyc", ".exe"):
                archive.write(str(listed.locate()), str(listed))
    return packed.getvalue()


def fetch_uv(processor: str) -> bytes:
    """Return the uv binary for Linux on `processor`, because the other machine may have neither pip nor ensurepip.

    Use the local binary if the platform matches, and otherwise download it from this machine's package index.
    """
    if (sys.platform, platform.machine()) == ("linux", processor):
        return Path(find_uv_bin()).read_bytes()
    variables, lines = uv_settings(pip_options(read_pip_options()))
    wanted = "\n".join([*lines, f"uv=={metadata.version('uv')}"])
    failure = WorldError(f"uv for {processor} could not be downloaded", fix="check this machine's package index")
    with tempfile.TemporaryDirectory() as directory:
        command = [find_uv_bin(), "pip", "install", "-r", "-", "--no-deps", "--no-build", f"--directory={directory}"]
        command += [f"--python={sys.executable}", f"--python-platform={processor}-manylinux_2_28", "--target=."]
        try:
            subprocess.run(
                command, input=wanted.encode(), env=os.environ | variables, capture_output=True, timeout=UV_S
            )
            return Path(directory, "bin", "uv").read_bytes()
        except (subprocess.TimeoutExpired, FileNotFoundError):
            raise failure from None
