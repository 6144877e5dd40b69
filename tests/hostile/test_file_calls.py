"""Random sequences of WASI calls. Wild ones leave the host and the count of memory intact. Orderly ones leave the same
files as on Linux. `CI=true QUORATE_LONG=20` draws 100,000 wild ones."""

import os
import random
import struct
from collections import Counter
from contextlib import suppress

import pytest
from tests.support.long_mode import sample
from tests.support.programs.wasi_guest import ANSWER, BOTH, BUFFER, MEMORY_BYTES, ROOT, VECTOR, CallingGuest

from quorate.execute.engine import Limits
from quorate.execute.wasm.wasi.abi import CALL_NEEDS, CALL_SIGNATURES, SOCKETS, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.file_content import HeldContent
from quorate.execute.wasm.wasi.inodes import FolderInode
from quorate.execute.wasm.wasi.meter import ENTRY_BYTES
from quorate.execute.wasm.wasi.paths import CREATE
from quorate.model.runs.trap import is_votable
from quorate.model.runs.workspace import files_bytes, require_paths

pytestmark = pytest.mark.slow

LIMITS = Limits(memory_bytes=MEMORY_BYTES + 100_000, fuel=10**7, output_bytes=20_000, log_bytes=200)
SENT = {"a/b/c": b"deep", "c": b"flat"}
EDGES = (0, 1, 255, 4097, 70_000, MEMORY_BYTES - 3, MEMORY_BYTES, 2**31, 2**32 - 1, 2**32, 2**63 - 1, 2**63, -1)
ODD_PATHS = (".", "..", "a/..", "a/", "c/", "/a", "", "tmp", "tmp/a", "usr/x", "dev/null", "dev/stdout", "\udcff", "\0")
PATHS = ("a", "b", "c", "d", "a/a", "a/b", "a/b/a", "a/b/c", "b/a", "b/b", "d/c", "a/../b")
USUAL = {
    "d": (3, 3, 3, 3, 4, 6),  # folder
    "f": (0, 1, 2, 3, 4, 5, 5, 5, 6, 6, 7),  # any descriptor
    "p": PATHS * 3 + ODD_PATHS,
    "n": (0, 0, 1, 1, 2, 5, 8, 9),
    "s": (0, 3, 100, 30_000),
    "r": (0, Right.READ, BOTH, Right.ALL),
    "v": (VECTOR,),
    "b": (BUFFER,),
}
SHAPES = {
    "path_open": "dnpnrrnb", "path_create_directory": "dp", "path_remove_directory": "dp", "path_unlink_file": "dp",
    "path_rename": "dpdp", "path_link": "dnpdp", "path_symlink": "pdp", "path_readlink": "dpbsb",
    "path_filestat_get": "dnpb", "path_filestat_set_times": "dnpssn", "fd_read": "fvnb", "fd_write": "fvnb",
    "fd_pread": "fvnsb", "fd_pwrite": "fvnsb", "fd_seek": "fsnb", "fd_readdir": "dbsnb", "fd_renumber": "ff",
    "fd_allocate": "fss", "fd_filestat_set_size": "fs", "fd_close": "f",
}  # fmt: skip
CALLS = [name for name, need in CALL_NEEDS.items() if need != SOCKETS and not name.startswith("proc_")] + [*SHAPES] * 3


def operands(draw, name):
    for letter in SHAPES.get(name) or "fnnn"[: len(CALL_SIGNATURES[name].params)]:
        if draw.random() < 0.06:
            yield from draw.choices(EDGES, k=2 if letter == "p" else 1)
        else:
            yield draw.choice(USUAL[letter])


def recounted_bytes(session):
    """The memory of all that the guest can still reach. It also checks that the folders form a tree."""
    opened, names, folders, size = [], Counter(), [session.tree.root], 0
    for number in range(20):
        with suppress(CallRefused):
            opened.append(session.descriptors.get(number))
    for folder in folders:
        for name, inode in folder.entries.items():
            names[inode] += 1
            size += ENTRY_BYTES + len(name)
            if isinstance(inode, FolderInode):
                assert (inode.parent, names[inode]) == (folder, 1)
                folders.append(inode)
    assert all(inode.names == count for inode, count in names.items())
    inodes = {*names, *(each.inode for each in opened)}
    assert all(inode.size <= inode.held_bytes or inode.original for inode in inodes)
    return size + sum(inode.held_bytes for inode in inodes) + sum(each.listing_bytes for each in opened)


