"""Builds the system-call filter of a jail. Bubblewrap installs it.

It allows the calls of a WebAssembly worker, and those for files, processes, signals, timers and local sockets. It omits
calls that administer the machine, access other processes or rarely used parts of the kernel, or hold memory that
`usage` could not count. Omitted calls fail with ENOSYS, so libraries fall back to older ones. Each pair of numbers is
for x86-64 and aarch64, from the same sources as in `execute/seccomp.py`.
"""

from __future__ import annotations

from functools import cache

from quorate.execute import seccomp
from quorate.execute.seccomp import ALLOW, EPERM, JUMP_ANY_BIT, JUMP_EQUAL, RETURN, BpfInstruction, high_word, low_word

COLUMNS = ("x86_64", "aarch64")  # the order of the call numbers in ALLOWED
ALLOWED: dict[str, tuple[int, int | None]] = {
    "accept": (43, 202), "accept4": (288, 242), "access": (21, None), "alarm": (37, None), "arch_prctl": (158, None),
    "bind": (49, 200), "capget": (125, 90), "capset": (126, 91), "chdir": (80, 49), "chmod": (90, None),
    "chown": (92, None), "clone": (56, 220), "close_range": (436, 436), "connect": (42, 203),
    "copy_file_range": (326, 285), "creat": (85, None), "dup": (32, 23), "dup2": (33, None), "dup3": (292, 24),
    "epoll_create": (213, None), "epoll_create1": (291, 20), "epoll_ctl": (233, 21), "epoll_pwait": (281, 22),
    "epoll_pwait2": (441, 441), "epoll_wait": (232, None), "eventfd": (284, None), "eventfd2": (290, 19),
    "execve": (59, 221), "execveat": (322, 281), "faccessat": (269, 48), "faccessat2": (439, 439),
    "fadvise64": (221, 223), "fallocate": (285, 47), "fchdir": (81, 50), "fchmod": (91, 52), "fchmodat": (268, 53),
    "fchown": (93, 55), "fchownat": (260, 54), "fcntl": (72, 25), "fdatasync": (75, 83), "fgetxattr": (193, 10),
    "flistxattr": (196, 13), "flock": (73, 32), "fork": (57, None), "fremovexattr": (199, 16), "fsetxattr": (190, 7),
    "fstatfs": (138, 44), "fsync": (74, 82), "ftruncate": (77, 46), "futimesat": (261, None),
    "get_robust_list": (274, 100), "getcpu": (309, 168), "getcwd": (79, 17), "getdents": (78, None),
    "getdents64": (217, 61), "getegid": (108, 177), "geteuid": (107, 175), "getgid": (104, 176),
    "getgroups": (115, 158), "getitimer": (36, 102), "getpeername": (52, 205), "getpgid": (121, 155),
    "getpgrp": (111, None), "getpriority": (140, 141), "getresgid": (120, 150), "getresuid": (118, 148),
    "getrlimit": (97, 163), "getsid": (124, 156), "getsockname": (51, 204), "getsockopt": (55, 209),
    "getuid": (102, 174), "getxattr": (191, 8), "ioctl": (16, 29), "ioprio_get": (252, 31), "ioprio_set": (251, 30),
    "kill": (62, 129), "landlock_add_rule": (445, 445), "landlock_create_ruleset": (444, 444),
    "landlock_restrict_self": (446, 446), "lchown": (94, None), "lgetxattr": (192, 9), "link": (86, None),
    "linkat": (265, 37), "listen": (50, 201), "listxattr": (194, 11), "llistxattr": (195, 12),
    "lremovexattr": (198, 15), "lsetxattr": (189, 6), "lstat": (6, None), "mincore": (27, 232), "mkdir": (83, None),
    "mkdirat": (258, 34), "mknod": (133, None), "mknodat": (259, 33), "mlock": (149, 228), "mlock2": (325, 284),
    "mlockall": (151, 230), "msync": (26, 227), "munlock": (150, 229), "munlockall": (152, 231),
    "newfstatat": (262, 79), "open": (2, None), "openat": (257, 56), "openat2": (437, 437), "pause": (34, None),
    "pidfd_open": (434, 434), "pidfd_send_signal": (424, 424), "pipe": (22, None), "pipe2": (293, 59),
    "prctl": (157, 167), "preadv": (295, 69), "preadv2": (327, 286), "pselect6": (270, 72), "pwritev": (296, 70),
    "pwritev2": (328, 287), "readahead": (187, 213), "readlink": (89, None), "readlinkat": (267, 78),
    "recvfrom": (45, 207), "recvmmsg": (299, 243), "recvmsg": (47, 212), "removexattr": (197, 14), "rename": (82, None),
    "renameat": (264, 38), "renameat2": (316, 276), "rmdir": (84, None), "rt_sigpending": (127, 136),
    "rt_sigqueueinfo": (129, 138), "rt_sigsuspend": (130, 133), "rt_sigtimedwait": (128, 137),
    "rt_tgsigqueueinfo": (297, 240), "sched_get_priority_max": (146, 125), "sched_get_priority_min": (147, 126),
    "sched_getattr": (315, 275), "sched_getparam": (143, 121), "sched_getscheduler": (145, 120),
    "sched_rr_get_interval": (148, 127), "sched_setaffinity": (203, 122), "sched_setattr": (314, 274),
    "sched_setparam": (142, 118), "sched_setscheduler": (144, 119), "seccomp": (317, 277), "select": (23, None),
    "sendfile": (40, 71), "sendmmsg": (307, 269), "sendmsg": (46, 211), "sendto": (44, 206),
    "set_tid_address": (218, 96), "setfsgid": (123, 152), "setfsuid": (122, 151), "setgid": (106, 144),
    "setgroups": (116, 159), "setpgid": (109, 154), "setpriority": (141, 140), "setregid": (114, 143),
    "setresgid": (119, 149), "setresuid": (117, 147), "setreuid": (113, 145), "setrlimit": (160, 164),
    "setsid": (112, 157), "setsockopt": (54, 208), "setuid": (105, 146), "setxattr": (188, 5), "shutdown": (48, 210),
    "signalfd": (282, None), "signalfd4": (289, 74), "socket": (41, 198), "socketpair": (53, 199), "splice": (275, 76),
    "stat": (4, None), "statfs": (137, 43), "statx": (332, 291), "symlink": (88, None), "symlinkat": (266, 36),
    "sync_file_range": (277, 84), "sysinfo": (99, 179), "tee": (276, 77), "time": (201, None),
    "timer_create": (222, 107), "timer_delete": (226, 111), "timer_getoverrun": (225, 109), "timer_gettime": (224, 108),
    "timer_settime": (223, 110), "timerfd_create": (283, 85), "timerfd_gettime": (287, 87),
    "timerfd_settime": (286, 86), "times": (100, 153), "tkill": (200, 130), "truncate": (76, 45), "umask": (95, 166),
    "uname": (63, 160), "unlink": (87, None), "unlinkat": (263, 35), "utime": (132, None), "utimensat": (280, 88),
    "utimes": (235, None), "vfork": (58, None), "wait4": (61, 260), "waitid": (247, 95),
}  # fmt: skip
"""`clone3` is left out, because a filter cannot read its flags."""

