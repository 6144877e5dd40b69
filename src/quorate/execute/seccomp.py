"""Builds the system-call filter of a worker, as a classic BPF program. `worker_jail` installs it.

The filter is an allow-list. A jailed worker may only compute, use its socket, map private memory and exit. All other
calls fail with EPERM instead of killing the process, so that a library which tries a call can continue without it. Only
a call in a foreign calling convention kills the process, because its call numbers have different meanings. Fork,
threads, exec, sockets, files, ptrace and signals to other processes are denied by not being on the list.

Sources: Linux `Documentation/userspace-api/seccomp_filter.rst`; `struct seccomp_data` in `linux/seccomp.h`; call
numbers from `arch/x86/entry/syscalls/syscall_64.tbl` and `include/uapi/asm-generic/unistd.h` (aarch64).
"""

from __future__ import annotations

import struct
from typing import NamedTuple

ALLOW = 0x7FFF0000
KILL_PROCESS = 0x80000000
EPERM = 0x00050000 | 1  # the filter's result that makes a call fail with EPERM

MAP_SHARED = 0x01
"""This bit is set in MAP_SHARED and MAP_SHARED_VALIDATE. Shared pages would not count towards the data limit."""


class CallingConvention(NamedTuple):
    """An architecture's AUDIT_ARCH value and its system call numbers."""

    audit: int
    calls: dict[str, int]


_X86_64 = {
    "read": 0, "write": 1, "close": 3, "fstat": 5, "poll": 7, "lseek": 8, "mmap": 9, "mprotect": 10, "munmap": 11,
    "brk": 12, "rt_sigaction": 13, "rt_sigprocmask": 14, "rt_sigreturn": 15, "pread64": 17, "pwrite64": 18,
    "readv": 19, "writev": 20, "sched_yield": 24, "mremap": 25, "madvise": 28, "nanosleep": 35, "setitimer": 38,
    "getpid": 39, "exit": 60, "getppid": 110, "gettimeofday": 96, "getrusage": 98, "sigaltstack": 131,
    "gettid": 186, "futex": 202, "sched_getaffinity": 204, "restart_syscall": 219, "clock_gettime": 228,
    "clock_getres": 229, "clock_nanosleep": 230, "exit_group": 231, "tgkill": 234, "ppoll": 271,
    "set_robust_list": 273, "prlimit64": 302, "getrandom": 318, "membarrier": 324, "rseq": 334,
}  # fmt: skip
_AARCH64 = {
    "read": 63, "write": 64, "close": 57, "fstat": 80, "lseek": 62, "mmap": 222, "mprotect": 226, "munmap": 215,
    "brk": 214, "rt_sigaction": 134, "rt_sigprocmask": 135, "rt_sigreturn": 139, "pread64": 67, "pwrite64": 68,
    "readv": 65, "writev": 66, "sched_yield": 124, "mremap": 216, "madvise": 233, "nanosleep": 101,
    "setitimer": 103, "getpid": 172, "exit": 93, "getppid": 173, "gettimeofday": 169, "getrusage": 165,
    "sigaltstack": 132, "gettid": 178, "futex": 98, "sched_getaffinity": 123, "restart_syscall": 128,
    "clock_gettime": 113, "clock_getres": 114, "clock_nanosleep": 115, "exit_group": 94, "tgkill": 131, "ppoll": 73,
    "set_robust_list": 99, "prlimit64": 261, "getrandom": 278, "membarrier": 283, "rseq": 293,
}  # fmt: skip
MACHINES = {"x86_64": CallingConvention(0xC000003E, _X86_64), "aarch64": CallingConvention(0xC00000B7, _AARCH64)}

# The additional calls that threads and a GPU driver need, with their numbers on x86-64 and on aarch64.
_THREAD_CALLS = {"clone": (56, 220), "clone3": (435, 435)}
_GPU_CALLS = {
    "mmap": (9, 222), "ioctl": (16, 29), "openat": (257, 56), "fcntl": (72, 25), "eventfd2": (290, 19),
    "newfstatat": (262, 79),
}  # fmt: skip
_ENOSYS, _CLONE_THREAD, _O_PATH, _F_SETFD = 0x00050000 | 38, 0x10000, 0o10000000, 2
_FOREIGN_IOCTL = 0xFF00 & ~(ord("F") << 8)
"""The ioctl bits to deny. NVIDIA's ioctls have the type byte "F" or 0. Those for terminals, sockets and file attributes
have other types, each of which sets one of these bits."""

# struct seccomp_data: int nr; u32 arch; u64 instruction_pointer; u64 args[6]. Both machines are little-endian.
_NUMBER_AT, _AUDIT_AT, _ARGS_AT = 0, 4, 16
LOAD, JUMP_EQUAL, JUMP_ANY_BIT, RETURN = 0x20, 0x15, 0x45, 0x06