def wild(seed, worked):
    draw, shared = random.Random(seed), bytearray(b"shared")
    guest = CallingGuest(SENT, [lambda meter: [("usr/x", HeldContent(memoryview(shared)))]], limits=LIMITS)
    guest.open("a")
    guest.open("c", 0, BOTH)
    for name in draw.choices(CALLS, k=40):
        guest.session.write(VECTOR, struct.pack("<4I", BUFFER, 50, draw.choice(EDGES[:9]), draw.choice(EDGES[:7])))
        if guest.call(name, *operands(draw, name)) == Errno.OK:
            worked.add(name)
    if guest.session.ending is None:
        assert guest.memory.held_bytes == MEMORY_BYTES + recounted_bytes(guest.session), seed
    assert guest.memory.peak_bytes <= LIMITS.memory_bytes
    assert shared == b"shared"
    return guest.end()


def test_wild_calls_leave_host_and_memory_intact(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    worked, statuses = set(), set()
    for seed in range(sample(600, large=5_000)):
        ended = wild(seed, worked)
        statuses.add(ended.status)
        require_paths([file.path for file in ended.files])
        assert is_votable(ended.status)
        assert ended.fuel_used <= LIMITS.fuel
        assert len(ended.output) + files_bytes(ended.files) <= LIMITS.output_bytes
        assert len(ended.log) <= LIMITS.log_bytes
        assert seed % 20 or wild(seed, worked) == ended
    assert worked == set(CALLS)
    assert statuses >= {"success", "memory_limit", "output_limit"}
    assert not any(tmp_path.iterdir())


def write_on_linux(path, offset, data, size):
    with open(os.open(path, os.O_CREAT | os.O_RDWR), "r+b", buffering=0) as file:
        file.truncate(size)
        file.seek(offset)
        file.write(data)


def write_as_guest(guest, path, offset, data, size):
    return (
        guest.try_open(path, CREATE, BOTH)
        or guest.call("fd_filestat_set_size", 4, size)
        or guest.call("fd_seek", 4, offset, 0, ANSWER)
        or guest.write(4, data)
        or guest.call("fd_close", 4)
    )


def step_on_both(draw, guest):
    one, other, target = *draw.choices(PATHS[:-1], k=2), draw.choice(("a", "b", "c", "b/c"))
    written = (one, draw.randrange(9), draw.randbytes(draw.randrange(4)), draw.randrange(9))
    theirs, ours = draw.choice(
        [
            (lambda: write_on_linux(*written), lambda: write_as_guest(guest, *written)),
            (lambda: os.mkdir(one), lambda: guest.call("path_create_directory", ROOT, one)),
            (lambda: os.rmdir(one), lambda: guest.call("path_remove_directory", ROOT, one)),
            (lambda: os.unlink(one), lambda: guest.call("path_unlink_file", ROOT, one)),
            (lambda: os.rename(one, other), lambda: guest.call("path_rename", ROOT, one, ROOT, other)),
            (lambda: os.symlink(target, one), lambda: guest.call("path_symlink", target, ROOT, one)),
            (
                lambda: os.link(one, other, follow_symlinks=False),
                lambda: guest.call("path_link", ROOT, 0, one, ROOT, other),
            ),
        ]
    )
    try:
        theirs()
    except OSError:
        assert ours() != Errno.OK
    else:
        assert ours() == Errno.OK


def test_orderly_calls_do_what_they_do_on_linux(tmp_path, monkeypatch):
    for seed in range(sample(60, large=300)):
        draw, guest, folder = random.Random(seed), CallingGuest(), tmp_path / str(seed)
        folder.mkdir()
        monkeypatch.chdir(folder)
        for _ in range(100):
            step_on_both(draw, guest)
        found = [os.path.join(above, name)[2:] for above, _, names in os.walk(".") for name in names]
        assert guest.files() == {path: (folder / path).read_bytes() for path in found if not os.path.islink(path)}, seed
