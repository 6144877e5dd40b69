"""Runs a command under a seccomp filter that refuses what a common machine does. It is no real container.

python -m tests.support.machines.confined container|old-kernel|no-ptrace FOLDER COMMAND...
"""

import ctypes
import errno
import os
import struct
import subprocess
import sys

from tests.support.repository import ROOT

from quorate.execute import seccomp
from quorate.execute.seccomp import ALLOW, EPERM, JUMP_ANY_BIT, JUMP_EQUAL, RETURN, BpfInstruction, low_word

ENOSYS = 0x50000 | errno.ENOSYS
MOUNTS_AND_NAMESPACES = (155, 161, 165, 166, 272, 308, *range(428, 434), 442)
PTRACE = (101, 310, 311)
CLONE, PERSONALITY, CLONE3, NEWER_THAN_4_18 = 56, 135, 435, 335
JUMP_AT_LEAST = 0x35


def refuse_if(jump, value, action=EPERM):
    return [BpfInstruction(jump, 0, 1, value), BpfInstruction(RETURN, 0, 0, action)]


def confine(kind):
    steps = seccomp.number_loaded(seccomp.MACHINES["x86_64"])
    steps += refuse_if(JUMP_AT_LEAST, NEWER_THAN_4_18, ENOSYS) if kind == "old-kernel" else []
    for number in (*MOUNTS_AND_NAMESPACES, PERSONALITY, *(PTRACE if kind == "no-ptrace" else ())):
        steps += refuse_if(JUMP_EQUAL, number)
    steps += refuse_if(JUMP_EQUAL, CLONE3, ENOSYS)
    steps += [BpfInstruction(JUMP_EQUAL, 0, 3, CLONE), low_word(0), *refuse_if(JUMP_ANY_BIT, 0x7E020000)]
    steps.append(BpfInstruction(RETURN, 0, 0, ALLOW))
    code = ctypes.create_string_buffer(seccomp.packed(steps))
    libc = ctypes.CDLL(None)
    assert not libc.prctl(38, 1, 0, 0, 0)
    assert not libc.prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0)


def run_confined(kind, *words, **variables):
    """Run Python with these arguments."""
    command = [
        sys.executable,
        "-m",
        "tests.support.machines.confined",
        kind,
        os.getcwd(),
        sys.executable,
        *map(str, words),
    ]
    variables = os.environ | {"QUORATE_WARM_SECONDS": "0"} | variables
    return subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=800)


if __name__ == "__main__":
    confine(sys.argv[1])
    os.chdir(sys.argv[2])
    os.execvp(sys.argv[3], sys.argv[3:])
