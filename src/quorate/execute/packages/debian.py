"""Downloads pinned files of Debian 12, which supplies TeX Live and the kernel of the virtual machine.

A mirror drops a file once it is superseded. Debian's snapshot service keeps every file under its SHA-1, so that is the
second source. Only the SHA-256 decides whether a download is accepted.
"""

from __future__ import annotations

import hashlib
import os
import re
import zipfile
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorate.execute.packages import conda, pip
from quorate.model.locks.environment_lock import DEBIAN_SUFFIX, CondaPackage
from quorate.model.locks.wheel_lock import Wheel

TEXLIVE, TEXLIVE_YEAR = "texlive", "2022"
"""The name and the version of TeX Live among the packages of a job."""
MIRROR_VARIABLE = "QUORATE_DEBIAN_MIRROR"
SNAPSHOT_VARIABLE = "QUORATE_DEBIAN_SNAPSHOT"
MIRROR_FIX = f"try again, or set {MIRROR_VARIABLE} to a mirror of Debian 12 that has this file"
_SNAPSHOT_CLIENT = Wheel(
    "debsbom-0.10.2-py3-none-any.whl",
    bytes.fromhex("592bb404b87fa3e7877ae1ef041c97f339dc360ec60868a08374f54c0d89aeb0"),
    115_515,
)
"""The snapshot service's default address is read from the source of this client, which is never installed."""


class DebianFile(NamedTuple):
    """A Debian package. `path` is relative to a mirror's root."""

    path: str
    sha256: bytes
    sha1: str
    size_bytes: int


@cache
def list_texlive() -> Mapping[CondaPackage, DebianFile]:
    """Return the files of TeX Live, each under the entry that stands for it among the conda packages of a lock."""
    files = {}
    for line in Path(__file__).with_name("texlive.txt").read_text().splitlines()[1:]:
        path, sha256, sha1, size = line.split()
        file = DebianFile(path, bytes.fromhex(sha256), sha1, int(size))
        name, version, _ = path.rpartition("/")[2].split("_")
        file_name = f"tex-{name}-{re.sub('[-~]', '_', version)}{DEBIAN_SUFFIX}"
        files[CondaPackage("linux-64", file_name, file.sha256, file.size_bytes)] = file
    return files


async def download(file: DebianFile, target: Path, fetch: Callable[[Wheel], Awaitable[Path]]) -> str:
    """Download the file to `target`, and return an error message or "". `fetch` returns the local path of a wheel.

    If the user has configured a mirror, the snapshot service is used only if its address is configured too.
    """
    error = "no mirror of Debian is known"
    for mirror in _list_mirrors():
        error = await conda.download_address(f"{mirror.rstrip('/')}/{file.path}", target, file.size_bytes)
        if not error and hashlib.sha256(target.read_bytes()).digest() == file.sha256:
            return ""
        error = error or pip.ALTERED
    snapshot = os.environ.get(SNAPSHOT_VARIABLE, "")
    if snapshot == "off" or (not snapshot and os.environ.get(MIRROR_VARIABLE)):
        return error
    snapshot = snapshot or _read_snapshot_address(await fetch(_SNAPSHOT_CLIENT))
    return await conda.download_address(f"{snapshot.rstrip('/')}/file/{file.sha1}", target, file.size_bytes)


def _list_mirrors() -> list[str]:
    """Return the user's mirror, or else those of apt."""
    if mirror := os.environ.get(MIRROR_VARIABLE):
        return [mirror]
    texts = []
    for path in Path("/etc/apt").glob("sources.list*"):
        with suppress(OSError):
            texts += [one.read_text(errors="replace") for one in (path.iterdir() if path.is_dir() else [path])]
    return list(dict.fromkeys(re.findall(r"(?m)^[^#\n]*?(https?://\S+/debian)/?(?:\s|$)", "\n".join(texts))))


def _read_snapshot_address(wheel: Path) -> str:
    with zipfile.ZipFile(wheel) as archive:
        source = archive.read("debsbom/snapshot/client.py").decode()
    return str(re.findall(r'\burl="(https://[^"]+)"', source)[0])
