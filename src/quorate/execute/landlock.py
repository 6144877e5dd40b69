"""Uses Landlock to drop all access to files, TCP and outside processes, with an optional exception for GPU devices.

Source: Linux `Documentation/userspace-api/landlock.rst`, `linux/landlock.h`; the calls have the same numbers on every
architecture. It restricts the calling thread and its later children: call it while the process has one thread.
"""

from __future__ import annotations

import ctypes
import os
import struct

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_VERSION_FLAG = 1
_FS_RIGHTS_BY_ABI = {1: (1 << 13) - 1, 2: (1 << 14) - 1, 3: (1 << 15) - 1, 5: (1 << 16) - 1}
_NET_RIGHTS_BY_ABI = {4: 0b11}
_SCOPES_BY_ABI = {6: 0b11}
_ABI_KNOWN = 6  # a newer Landlock ABI is treated as this version
_RULE_PATH, _ALL_THREADS = 1, 8
_WRITE_READ_IOCTL = 1 << 1 | 1 << 2 | 1 << 15


def abi() -> int:
    """Return the kernel's Landlock ABI version, or 0 if it has no Landlock."""
    version = syscall(_CREATE_RULESET, None, 0, _VERSION_FLAG)
    return max(version, 0)


def restrict(devices: tuple[str, ...] = ()) -> bool:
    """Drop every right that the kernel's Landlock version controls, and return whether that worked. Set no_new_privs
    first. If `devices` are given, they stay usable and all threads are restricted, which fails below ABI 8."""
    version = min(abi(), _ABI_KNOWN)
    if version == 0:
        return False
    fields = [_latest(_FS_RIGHTS_BY_ABI, version)]
    if version >= 4:
        fields.append(_latest(_NET_RIGHTS_BY_ABI, version))
    if version >= 6:
        fields.append(_latest(_SCOPES_BY_ABI, version))
    attributes = struct.pack(f"={len(fields)}Q", *fields)
    ruleset = syscall(_CREATE_RULESET, ctypes.create_string_buffer(attributes, len(attributes)), len(attributes), 0)
    if ruleset < 0:
        return False
    try:
        for path in filter(os.path.exists, devices):
            device = os.open(path, os.O_PATH)
            syscall(_ADD_RULE, ruleset, _RULE_PATH, struct.pack("=Qi", _WRITE_READ_IOCTL, device), 0)
            os.close(device)
        return syscall(_RESTRICT_SELF, ruleset, _ALL_THREADS if devices else 0, 0) == 0
    finally:
        os.close(ruleset)


def _latest(rights_by_abi: dict[int, int], version: int) -> int:
    return max(rights for since, rights in rights_by_abi.items() if since <= version)


def syscall(number: int, *operands: object) -> int:
    libc = ctypes.CDLL(None, use_errno=True)
    libc.syscall.restype = ctypes.c_long
    wide = [ctypes.c_long(item) if isinstance(item, int) else item for item in operands]
    return int(libc.syscall(ctypes.c_long(number), *wide))
