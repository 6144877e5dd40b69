"""The numbers in our seccomp filters, Landlock rules and raw system calls, against the headers of Linux.

Zig carries recent headers for both processors. The system has only those of its own processor and kernel.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from quorate.execute import landlock, linux_calls, seccomp, worker_jail
from quorate.execute.sandbox import namespaces, syscall_filter

pytestmark = pytest.mark.slow
INCLUDE = Path(pytest.importorskip("ziglang", reason="needs make guests").__file__).parent / "lib" / "libc" / "include"
HEADERS = "audit capability errno fcntl filter landlock memfd mman mount prctl sched seccomp unistd"
NAMED_AS_IN_LINUX = {
    name[1:]: number
    for module in (worker_jail, linux_calls, namespaces)
    for name, number in vars(module).items()
    if re.match(r"_(PR|SECCOMP|MFD|F)_", name)
}
NUMBERS = {
    "SECCOMP_RET_ALLOW": seccomp.ALLOW,
    "SECCOMP_RET_KILL_PROCESS": seccomp.KILL_PROCESS,
    "SECCOMP_RET_ERRNO": syscall_filter._DO_NOTHING,
    "SECCOMP_RET_ERRNO | EPERM": seccomp.EPERM,
    "SECCOMP_RET_ERRNO | ENOTTY": syscall_filter._ENOTTY,
    "SECCOMP_RET_ERRNO | ENOSYS": syscall_filter._ENOSYS,
    "__builtin_offsetof(struct seccomp_data, nr)": seccomp._NUMBER_AT,
    "__builtin_offsetof(struct seccomp_data, arch)": seccomp._AUDIT_AT,
    "__builtin_offsetof(struct seccomp_data, args[3])": seccomp.low_word(3).value,
    "sizeof(struct sock_filter)": len(seccomp.packed([seccomp.low_word(0)])),
    "BPF_LD | BPF_W | BPF_ABS": seccomp.LOAD,
    "BPF_JMP | BPF_JEQ | BPF_K": seccomp.JUMP_EQUAL,
    "BPF_JMP | BPF_JSET | BPF_K": seccomp.JUMP_ANY_BIT,
    "BPF_RET | BPF_K": seccomp.RETURN,
    "BPF_ALU | BPF_AND | BPF_K": syscall_filter._AND,
    "MAP_SHARED & MAP_SHARED_VALIDATE": seccomp.MAP_SHARED,
    "MAP_SHARED | MAP_ANONYMOUS": syscall_filter._SHARED_ANONYMOUS,
    "SO_SNDBUF": syscall_filter._SO_SNDBUF,
    "CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNET": (
        syscall_filter._NEW_NAMESPACES
    ),
    "CLONE_NEWNS": namespaces._NEW_MOUNTS,
    "CLONE_NEWUSER": namespaces._NEW_USERS,
    "CLONE_NEWPID": namespaces._NEW_PROCESSES,
    "MS_NOSUID | MS_NODEV": namespaces._NO_SETUID_OR_DEVICES,
    "MS_NOEXEC": namespaces._NO_EXEC,
    "MS_BIND | MS_REC": namespaces._BIND_RECURSIVELY,
    "_LINUX_CAPABILITY_VERSION_3": worker_jail._CAPABILITY_VERSION_3,
    "__NR_pidfd_open": linux_calls._PIDFD_OPEN,
    "__NR_pidfd_send_signal": linux_calls._PIDFD_SEND_SIGNAL,
    "__NR_landlock_create_ruleset": landlock._CREATE_RULESET,
    "__NR_landlock_restrict_self": landlock._RESTRICT_SELF,
    "LANDLOCK_CREATE_RULESET_VERSION": landlock._VERSION_FLAG,
    # All rights up to the last one of that version.
    "2 * LANDLOCK_ACCESS_FS_MAKE_SYM - 1": landlock._FS_RIGHTS_BY_ABI[1],
    "2 * LANDLOCK_ACCESS_FS_REFER - 1": landlock._FS_RIGHTS_BY_ABI[2],
    "2 * LANDLOCK_ACCESS_FS_TRUNCATE - 1": landlock._FS_RIGHTS_BY_ABI[3],
    "2 * LANDLOCK_ACCESS_FS_IOCTL_DEV - 1": landlock._FS_RIGHTS_BY_ABI[5],
    "LANDLOCK_ACCESS_NET_BIND_TCP | LANDLOCK_ACCESS_NET_CONNECT_TCP": landlock._NET_RIGHTS_BY_ABI[4],
    "LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | LANDLOCK_SCOPE_SIGNAL": landlock._SCOPES_BY_ABI[6],
}


@pytest.mark.parametrize(("machine", "folder"), [("x86_64", "x86-linux-any"), ("aarch64", "aarch64-linux-any")])
def test_every_number_is_that_of_the_kernel(machine: str, folder: str) -> None:
    calls = syscall_filter.allowed_calls(machine)
    claims = [
        *NUMBERS.items(),
        *NAMED_AS_IN_LINUX.items(),
        (f"AUDIT_ARCH_{machine.upper()}", seccomp.MACHINES[machine].audit),
        *((f"__NR_{name}", number) for name, number in (*calls.items(), *worker_jail._BUILDING_CALLS[machine].items())),
    ]
    left_out = syscall_filter.allowed_calls("x86_64").keys() - calls.keys()
    lines = [
        "#include <asm/socket.h>",
        *(f"#include <linux/{name}.h>" for name in HEADERS.split()),
        *(f'_Static_assert(({text}) == {number}, "{text} is not {number}");' for text, number in claims),
        *(f"#ifdef __NR_{name}\n#error this processor has {name} too\n#endif" for name in left_out),
    ]
    folders = (f"-I{INCLUDE / name}" for name in (folder, "any-linux-any"))
    command = ["gcc", "-fsyntax-only", "-nostdinc", *folders, "-xc", "-"]
    done = subprocess.run(command, input="\n".join(lines), capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
