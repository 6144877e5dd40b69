"""Another processor: a `bwrap` that starts the jail's Python under qemu. Programs that it executes are not emulated."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.execute.native.command import PYTHON

QEMU = "qemu-x86_64-static"
PROCESSOR = "Skylake-Client,model-id=emulated,check=off"
"""With the check, qemu would write the features that it lacks into the log."""
WRAPPER = """#!/bin/sh
for word; do
    shift
    case "$word" in
    --) [ "$2" = {python} ] && set -- "$@" --ro-bind {qemu} /dev/shm/.qemu ;;
    {python}) set -- "$@" /dev/shm/.qemu -cpu '{processor}' ;;
    esac
    set -- "$@" "$word"
done
exec {bwrap} "$@"
"""
IS_EMULATED = """
import ctypes, mmap
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7)
code.write(bytes.fromhex("53 b802000080 0fa2 5b c3"))
name = ctypes.CFUNCTYPE(ctypes.c_uint32)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()
print(name.to_bytes(4, "little") == b"emul")
"""
"""A script that asks the real processor for its name, with a `cpuid` that nobody has rewritten."""


def qemu_version() -> tuple[int, ...]:
    return tuple(map(int, subprocess.check_output([QEMU, "--version"]).split()[2].split(b".")))


@contextlib.contextmanager
def emulated(processor: str = PROCESSOR) -> Iterator[None]:
    """Holds for the jails of this process, and of the processes that it starts inside the block."""
    qemu = shutil.which(QEMU) or pytest.skip("the package qemu-user-static is not installed")
    # A supervisor has a /tmp of its own, and may be another user.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, pytest.MonkeyPatch.context() as patch:
        wrapper = Path(folder, "bwrap")
        wrapper.write_text(WRAPPER.format(python=PYTHON, qemu=qemu, processor=processor, bwrap=shutil.which("bwrap")))
        wrapper.chmod(0o755)
        wrapper.parent.chmod(0o755)
        patch.setenv("PATH", folder, prepend=os.pathsep)
        yield
