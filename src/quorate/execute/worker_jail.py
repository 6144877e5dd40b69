"""Jails the calling process: no files, no network, no other processes, no new privileges, bounded memory.

The jail consists of these layers:

* `unprivileged`: no capabilities; a root process becomes user 65534.
* `no_new_privs`: nothing executed can gain privileges; `landlock` and `seccomp` require this.
* `not_dumpable`: no core dumps, no ptrace by other processes of the user; its /proc entries belong to root.
* `parent_death`: the kernel kills the process when its parent thread ends.
* `rlimits`: no core file, no file growth, few descriptors, bounded private memory. The bound is RLIMIT_DATA, which
counts writable private pages and not address space, so that the engine keeps its guard regions.
* `landlock`: no opening of any path, no TCP, no signals or abstract sockets to outside processes.
* `seccomp`: only the system calls that the module `seccomp` allows.

A layer is reported only after its effect was observed. `require` refuses a machine that lacks a layer of the caller's
minimum, and names the layer. Supported: Linux on x86-64 and aarch64.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import platform
import socket
import struct
import sys
from collections.abc import Callable, Iterable
from typing import NamedTuple

from quorate.errors import UnsupportedMachine
from quorate.execute import landlock, seccomp
from quorate.model.units import MIB

if sys.platform != "win32":  # a client on Windows imports this module, but never runs a job
    import resource

LAYERS = ("unprivileged", "no_new_privs", "not_dumpable", "parent_death", "rlimits", "landlock", "seccomp")
MINIMUM_DEFAULT = ("rlimits", "seccomp|landlock")
"""The layers that a machine must have. Every entry is required, and `|` separates alternatives."""
NOBODY = 65_534
GPU_OPEN_FILES = 1_024

_PR_SET_PDEATHSIG = 1
_PR_GET_PDEATHSIG = 2
_PR_GET_DUMPABLE = 3
_PR_SET_DUMPABLE = 4
_PR_SET_NO_NEW_PRIVS = 38
_PR_GET_NO_NEW_PRIVS = 39
_SIGKILL = 9
_CAPABILITY_VERSION_3 = 0x20080522
_SECCOMP_SET_MODE_FILTER = 1
_SECCOMP_GET_ACTION_AVAIL = 2
_SECCOMP_FILTER_FLAG_TSYNC = 1
# System calls that are needed only to build the jail. They are not in the table of the filter.
_BUILDING_CALLS = {
    "x86_64": {"seccomp": 317, "capget": 125, "capset": 126},
    "aarch64": {"seccomp": 277, "capget": 90, "capset": 91},
}


class JailPolicy(NamedTuple):
    """The limits of a jail. If `parent` is set, the process exits unless its parent still has that process id."""

    data_bytes: int = 768 * MIB
    open_files: int = 16
    parent: int = 0
    niceness: int = 5
    allows_threads: bool = False


def machine_name() -> str:
    """Return this machine's architecture as the system call tables name it, or '' if there is no jail for it."""
    name = {"amd64": "x86_64", "arm64": "aarch64"}.get(platform.machine().lower(), platform.machine().lower())
    return name if sys.platform == "linux" and name in seccomp.MACHINES and sys.maxsize > 2**32 else ""


def layers() -> dict[str, str]:
    """Ask the kernel which layers it offers, and return them with details. This process is not changed."""
    if not machine_name():
        return {"rlimits": "POSIX"} if os.name == "posix" else {}
    found = {
        "unprivileged": f"user {os.geteuid() or NOBODY}",
        "not_dumpable": "prctl",
        "parent_death": "prctl",
        "rlimits": "RLIMIT_DATA",
    }
    if _prctl(_PR_GET_NO_NEW_PRIVS) >= 0:
        found["no_new_privs"] = "prctl"
    if landlock.abi() > 0:
        found["landlock"] = f"ABI {landlock.abi()}"
    action = ctypes.c_uint32(seccomp.EPERM & 0xFFFF0000)
    if _call("seccomp", _SECCOMP_GET_ACTION_AVAIL, 0, ctypes.byref(action)) == 0:
        found["seccomp"] = f"filter for {machine_name()}"
    return {name: found[name] for name in LAYERS if name in found}


def missing(held: Iterable[str], minimum: Iterable[str] = MINIMUM_DEFAULT) -> list[str]:
    """Return the entries of `minimum` that `held` does not satisfy."""
    have = set(held)
    return [entry for entry in minimum if not have.intersection(entry.split("|"))]


def require(held: Iterable[str], minimum: Iterable[str] = MINIMUM_DEFAULT) -> None:
    """Raise UnsupportedMachine, with the names of the missing layers, if `held` does not satisfy `minimum`."""
    for entry in minimum:
        unknown = set(entry.split("|")) - set(LAYERS)
        if unknown:
            raise UnsupportedMachine(
                f"there is no such layer of the jail: {', '.join(sorted(unknown))}",
                field="jail",
                limit=", ".join(LAYERS),
            )
    lacking = missing(held, minimum)
    if lacking:
        names = ", ".join(entry.replace("|", " or ") for entry in lacking)
        raise UnsupportedMachine(
            f"this machine cannot jail untrusted programs: {names} is missing",
            field="jail",
            fix="run on Linux 5.13 or newer",
        )


def apply_for_gpu(policy: JailPolicy, devices: tuple[str, ...]) -> tuple[str, ...]:
    """Apply the weaker jail for a process that has opened a GPU, and return the active layers.

    Landlock and the filter cover the driver's threads too.
    """
    os.nice(policy.niceness)
    held = {
        "unprivileged": drop_privileges(),
        "no_new_privs": _forbid_new_privileges(),
        "not_dumpable": forbid_dumps(),
        "parent_death": die_with(policy.parent),
        "rlimits": _limit_resources(policy._replace(open_files=GPU_OPEN_FILES)),
        "landlock": _restrict_files(devices),
    }
    steps = seccomp.gpu_program(seccomp.MACHINES[machine_name()], os.getpid(), has_landlock=held["landlock"])
    held["seccomp"] = _install_filter(steps)
    active = tuple(name for name in held if held[name])
    require(active, ("seccomp",))
    return active