_AND = 0x54  # the BPF opcode for a bitwise AND with a constant
_DO_NOTHING, _ENOTTY, _ENOSYS, _EOPNOTSUPP = (0x00050000 | number for number in (0, 25, 38, 95))
_PUNCH_HOLE = 0x2  # the mode of fallocate(2) that frees blocks
_ALLOCATION_BYTES = 2**21
_ALL_BITS = 2**32 - 1
_IOCTL_TYPE = 0xFF00  # the mask for the type of an ioctl request
_TERMINAL = 0x5400  # the type of terminal ioctls
_NEW_NAMESPACES = 0x7E020000
_SHARED_ANONYMOUS = seccomp.MAP_SHARED | 0x20
_AF_UNIX = 1
_SO_SNDBUF = 7


def allowed_calls(machine: str) -> dict[str, int]:
    """Return the numbers of the system calls that a jail may make on this architecture, by name."""
    column = COLUMNS.index(machine)
    further = {name: number for name, both in ALLOWED.items() if (number := both[column]) is not None}
    return seccomp.MACHINES[machine].calls | further


@cache
def jail_filter(machine: str, *, is_on_disk: bool = False) -> bytes:
    """Return the seccomp BPF program of a jail for this architecture. Calls that are not listed fail with ENOSYS.

    `is_on_disk` is for a jail whose files are on a provider's disk.
    """
    local_only = [low_word(0), *_build_branch(JUMP_EQUAL, _AF_UNIX, ALLOW, EPERM)]
    checks = {
        "clone": [low_word(0), *_build_branch(JUMP_ANY_BIT, _NEW_NAMESPACES, EPERM, ALLOW)],
        # Allow only the terminal family of requests. Pipes and descriptors use it too, but file systems do not.
        "ioctl": [
            low_word(1),
            BpfInstruction(_AND, 0, 0, _IOCTL_TYPE),
            *_build_branch(JUMP_EQUAL, _TERMINAL, ALLOW, _ENOTTY),
        ],
        # Shared anonymous pages can stay in memory unmapped and uncounted. Files in /dev/shm are a counted substitute.
        "mmap": [
            low_word(3),
            BpfInstruction(_AND, 0, 0, _SHARED_ANONYMOUS),
            *_build_branch(JUMP_EQUAL, _SHARED_ANONYMOUS, EPERM, ALLOW),
        ],
        # Memory accounting assumes the default size of a socket's buffer, so requests to change it are ignored.
        "setsockopt": [low_word(2), *_build_branch(JUMP_EQUAL, _SO_SNDBUF, _DO_NOTHING, ALLOW)],
        "socket": local_only,
        "socketpair": local_only,
    }
    if is_on_disk:
        checks["fallocate"] = _limit_allocations()
    steps = seccomp.number_loaded(seccomp.MACHINES[machine])
    for name, number in allowed_calls(machine).items():
        handling = checks.get(name, [_build_return(ALLOW)])
        steps += [BpfInstruction(JUMP_EQUAL, 0, len(handling), number), *handling]
    return seccomp.packed([*steps, _build_return(_ENOSYS)])


