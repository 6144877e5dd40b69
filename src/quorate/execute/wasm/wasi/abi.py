"""The names, types and numbers of WASI preview 1. Source: the witx description of `wasi_snapshot_preview1`."""

from __future__ import annotations

from enum import IntEnum

from quorate.execute.wasm.sections import FunctionType

MODULE = "wasi_snapshot_preview1"


class Errno(IntEnum):
    OK = 0
    BADF = 8
    EXIST = 20
    FAULT = 21
    ILSEQ = 25
    INVAL = 28
    IO = 29
    ISDIR = 31
    LOOP = 32
    MFILE = 33
    NAMETOOLONG = 37
    NOENT = 44
    NOTDIR = 54
    NOTEMPTY = 55
    NOTSUP = 58
    PERM = 63
    ROFS = 69
    SPIPE = 70
    NOTCAPABLE = 76


class CallRefused(Exception):
    """Raised to return this error number to the guest, which keeps running."""

    def __init__(self, errno: Errno) -> None:
        self.errno = errno


class Right:
    """The rights of a descriptor. These are plain integers, because an IntFlag takes a microsecond for each test."""

    (
        DATASYNC, READ, SEEK, SET_FLAGS, SYNC, TELL, WRITE, ADVISE, ALLOCATE, CREATE_FOLDER, CREATE_FILE, LINK_SOURCE,
        LINK_TARGET, OPEN, LIST, READ_LINK, RENAME_SOURCE, RENAME_TARGET, PATH_STAT, PATH_SET_SIZE, PATH_SET_TIMES,
        STAT, SET_SIZE, SET_TIMES, SYMLINK, REMOVE_FOLDER, UNLINK, POLL,
    ) = (1 << bit for bit in range(28))  # fmt: skip
    ALL = (1 << 28) - 1
    TO_CHANGE = WRITE | ALLOCATE | SET_SIZE
    OF_STREAM = READ | WRITE | SET_FLAGS | SYNC | DATASYNC | STAT | POLL
    OF_FILE = OF_STREAM | TO_CHANGE | SEEK | TELL | ADVISE | SET_TIMES
    OF_FOLDER = ALL & ~(READ | TO_CHANGE | SEEK | TELL | POLL)


TYPE_UNKNOWN, TYPE_FOLDER, TYPE_FILE, TYPE_LINK = 0, 3, 4, 7
APPEND, DESCRIPTOR_FLAGS = 1, 0x1F
STDIN, STDOUT, STDERR = 0, 1, 2
U32_MAX, U64_MAX = 2**32 - 1, 2**64 - 1

SOCKETS = "sockets"
"""No job can grant sockets. A module may still import these calls, as Go and Python do without using them."""

# The calls by the facility that a job must grant for them ("" for none), with their operands: "i" is i32, "I" is i64.
_OPERANDS = {
    "": {
        "args_get": "ii",
        "args_sizes_get": "ii",
        "fd_advise": "iIIi",
        "fd_allocate": "iII",
        "fd_close": "i",
        "fd_datasync": "i",
        "fd_fdstat_get": "ii",
        "fd_fdstat_set_flags": "ii",
        "fd_fdstat_set_rights": "iII",
        "fd_filestat_get": "ii",
        "fd_filestat_set_size": "iI",
        "fd_filestat_set_times": "iIIi",
        "fd_pread": "iiiIi",
        "fd_prestat_dir_name": "iii",
        "fd_prestat_get": "ii",
        "fd_pwrite": "iiiIi",
        "fd_read": "iiii",
        "fd_renumber": "ii",
        "fd_seek": "iIii",
        "fd_sync": "i",
        "fd_tell": "ii",
        "fd_write": "iiii",
        "proc_exit": "i",
        "proc_raise": "i",
        "sched_yield": "",
    },
    "clock": {"clock_res_get": "ii", "clock_time_get": "iIi", "poll_oneoff": "iiii"},
    "environment": {"environ_get": "ii", "environ_sizes_get": "ii"},
    "files": {
        "fd_readdir": "iiiIi",
        "path_create_directory": "iii",
        "path_filestat_get": "iiiii",
        "path_filestat_set_times": "iiiiIIi",
        "path_link": "iiiiiii",
        "path_open": "iiiiiIIii",
        "path_readlink": "iiiiii",
        "path_remove_directory": "iii",
        "path_rename": "iiiiii",
        "path_symlink": "iiiii",
        "path_unlink_file": "iii",
    },
    "random": {"random_get": "ii"},
    SOCKETS: {"sock_accept": "iii", "sock_recv": "iiiiii", "sock_send": "iiiii", "sock_shutdown": "ii"},
}
CALL_NEEDS = {name: need for need, calls in _OPERANDS.items() for name in calls}  # the facility that each call needs
CALL_SIGNATURES = {
    name: FunctionType(
        tuple("i64" if letter == "I" else "i32" for letter in operands), () if name == "proc_exit" else ("i32",)
    )
    for calls in _OPERANDS.values()
    for name, operands in calls.items()
}