def apply(policy: JailPolicy) -> tuple[str, ...]:
    """Apply every layer that this machine has, and return the active ones.

    This cannot be undone. Call it in a process with a single thread, after it has imported and opened everything that
    it will ever need.
    """
    if not machine_name():
        return ("rlimits",) if _limit_resources(policy) else ()
    if len(os.listdir("/proc/self/task")) != 1:
        raise UnsupportedMachine("the process cannot be jailed, because it has more than one thread", field="jail")
    if policy.niceness:
        os.nice(policy.niceness)
    held = []
    # The order matters: a change of user resets the death signal, Landlock needs a new descriptor, which the limit on
    # open files may forbid, and the filter forbids the system calls that the other layers need.
    for name, apply_layer in (
        ("unprivileged", drop_privileges),
        ("no_new_privs", _forbid_new_privileges),
        ("not_dumpable", forbid_dumps),
        ("parent_death", lambda: die_with(policy.parent)),
        ("landlock", _restrict_files),
        ("rlimits", lambda: _limit_resources(policy)),
        ("seccomp", lambda: _filter_calls(allows_threads=policy.allows_threads)),
    ):
        if apply_layer():
            held.append(name)
    return tuple(name for name in LAYERS if name in held)


def drop_privileges() -> bool:
    if os.geteuid() == 0:
        try:
            os.setgroups([])
            os.setresgid(NOBODY, NOBODY, NOBODY)
            os.setresuid(NOBODY, NOBODY, NOBODY)
        except OSError:
            pass  # The user does not exist in this namespace, so the process can only drop its capabilities.
    header = ctypes.create_string_buffer(struct.pack("=Ii", _CAPABILITY_VERSION_3, 0), 8)
    sets = ctypes.create_string_buffer(24)
    _call("capset", header, sets)
    if _call("capget", header, sets) != 0:
        return False
    return sets.raw == bytes(24)


def _forbid_new_privileges() -> bool:
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)
    return _prctl(_PR_GET_NO_NEW_PRIVS) == 1


def forbid_dumps() -> bool:
    _prctl(_PR_SET_DUMPABLE, 0)
    return _prctl(_PR_GET_DUMPABLE) == 0


def die_with(parent: int) -> bool:
    _prctl(_PR_SET_PDEATHSIG, _SIGKILL)
    if parent and os.getppid() != parent:
        os._exit(1)  # The parent ended before the death signal was set up.
    signal_set = ctypes.c_int(0)
    return _prctl(_PR_GET_PDEATHSIG, ctypes.addressof(signal_set)) == 0 and signal_set.value == _SIGKILL


def die_first_without_memory() -> None:
    """Ask the kernel to end this process first if the machine runs out of memory."""
    with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "wb") as score:
        score.write(b"1000")


def _limit_resources(policy: JailPolicy) -> bool:
    wanted = {
        resource.RLIMIT_CORE: 0,
        resource.RLIMIT_FSIZE: 0,
        resource.RLIMIT_NOFILE: policy.open_files,
        resource.RLIMIT_DATA: policy.data_bytes,
    }
    for name in ("RLIMIT_MEMLOCK", "RLIMIT_MSGQUEUE"):
        if hasattr(resource, name):
            wanted[getattr(resource, name)] = 0
    return lower_limits(wanted)


def lower_limits(wanted: dict[int, int]) -> bool:
    """Lower resource limits irreversibly, and return whether all took effect. Limits are never raised."""
    for kind, value in wanted.items():
        _, hard = resource.getrlimit(kind)
        bounded = value if hard == resource.RLIM_INFINITY else min(value, hard)
        resource.setrlimit(kind, (bounded, bounded))
    return all(0 <= resource.getrlimit(kind)[1] <= value for kind, value in wanted.items())


def _restrict_files(devices: tuple[str, ...] = ()) -> bool:
    return landlock.restrict(devices) and _fails_with(lambda: os.close(os.open("/", os.O_RDONLY)), errno.EACCES)


def _filter_calls(*, allows_threads: bool = False) -> bool:
    build = seccomp.threaded_program if allows_threads else seccomp.program
    return _install_filter(build(seccomp.MACHINES[machine_name()], os.getpid()))


def _install_filter(steps: list[seccomp.BpfInstruction]) -> bool:
    code = seccomp.packed(steps)
    array = ctypes.create_string_buffer(code, len(code))
    program = ctypes.create_string_buffer(struct.pack("@HP", len(steps), ctypes.addressof(array)))
    if _call("seccomp", _SECCOMP_SET_MODE_FILTER, _SECCOMP_FILTER_FLAG_TSYNC, program) != 0:
        return False
    return _fails_with(lambda: socket.socket(socket.AF_INET).close(), errno.EPERM)


def _fails_with(attempt: Callable[[], object], code: int) -> bool:
    try:
        attempt()
    except OSError as error:
        return error.errno == code
    return False


def _call(name: str, *operands: object) -> int:
    return landlock.syscall(_BUILDING_CALLS[machine_name()][name], *operands)


def _prctl(option: int, value: int = 0) -> int:
    libc = ctypes.CDLL(None, use_errno=True)
    zero = ctypes.c_ulong(0)
    return int(libc.prctl(ctypes.c_int(option), ctypes.c_ulong(value), zero, zero, zero))
