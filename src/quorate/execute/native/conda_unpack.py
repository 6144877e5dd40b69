"""Unpacks conda packages as one /usr. Their hashes are pinned, so this needs no jail. Their scripts are never run."""

from __future__ import annotations

import contextlib
import itertools
import json
import re
import sys
import tarfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

PREFIX = b"/usr"
SYSROOT = "x86_64-conda-linux-gnu/sysroot/"
OF_GLIBC = re.compile(r"lib64/.*|usr/lib64/(gconv|locale/C\.utf8)/.*|usr/bin/(getconf|ldd|locale)")
KEPT = re.compile(r"(bin|lib|libexec|ssl|share/zoneinfo)/.*|share/terminfo/../(dumb|xterm)|include/.*/pyconfig\.h")
LEFT_OUT = re.compile(r"\.(a|o|pyc)$|/(pkgconfig|cmake|idlelib|ensurepip|turtledemo|demos)/")
LINKS = {"lib64": "lib", "bin/sh": "bash", "lib/libc.so": "libc.so.6", "lib/libm.so": "libm.so.6"}
"""This glibc looks for libraries in lib64 only, and `ctypes.util.find_library` for names without a version."""


def unpack(package: Path, target: Path) -> None:
    with zipfile.ZipFile(package) as archive:
        about = list(_members(archive, "info-"))
        licences = [(member, content) for member, content in about if member.name.startswith("info/licenses/")]
        info = {member.name: content for member, content in about}
        listed = {row["_path"]: row for row in json.loads(info["info/paths.json"])["paths"]}
        name = json.loads(info["info/index.json"])["name"]
        for member, content in itertools.chain(licences, _members(archive, "pkg-")):
            path = target / _place(member.name).replace("info/licenses", f"share/licenses/{name}")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            if member.issym():
                path.symlink_to(member.linkname)
            elif member.islnk():
                path.hardlink_to(target / _place(member.linkname))
            else:
                path.write_bytes(_relocated(content, listed.get(member.name, {})))
                path.chmod(0o755 if member.mode & 0o100 else 0o644)


def add_links(target: Path) -> None:
    for name, goal in LINKS.items():
        with contextlib.suppress(FileExistsError):
            (target / name).symlink_to(goal)


def _members(archive: zipfile.ZipFile, part: str) -> Iterator[tuple[tarfile.TarInfo, bytes]]:
    [name] = [name for name in archive.namelist() if name.startswith(part)]
    with zstd.open(archive.open(name)) as stream, tarfile.open(fileobj=stream, mode="r:") as tar:
        for member in tar:
            if _place(member.name) and not member.isdir():
                file = tar.extractfile(member) if member.isfile() else None
                yield member, file.read() if file else b""


def _place(name: str) -> str:
    """The path below /usr. Nothing for what only compilers and readers of manuals need."""
    if name.startswith(SYSROOT):
        inner = name.removeprefix(SYSROOT)
        return inner.removeprefix("usr/").replace("lib64/", "lib/") if OF_GLIBC.fullmatch(inner) else ""
    return name if name.startswith("info/") or (KEPT.fullmatch(name) and not LEFT_OUT.search(name)) else ""


def _relocated(content: bytes, row: dict[str, str]) -> bytes:
    """As conda does it: in a binary file, NUL bytes fill each string up to its old length."""
    placeholder = row.get("prefix_placeholder", "").encode()
    if not placeholder:
        return content
    if row.get("file_mode") != "binary":
        return content.replace(placeholder, PREFIX)
    strings = re.compile(re.escape(placeholder) + rb"[^\0]*")
    return strings.sub(lambda found: found[0].replace(placeholder, PREFIX).ljust(len(found[0]), b"\0"), content)
