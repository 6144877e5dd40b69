"""Write src/quorate/execute/native/root.toml: the newest builds of the packages of the native runtime, by hash.

Other packages make another runtime, which every provider has to add again. So run this only for a release.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
import tomllib
from pathlib import Path

from rattler import BuildString, GenericVirtualPackage, PackageName, Version, solve

TARGET = Path(__file__).resolve().parent.parent / "src/quorate/execute/native/root.toml"
GLIBC = "2.34"
INTERPRETER = ("python 3.13.* *_cp313", f"sysroot_linux-64 {GLIBC}.*", "tzdata")
PROGRAMS = ("bash", "coreutils", "grep", "sed", "gzip")
COMPILER_LIBRARIES = ("libstdcxx", "libgomp")
DESKTOP_LIBRARIES = ("libgl", "libglib", "xorg-libxext", "xorg-libxrender", "xorg-libsm", "fribidi")
"""PEP 599 lets a manylinux wheel assume all but the last. Without that, Pillow spaces letters in another way."""
UNUSED = {"pip", "python_abi", "libpython", "ld_impl_linux-64", "kernel-headers_linux-64", "pthread-stubs", "zstd"}
TOOLS = ("iced-x86", "installer")
"""They prepare wheels inside the jail. Jobs do not see them."""


def entry(table: str, path: str, sha256: str, size_bytes: int) -> str:
    return f'\n{table}\npath = "{path}"\nsha256 = "{sha256}"\nsize_bytes = {size_bytes}\n'


async def conda_entries() -> list[str]:
    versions = {"__glibc": GLIBC, "__linux": "5.14", "__unix": "0"}
    build = BuildString("0")
    machine = [GenericVirtualPackage(PackageName(name), Version(number), build) for name, number in versions.items()]
    wanted = [*INTERPRETER, *PROGRAMS, *COMPILER_LIBRARIES, *DESKTOP_LIBRARIES]
    records = await solve(["conda-forge"], wanted, platforms=["linux-64", "noarch"], virtual_packages=machine)
    entries = []
    for record in sorted(records, key=lambda record: record.file_name):
        assert record.sha256 is not None
        assert record.size is not None
        if record.name.normalized not in UNUSED:
            path = f"{record.subdir}/{record.file_name}"
            entries.append(entry("[[packages]]", path, record.sha256.hex(), record.size))
    return entries


def tool_entries() -> list[str]:
    target = ["--python-version", "3.13", "--python-platform", "x86_64-manylinux_2_34", "--only-binary", ":all:"]
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--no-python-downloads", "--format", "pylock.toml"]
    locked = subprocess.check_output([*command, *target], input="\n".join(TOOLS), text=True)
    wheels = [package["wheels"][0] for package in tomllib.loads(locked)["packages"]]
    return [entry("[[tools]]", one["url"].rpartition("/")[2], one["hashes"]["sha256"], one["size"]) for one in wheels]


if __name__ == "__main__":
    entries = [*tool_entries(), *asyncio.run(conda_entries())]
    TARGET.write_text("# Written by scripts/native_root.py. Do not edit.\n" + "".join(entries))
