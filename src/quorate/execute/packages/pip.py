"""Downloads wheels with pip, which knows the user's indexes, proxies, certificates and passwords. It installs nothing,
and builds nothing."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path

from uv import find_uv_bin

from quorate.errors import WorldError
from quorate.model.units import KIB, MIB
from quorate.model.wheel_lock import Wheel

QUIET = ("--disable-pip-version-check", "--no-input")
ONLY_FILES = ("--no-deps", "--only-binary=:all:", "--ignore-requires-python", "--no-cache-dir", "--progress-bar=off")
SILENCE_S = 15
START_S, BYTES_PER_S_MIN = 120, 50 * KIB
MEMORY_BYTES = 1024 * MIB
NO_ANSWER = "the index does not answer"
CAUSES = {
    "DO NOT MATCH THE HASHES|IncompleteRead|incomplete-download": "the download is cut off or altered",
    "is invalid|invalid wheel|invalid metadata|inconsistent (name|version)": "it is no valid wheel",
    "File too large": "the file is larger than stated",
    "No space left|quota exceeded": "the disk is full",
    "CERTIFICATE_VERIFY_FAILED": "the certificate of the index is not trusted",
    "40[13] Client Error": "the index refuses this machine",
    "Retrying|timed out|Max retries|Server Error|Connection broken": NO_ANSWER,
    "No matching distribution": "No matching distribution is in the index",
    "MemoryError": "its metadata is too large",
}
"""pip's own words may hold the operator's addresses, and ours go to requesters."""


async def download(wheels: Sequence[Wheel], folder: Path) -> str:
    """Puts the files into `folder`. Returns why that failed, or nothing."""
    wanted = folder / "wanted.txt"
    wanted.touch(mode=0o600)  # the address of an index may hold a password
    pins = [f"{wheel.package} (=={wheel.version}) --hash=sha256:{wheel.sha256.hex()}" for wheel in wheels]
    command = [*_pip_command(), *QUIET, "download", *ONLY_FILES, *_tag_options(wheels), "--retries=1"]
    command += [f"--timeout={SILENCE_S}", f"--dest={folder}", f"--requirement={wanted}"]
    sizes = [wheel.size_bytes for wheel in wheels]
    try:
        async with asyncio.timeout(START_S + sum(sizes) / BYTES_PER_S_MIN):
            wanted.write_text("\n".join([*await _indexes_of_uv(folder), *pins]))
            code, said = await _run(command, os.environ, folder, max(sizes))
    except TimeoutError:
        return "the index is too slow"
    causes = (cause for pattern, cause in CAUSES.items() if re.search(pattern, said))
    return next(causes, f"pip ended with code {code}") if code else ""


def _tag_options(wheels: Sequence[Wheel]) -> list[str]:
    """pip must accept these wheels, whatever Python and machine it runs on."""
    minors = [int(minor) for wheel in wheels for minor in re.findall(r"-cp3(\d+)-cp3", wheel.file_name)] or [13]
    abi = f"cp3{minors[0]}" + "m" * (minors[0] < 8)
    options = {f"--python-version=3.{minors[0]}", "--implementation=cp", f"--abi={abi}"}
    for wheel in wheels:
        platforms = re.findall(r"(?:many)?linux[\d_]{1,6}x86_64", wheel.file_name)
        options.update(f"--platform={platform}" for platform in platforms)
    return sorted(options)


async def _indexes_of_uv(folder: Path) -> list[str]:
    """What the user has set up for uv, as lines for pip. uv itself cannot download a wheel without unpacking it."""
    plain = {name: value for name, value in os.environ.items() if not name.startswith("UV_")}
    own = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    places = (own, *os.environ.get("XDG_CONFIG_DIRS", "/etc/xdg").split(":"), "/etc")
    if len(plain) == len(os.environ) and not any(os.path.exists(f"{place}/uv/uv.toml") for place in places):
        return []
    command = [find_uv_bin(), "pip", "compile", "-", "--offline", "--color=never", "--directory=/"]
    command += [f"--python={sys.executable}", f"--cache-dir={folder}/uv", "--emit-index-url", "--emit-find-links"]
    _, chosen = await _run(command, os.environ, folder)
    _, defaults = await _run([*command, "--no-config"], plain, folder)
    return [line for line in chosen.splitlines() if line.startswith("--") and line not in defaults.splitlines()]


async def _run(
    command: Sequence[str], variables: Mapping[str, str], folder: Path, file_bytes: int = 0
) -> tuple[int, str]:
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env={**variables, "TMPDIR": str(folder)},
    )
    try:
        if sys.platform == "linux":  # a job may understate a size, and pip reads a wheel's metadata into memory
            import resource

            with contextlib.suppress(ProcessLookupError, PermissionError):
                resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (file_bytes + MIB, file_bytes + MIB))
                resource.prlimit(process.pid, resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
        said, _ = await process.communicate()
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        code = await process.wait()
    return code, said.decode(errors="replace")


def run_pip(*words: str, timeout_s: float | None = None) -> subprocess.CompletedProcess[str]:
    """Raises WorldError if this machine has no pip."""
    command = [*_pip_command(), *QUIET, *words]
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
