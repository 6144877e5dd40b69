"""Gets the package that holds a runtime. It is never installed, and none of its Python code runs on the host."""

from __future__ import annotations

import hashlib
import io
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from importlib.util import find_spec
from pathlib import Path

from quorate.errors import InvalidField, UnreadableFile, WorldError
from quorate.execute.runtimes.published import PinnedWheel


def checked_wheel(pin: PinnedWheel, path: Path) -> zipfile.ZipFile:
    """The archive at `path`, if it is exactly the pinned one. Raises UnreadableFile or InvalidField."""
    fix = f"get it with: {_by_hand(pin)}"
    try:
        with path.open("rb") as file:
            data = file.read(pin.size_bytes + 1)
            size = max(len(data), os.fstat(file.fileno()).st_size)
    except OSError as fault:
        raise UnreadableFile(f"{path}: {fault.strerror}", field="from", fix=fix) from None
    if size != pin.size_bytes:
        what = "is cut off or of another version" if size < pin.size_bytes else "is of another version"
        raise InvalidField(
            f"{path} has {size:,} bytes: it {what}", field="from", limit=f"{pin.size_bytes:,} bytes", fix=fix
        )
    if (found := hashlib.sha256(data).hexdigest()) != pin.sha256:
        raise InvalidField(
            f"{path} is altered: its SHA-256 begins with {found[:16]}", field="from", limit=pin.sha256[:16], fix=fix
        )
    return zipfile.ZipFile(io.BytesIO(data))


def downloaded_wheel(pin: PinnedWheel, folder: Path) -> zipfile.ZipFile:
    """Lets pip fetch the package into `folder`, from the index that the user has set up. pip keeps a file of an earlier
    try if its hash is right. Raises WorldError."""
    fix = f"try again, or run `{_by_hand(pin)}` elsewhere and add --from FILE"
    folder.mkdir(exist_ok=True)
    wanted = folder / "wanted.txt"
    wanted.write_text(f"{pin.package}=={pin.version} --hash=sha256:{pin.sha256}\n")
    options = ["--no-deps", "--only-binary=:all:", "--ignore-requires-python"]
    done = run_pip("download", *options, "--dest", str(folder), "--requirement", str(wanted))
    if done.returncode:
        why = done.stderr.strip().rpartition("\n")[2].removeprefix("ERROR: ")[:160]
        if "DO NOT MATCH THE HASHES" in done.stderr:
            why = "the download is cut off or altered"
        raise WorldError(f"pip did not get {pin.package} {pin.version}: {why}", field="runtime", fix=fix)
    return checked_wheel(pin, folder / pin.file_name)


def run_pip(*words: str, timeout_s: float | None = None) -> subprocess.CompletedProcess[str]:
    """Raises WorldError if this machine has no pip."""
    command = [*_pip_command(), "--disable-pip-version-check", "--no-input", *words]
    return subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=timeout_s
    )


def _pip_command() -> list[str]:
    """An environment that uv has made has no pip. Then the machine's will do, Python's own copy, or one of uv."""
    if find_spec("pip"):
        return [sys.executable, "-P", "-m", "pip"]
    if program := shutil.which("pip3"):
        return [program]
    bundled = sysconfig.get_config_var("WHEEL_PKG_DIR") or f"{sysconfig.get_path('stdlib')}/ensurepip/_bundled"
    for wheel in Path(bundled).glob("pip-*.whl"):
        return [sys.executable, str(wheel / "pip")]
    if program := shutil.which("uv"):
        return [program, "tool", "run", "--quiet", "--python", sys.executable, "pip"]
    fix = f"install it, as with: uv pip install --python {shlex.quote(sys.executable)} pip"
    raise WorldError("not installed, and downloads need it", field="pip", fix=fix)


def _by_hand(pin: PinnedWheel) -> str:
    return f"pip download --no-deps {pin.package}=={pin.version}"
