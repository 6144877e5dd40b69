"""Another processor: a `bwrap` that runs every process of a job under qemu.

It replaces the loader of the pins with `emulating_loader.c`, so the shim is the one that providers use. Jails without
that loader, such as those that unpack packages, are not emulated. Neither is a statically linked program.

    python -m tests.support.programs.emulated FOLDER    # then start a provider with FOLDER first on its PATH
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from quorate.execute.determinism.pinning import FOLDER, LOADER

QEMU = "qemu-x86_64-static"
QEMU_IN_JAIL = "/dev/shm/.qemu"
PROCESSOR = "Skylake-Client"
PROCESSOR_OPTIONS = "model-id=emulated,check=off"
"""The loader recognises the name. With the check, qemu would write the features that it lacks into the log."""
WRAPPER = """#!/bin/bash
if [ "$1" = --args ]; then
    mapfile -d '' options < "/proc/self/fd/$2"
    for index in "${{!options[@]}}"; do
        if [ "${{options[index]}}" = {loader} ]; then
            eval "exec ${{options[index - 1]}}< {replacement}"
            set -- "$1" "$2" --ro-bind {qemu} {qemu_in_jail} "${{@:3}}"
        fi
    done
fi
exec -c {bwrap} "$@"
"""
"""The options name the descriptor from which bubblewrap reads the loader."""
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


@cache
def _build_loader(processor: str) -> bytes:
    from scripts.shim import PINS, WITHOUT_LIBC  # it needs ziglang, which the quick tests do not have

    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder, "loader")
        names = (f'-DQEMU="{QEMU_IN_JAIL}"', f'-DPROCESSOR="{processor},{PROCESSOR_OPTIONS}"', f"-I{FOLDER / 'c'}")
        linking = ("-Wl,--image-base=0x100000000000", "-Wl,--entry=start_emulated", "-s", "-rtlib=none")
        sources = (Path(__file__).with_name("emulating_loader.c"), FOLDER / "c/processor.c")
        compiler = (sys.executable, "-m", "ziglang", "cc", *WITHOUT_LIBC, *PINS)
        subprocess.run([*compiler, *names, *linking, *sources, "-o", target], check=True)
        return target.read_bytes()


def write_wrapper(folder: Path, processor: str = PROCESSOR) -> None:
    """A supervisor has a /tmp of its own and may be another user, so `folder` must be elsewhere, and open to all."""
    replacement = folder / "loader"
    replacement.write_bytes(_build_loader(processor))
    wrapper = folder / "bwrap"
    programs = {"qemu": shutil.which(QEMU), "bwrap": shutil.which("bwrap")}
    wrapper.write_text(WRAPPER.format(loader=LOADER, replacement=replacement, qemu_in_jail=QEMU_IN_JAIL, **programs))
    for path in (replacement, wrapper, folder):
        path.chmod(0o755)


@contextlib.contextmanager
def emulated(processor: str = PROCESSOR) -> Iterator[None]:
    """Holds for the jails of this process, and of the processes that it starts inside the block."""
    if not shutil.which(QEMU):
        pytest.skip("the package qemu-user-static is not installed")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, pytest.MonkeyPatch.context() as patch:
        write_wrapper(Path(folder), processor)
        patch.setenv("PATH", folder, prepend=os.pathsep)
        yield


if __name__ == "__main__":
    os.makedirs(sys.argv[1], exist_ok=True)
    write_wrapper(Path(sys.argv[1]).resolve())
