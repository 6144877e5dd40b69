"""Builds the system-call filter of a container. Bubblewrap installs it.

Ordinary programs need most calls, so this filter lists the ones that it refuses: those that manage the machine, reach
into other processes or rarely used parts of the kernel, or hold memory that `usage` could not count. It also refuses
every newer call that it does not know. A refused call looks like one that the kernel lacks, so libraries use older
ones.

The numbers have the same sources as those in `execute/seccomp.py`: first for x86-64, then for aarch64.
"""

from __future__ import annotations

from quorate.execute import seccomp
from quorate.execute.seccomp import ALLOW, EPERM, JUMP_ANY_BIT, JUMP_EQUAL, RETURN, BpfInstruction, low_word

COLUMNS = ("x86_64", "aarch64")
REFUSED: dict[str, tuple[int, int | None]] = {
    "acct": (163, 89), "add_key": (248, 217), "adjtimex": (159, 171), "bpf": (321, 280), "chroot": (161, 51),
    "clock_adjtime": (305, 266), "clock_settime": (227, 112), "delete_module": (176, 106),
    "fanotify_init": (300, 262), "finit_module": (313, 273), "init_module": (175, 105), "inotify_init": (253, None),
    "inotify_init1": (294, 26), "io_setup": (206, 0), "ioperm": (173, None), "iopl": (172, None), "kcmp": (312, 272),
    "kexec_file_load": (320, 294), "kexec_load": (246, 104), "keyctl": (250, 219), "lookup_dcookie": (212, 18),
    "memfd_create": (319, 279), "migrate_pages": (256, 238), "modify_ldt": (154, None), "mount": (165, 40),
    "move_pages": (279, 239), "mq_open": (240, 180), "msgget": (68, 186), "name_to_handle_at": (303, 264),
    "open_by_handle_at": (304, 265), "perf_event_open": (298, 241), "personality": (135, 92), "pivot_root": (155, 41),
    "process_vm_readv": (310, 270), "process_vm_writev": (311, 271), "ptrace": (101, 117), "quotactl": (179, 60),
    "reboot": (169, 142), "remap_file_pages": (216, 234), "request_key": (249, 218), "semget": (64, 190),
    "setns": (308, 268), "settimeofday": (164, 170), "shmget": (29, 194), "swapoff": (168, 225), "swapon": (167, 224),
    "sync": (162, 81), "syncfs": (306, 267), "sysfs": (139, None), "syslog": (103, 116), "umount2": (166, 39),
    "unshare": (272, 97), "uselib": (134, None), "userfaultfd": (323, 282), "ustat": (136, None),
    "vhangup": (153, 58), "vmsplice": (278, 75),
}  # fmt: skip
CHECKED = {
    "clone": (56, 220), "mmap": (9, 222), "setsockopt": (54, 208), "socket": (41, 198), "socketpair": (53, 199),
}  # fmt: skip
LAST_OLD_CALL = (334, 293)
NEWER_ALLOWED = {
    "pidfd_send_signal": 424, "pidfd_open": 434, "close_range": 436, "openat2": 437, "faccessat2": 439,
    "epoll_pwait2": 441,
}  # fmt: skip
"""Newer calls have one number on all processors. `clone3` is left out, because a filter cannot read its flags."""

_JUMP_ABOVE, _AND = 0x25, 0x54
_DO_NOTHING, _ENOSYS = 0x00050000, 0x00050000 | 38
_NEW_NAMESPACES = 0x7E020000
_SHARED_ANONYMOUS = seccomp.MAP_SHARED | 0x20
_AF_UNIX, _SO_SNDBUF = 1, 7


def container_filter(machine: str) -> bytes:
    column = COLUMNS.index(machine)
    local_only = [low_word(0), *_choice(JUMP_EQUAL, _AF_UNIX, ALLOW, EPERM)]
    checks = {
        "clone": [low_word(0), *_choice(JUMP_ANY_BIT, _NEW_NAMESPACES, EPERM, ALLOW)],
        # Such pages stay in memory while no process maps them. Files in /dev/shm do the same work, and are counted.
        "mmap": [
            low_word(3),
            BpfInstruction(_AND, 0, 0, _SHARED_ANONYMOUS),
            *_choice(JUMP_EQUAL, _SHARED_ANONYMOUS, EPERM, ALLOW),
        ],
        # A socket counts with the usual size of its buffer, so the buffer keeps that size.
        "setsockopt": [low_word(2), *_choice(JUMP_EQUAL, _SO_SNDBUF, _DO_NOTHING, ALLOW)],
        "socket": local_only,
        "socketpair": local_only,
    }
    answers = {CHECKED[name][column]: check for name, check in checks.items()}
    answers |= {number: [_answer(_ENOSYS)] for both in REFUSED.values() if (number := both[column]) is not None}
    answers |= {number: [_answer(ALLOW)] for number in NEWER_ALLOWED.values()}
    steps = seccomp.number_loaded(seccomp.MACHINES[machine])
    for number, answer in answers.items():
        steps += [BpfInstruction(JUMP_EQUAL, 0, len(answer), number), *answer]
    return seccomp.packed(steps + _choice(_JUMP_ABOVE, LAST_OLD_CALL[column], _ENOSYS, ALLOW))


def _choice(jump: int, value: int, if_so: int, otherwise: int) -> list[BpfInstruction]:
    return [BpfInstruction(jump, 0, 1, value), _answer(if_so), _answer(otherwise)]


def _answer(action: int) -> BpfInstruction:
    return BpfInstruction(RETURN, 0, 0, action)