def _limit_allocations() -> list[BpfInstruction]:
    """Return the check of fallocate(2), of which one large call could take all free space between two polls.

    It may free blocks, and allocate less than 2 MiB at the start of a file, as the determinism shim does. Other calls
    fail as on a file system without this feature, and glibc then writes the blocks instead.
    """
    steps = [low_word(1), BpfInstruction(JUMP_ANY_BIT, 0, 1, _PUNCH_HOLE), _build_return(ALLOW)]
    for word, forbidden_bits in (
        (low_word(2), _ALL_BITS),
        (high_word(2), _ALL_BITS),
        (low_word(3), _ALL_BITS - (_ALLOCATION_BYTES - 1)),
        (high_word(3), _ALL_BITS),
    ):
        steps += [word, BpfInstruction(JUMP_ANY_BIT, 0, 1, forbidden_bits), _build_return(_EOPNOTSUPP)]
    return [*steps, _build_return(ALLOW)]


def _build_branch(jump: int, value: int, if_so: int, otherwise: int) -> list[BpfInstruction]:
    """Return seccomp instructions: the action is `if_so` if the test `jump` matches `value`, or else `otherwise`."""
    return [BpfInstruction(jump, 0, 1, value), _build_return(if_so), _build_return(otherwise)]


def _build_return(action: int) -> BpfInstruction:
    return BpfInstruction(RETURN, 0, 0, action)
