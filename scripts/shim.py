"""Build the programs in C that run inside a jail. With --check, only compare them with the files in the tree.

The locked ziglang writes the same bytes on every machine. All editions share the loader and the launcher, so those
must stay as they are. A native edition is open while its shim exists, and that file is written only if the shim or the
starter differs from the last released edition.
"""

from __future__ import annotations

import json
import struct
import subprocess
import sys
import tempfile
from importlib.resources import files
from pathlib import Path

from quorate.execute.determinism.pinning import FOLDER, GLIBC_MIN, locate_shim
from quorate.execute.native.edition_starter import read_starter
from quorate.execute.native.editions import EDITIONS
from quorate.execute.sandbox import durations
from quorate.guest.starter.r_startup import build_clock_watcher

EXECUTE = FOLDER.parent
LAST_RELEASED = max(edition for edition in EDITIONS if edition.release)
OPEN_SHIM = locate_shim(LAST_RELEASED.number + 1).relative_to(EXECUTE).as_posix()
HEADERS = Path(str(files("ziglang"))) / "lib/libc/include"
SHIM_SOURCES = sorted(f"determinism/c/{path.name}" for path in FOLDER.glob("c/*.c") if path.name != "loader.c")
TRACER_SOURCES = sorted(f"sandbox/c/{path.name}" for path in EXECUTE.glob("sandbox/c/*.c"))
PINS = ["-O2", "-fPIC", "-fvisibility=hidden", "-fno-strict-aliasing", "-fwrapv", "-Wall", "-Werror"]
PRELOADED = ["-target", f"x86_64-linux-gnu.{GLIBC_MIN}", "-shared", "-Wl,-Bsymbolic", "-Wno-deprecated-declarations"]
WITHOUT_LIBC = [
    *("-target", "x86_64-linux-musl", "-static", "-nostdlib", "-ffreestanding", "-fno-stack-protector"),
    *(f"-isystem{HEADERS / name}" for name in ("x86_64-linux-musl", "generic-musl", "x86-linux-any", "any-linux-any")),
]
R_WATCHER = json.dumps(build_clock_watcher(f"/dev/shm/{durations.FILE_NAME}"))
DT_FLAGS_1 = 0x6FFFFFFB
DF_1_NOW = 0x01
DF_1_INITFIRST = 0x20
BUILDS = {
    OPEN_SHIM: [*PRELOADED, *PINS, f"-DR_WATCHER={R_WATCHER}", *SHIM_SOURCES],
    "determinism/loader.bin": [
        *WITHOUT_LIBC,
        *PINS,
        "-Wl,--image-base=0x100000000000",
        "determinism/c/loader.c",
        "determinism/c/processor.c",
    ],
    "determinism/instructions.bin": [*PRELOADED, *PINS, "-nostdlib", "determinism/instructions.c"],
    "sandbox/launcher.bin": [*WITHOUT_LIBC, "-Os", "sandbox/launcher.c"],
    "sandbox/tracer.bin": ["-target", "x86_64-linux-musl", "-static", "-O2", "-Wall", "-Werror", *TRACER_SOURCES],
}


def build(name: str) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder, Path(name).name)
        command = [sys.executable, "-m", "ziglang", "cc", *BUILDS[name], "-s", "-o", str(target)]
        command += [] if "tracer" in name else ["-rtlib=none"]
        subprocess.run(command, cwd=EXECUTE, check=True)
        return _initialise_first(target.read_bytes()) if "shim-" in name else target.read_bytes()


def _initialise_first(library: bytes) -> bytes:
    """Set DF_1_INITFIRST, for which zig has no option. R links libstdc++, whose constructor would otherwise use the
    heap before the shim has moved it."""
    entry = struct.pack("<QQ", DT_FLAGS_1, DF_1_NOW)
    if library.count(entry) != 1:
        sys.exit("the flags of the shim's dynamic section were not found")
    return library.replace(entry, struct.pack("<QQ", DT_FLAGS_1, DF_1_NOW | DF_1_INITFIRST))


def equals_last_release(shim: bytes) -> bool:
    """Return whether this shim and the live starter have the bytes of the last released edition."""
    return shim == locate_shim(LAST_RELEASED.number).read_bytes() and read_starter(None) == LAST_RELEASED.load_starter()


def main(arguments: list[str]) -> None:
    for name in [word for word in arguments if word in BUILDS] or BUILDS:
        path = EXECUTE / name
        built = build(name)
        is_needed = name != OPEN_SHIM or not equals_last_release(built)
        if "--check" in arguments:
            if path.exists() != is_needed or (is_needed and path.read_bytes() != built):
                sys.exit(f"{name} does not match its sources; fix: make shim")
        elif is_needed:
            path.write_bytes(built)
        else:
            path.unlink(missing_ok=True)


if __name__ == "__main__":
    main(sys.argv[1:])