class BpfInstruction(NamedTuple):
    """One BPF instruction; the jumps count the instructions to skip."""

    code: int
    if_true: int
    if_false: int
    value: int


def program(machine: CallingConvention, own_pid: int) -> list[BpfInstruction]:
    """Return the basic filter for the process `own_pid` on `machine`."""
    checked = {
        # No shared mappings: they would not count as this process's data.
        "mmap": _unless_bit(3, MAP_SHARED),
        # Limits may be read, never set: the new-limit pointer must be null.
        "prlimit64": _if_equal(2, 0),
        # abort() signals its own process; nobody else may be signalled.
        "tgkill": _if_equal(0, own_pid),
    }
    steps = number_loaded(machine)
    for name, number in sorted(machine.calls.items(), key=lambda item: item[1]):
        rule = checked.get(name, [BpfInstruction(RETURN, 0, 0, ALLOW)])
        steps.append(BpfInstruction(JUMP_EQUAL, 0, len(rule), number))
        steps.extend(rule)
    steps.append(BpfInstruction(RETURN, 0, 0, EPERM))
    return steps


def threaded_program(machine: CallingConvention, own_pid: int) -> list[BpfInstruction]:
    """Return the filter of a process that may start threads, but no other process."""
    allow, deny = BpfInstruction(RETURN, 0, 0, ALLOW), BpfInstruction(RETURN, 0, 0, EPERM)
    checked = {
        "clone": [low_word(0), BpfInstruction(JUMP_ANY_BIT, 0, 1, _CLONE_THREAD), allow, deny],
        # A filter cannot read the flags of `clone3`. On ENOSYS, libc falls back to `clone`.
        "clone3": [BpfInstruction(RETURN, 0, 0, _ENOSYS)],
    }
    return _build_prefix(machine, _THREAD_CALLS, checked) + program(machine, own_pid)


def gpu_program(machine: CallingConvention, own_pid: int, *, has_landlock: bool) -> list[BpfInstruction]:
    """Return the weaker filter for GPU use. It allows `openat` only with Landlock, which limits that to the devices."""
    deny = BpfInstruction(RETURN, 0, 0, EPERM)
    checked = {
        "ioctl": _unless_bit(1, _FOREIGN_IOCTL),
        "openat": _unless_bit(2, _O_PATH) if has_landlock else [deny],
        "fcntl": _if_equal(1, _F_SETFD),
    }
    return _build_prefix(machine, _GPU_CALLS, checked) + threaded_program(machine, own_pid)


def _build_prefix(
    machine: CallingConvention, calls: dict[str, tuple[int, int]], checked: dict[str, list[BpfInstruction]]
) -> list[BpfInstruction]:
    """Return a filter prefix that runs each call's `checked` rule or allows it. Calls not in `calls` fall through."""
    allow = BpfInstruction(RETURN, 0, 0, ALLOW)
    steps = number_loaded(machine)
    for name, (x86_64, aarch64) in calls.items():
        rule, number = checked.get(name, [allow]), x86_64 if machine is MACHINES["x86_64"] else aarch64
        steps += [BpfInstruction(JUMP_EQUAL, 0, len(rule), number), *rule]
    return steps


def number_loaded(machine: CallingConvention) -> list[BpfInstruction]:
    """Return the start of every filter, which checks the calling convention and loads the system call number."""
    return [
        BpfInstruction(LOAD, 0, 0, _AUDIT_AT),
        BpfInstruction(JUMP_EQUAL, 1, 0, machine.audit),
        BpfInstruction(RETURN, 0, 0, KILL_PROCESS),
        BpfInstruction(LOAD, 0, 0, _NUMBER_AT),
    ]


def packed(steps: list[BpfInstruction]) -> bytes:
    """Return the program as an array of `struct sock_filter`."""
    return b"".join(struct.pack("=HBBI", *step) for step in steps)


def low_word(argument: int) -> BpfInstruction:
    return BpfInstruction(LOAD, 0, 0, _ARGS_AT + 8 * argument)


def high_word(argument: int) -> BpfInstruction:
    return BpfInstruction(LOAD, 0, 0, _ARGS_AT + 8 * argument + 4)


def _unless_bit(argument: int, bit: int) -> list[BpfInstruction]:
    return [
        low_word(argument),
        BpfInstruction(JUMP_ANY_BIT, 1, 0, bit),
        BpfInstruction(RETURN, 0, 0, ALLOW),
        BpfInstruction(RETURN, 0, 0, EPERM),
    ]


def _if_equal(argument: int, value: int) -> list[BpfInstruction]:
    return [
        high_word(argument),
        BpfInstruction(JUMP_EQUAL, 0, 3, value >> 32),
        low_word(argument),
        BpfInstruction(JUMP_EQUAL, 0, 1, value & 0xFFFFFFFF),
        BpfInstruction(RETURN, 0, 0, ALLOW),
        BpfInstruction(RETURN, 0, 0, EPERM),
    ]
