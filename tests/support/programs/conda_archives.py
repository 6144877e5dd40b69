"""Hand-made conda packages in both formats, also with members that no real package has."""

from __future__ import annotations

import bz2
import hashlib
import io
import json
import sys
import tarfile
import zipfile
from collections.abc import Iterable
from typing import NamedTuple

from quorate.model.locks.environment_lock import CondaPackage

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

SUFFIXES = (".conda", ".tar.bz2")


class Member(NamedTuple):
    """`content` is the target if the member is a link."""

    name: str
    content: bytes = b""
    kind: bytes = tarfile.REGTYPE
    mode: int = 0o644


def make_link(name: str, target: str, kind: bytes = tarfile.SYMTYPE) -> Member:
    return Member(name, target.encode(), kind)


def make_json(name: str, /, **fields: object) -> Member:
    return Member(name, json.dumps(fields).encode())


def pack_tar(members: Iterable[Member]) -> bytes:
    blocks = []
    for member in members:
        header = tarfile.TarInfo(member.name)
        header.type = member.kind
        header.mode = member.mode
        if header.issym() or header.islnk():
            header.linkname = member.content.decode(errors="surrogateescape")
        else:
            header.size = len(member.content)
        blocks += [header.tobuf(), member.content[: header.size], bytes(-header.size % tarfile.BLOCKSIZE)]
    return b"".join(blocks) + bytes(2 * tarfile.BLOCKSIZE)


def compress(info: bytes, files: bytes, suffix: str) -> bytes:
    """Return a package with these two tar archives. In a .tar.bz2, the description comes after the files."""
    if suffix == ".tar.bz2":
        return bz2.compress(files[: -2 * tarfile.BLOCKSIZE] + info, 1)
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        archive.writestr(zipfile.ZipInfo("info-a.tar.zst"), zstd.compress(info))
        archive.writestr(zipfile.ZipInfo("pkg-a.tar.zst"), zstd.compress(files))
    return package.getvalue()


def build_conda(stem: str, members: Iterable[Member], suffix: str = ".conda") -> tuple[CondaPackage, bytes]:
    """Return the package NAME-VERSION-BUILD and its bytes. A member may replace its info/index.json."""
    name, version, build = stem.rsplit("-", 2)
    members = [make_json("info/index.json", name=name, version=version, build=build), *members]
    info = pack_tar(member for member in members if member.name.startswith("info/"))
    data = compress(info, pack_tar(member for member in members if not member.name.startswith("info/")), suffix)
    return CondaPackage("linux-64", stem + suffix, hashlib.sha256(data).digest(), len(data)), data
