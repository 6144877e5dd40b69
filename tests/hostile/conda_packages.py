"""Gives a hostile conda package to the unpacker, without its jail, and checks what it has done to the disk."""

from __future__ import annotations

import contextlib
import os
import stat
import tarfile
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.support.programs.conda_archives import Member, build_conda

from quorate.execute.native.jailed_local import prepare_conda

STEM = "a-1-0"
ROOM_BYTES = 1 << 20
LEVELS = 8
"""The target lies so deep in a scratch folder that even a broken unpacker writes nowhere else."""
KINDS = {b"s": tarfile.SYMTYPE, b"h": tarfile.LNKTYPE, b"d": tarfile.DIRTYPE, b"p": tarfile.FIFOTYPE}
SEEDS = [
    b"f bin/a text\ns bin/b a\nh bin/c bin/a\nd lib \nf lib/libz.a x\nf python-scripts/d y",
    b"s lib ../..\nf lib/victim x\nh a ../victim\nf /victim x\np fifo ",
    b'f a /old/build/prefix/x\0y\nf info/paths.json {"paths":[{"_path":"a","file_mode":"binary",'
    b'"prefix_placeholder":"/old/build/prefix"}]}',
    b"f a /old/build/prefix\ns b ../victim\nf info/has_prefix /old/build/prefix text a",
    b'f info/link.json {"noarch":{"entry_points":["a = b.c:d"]}}\nf site-packages/b.py x',
    b"f a/b.py x\nf a/__pycache__/b.cpython-36.pyc 33\r_time\1\0\0\0code\nf a/__pycache__/b.cpython-38.pyc x",
]


def read_listing(data: bytes) -> None:
    """Each line is one member: a letter for its kind, its name, and its content. Random changes to a real archive
    would hardly ever get past the checksums."""
    rows = [(*line.split(b" ", 2), b"", b"") for line in data.split(b"\n")]
    members = [Member(os.fsdecode(name), content, KINDS.get(kind, tarfile.REGTYPE)) for kind, name, content, *_ in rows]
    if data.count(b"..") < LEVELS:
        unpack_and_check(lambda top: build_conda(STEM, confine(members, top))[1], ValueError)


def confine(members: Iterable[Member], top: Path) -> Iterable[Member]:
    """Let absolute names and targets begin at the scratch folder."""
    for member in members:
        name = f"{top}{member.name}" if member.name.startswith("/") else member.name
        is_absolute_link = member.kind in (tarfile.SYMTYPE, tarfile.LNKTYPE) and member.content.startswith(b"/")
        yield member._replace(name=name, content=bytes(top) + member.content if is_absolute_link else member.content)


def unpack_and_check(build: Callable[[Path], bytes], *refusals: type[Exception]) -> bool:
    """Return whether the package was taken. Either way, nothing outside the target has changed, and the target has only
    plain files, links and folders, within its room."""
    with tempfile.TemporaryDirectory() as folder:
        top = Path(folder)
        target = top.joinpath(*"d" * LEVELS)
        target.mkdir(parents=True)
        (top / "package").write_bytes(build(top))
        for victim in (top / "victim", target.with_name("victim")):
            victim.write_text("/old/build/prefix")
        before = _describe_outside(top, target)
        is_taken = False
        with contextlib.suppress(*refusals):
            is_taken = prepare_conda(str(top / "package"), str(target), STEM, ROOM_BYTES) <= ROOM_BYTES
        assert _describe_outside(top, target) == before
        inside = [path.lstat() for path in _walk(target)]
        files = [one for one in inside if not stat.S_ISDIR(one.st_mode) and not stat.S_ISLNK(one.st_mode)]
        assert all(one.st_mode in (0o100644, 0o100755) and one.st_nlink == 1 for one in files)
        assert sum(one.st_size for one in files) <= ROOM_BYTES
        return is_taken


def _describe_outside(top: Path, target: Path) -> dict[Path, object]:
    outside = (path for path in _walk(top) if target not in path.parents)
    return {path: (path.lstat().st_mode, path.is_file() and path.read_bytes()) for path in outside}


def _walk(top: Path) -> list[Path]:
    return [Path(folder, name) for folder, folders, files in os.walk(top) for name in folders + files]
