"""Builds the two files from which the virtual machine boots: Debian's kernel, and an archive that becomes its root.

The root is no Linux distribution. It has only the native runtime's Python, Quorate's jail code, and mke2fs.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
import io
import os
import re
import shutil
import stat
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import BinaryIO

from uv import find_uv_bin

from quorate.errors import WorldError
from quorate.execute.native import conda_unpack, root_layout
from quorate.execute.native.rootfs import PYTHON_VERSION, root_digest, root_packages
from quorate.execute.packages import debian
from quorate.execute.packages.cache import for_each, in_thread
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.packages.original_file import OriginalFile
from quorate.model.locks.environment_lock import CondaPackage

KERNEL, ROOT = "kernel", "root.cpio"
KERNEL_FILE = debian.DebianFile(
    "pool/main/l/linux/linux-image-6.1.0-50-cloud-amd64-unsigned_6.1.176-1_amd64.deb",
    bytes.fromhex("4f217f710203cdfedde21f836bc66a0a4d773752d7fe8e5e13f701f891788945"),
    "2dabfc54d90165cf737fea4282fd2e06b73c6322",
    26_489_272,
)
KERNEL_PACKAGE = OriginalFile(Path(KERNEL_FILE.path).name, "Debian 12", KERNEL_FILE.sha256, KERNEL_FILE.size_bytes)
MODULES = (
    *("virtio", "virtio_ring", "virtio_pci_legacy_dev", "virtio_pci_modern_dev", "virtio_pci", "virtio_blk"),
    *("virtio_console", "overlay"),
)
"""The kernel modules in load order, with dependencies first."""
DISK_TOOLS = tuple(
    CondaPackage("linux-64", f"{stem}.tar.bz2", bytes.fromhex(sha256), size_bytes)
    for stem, sha256, size_bytes in (
        ("e2fsprogs-1.46.2-h166bdaf_0", "fac9c225ac324519cf1224cd87c201a7b18f0c5f42033ef9db7a480a9163f348", 1_950_955),
        (
            "e2fsprogs-libs-1.46.2-h166bdaf_0",
            "1c0b56f8c25dab0a2d4db25f0209f1fe9b83539a649dd821b97c4bfbbc12c3f7",
            307_192,
        ),
        (
            "util-linux-2.36-py39h28948ff_1",
            "c456c945aeb463d725ce133934f0294a2f4b85bd6ca6d433f3f95454d1112d6b",
            3_564_098,
        ),
    )
)
LIBRARIES = ("backports.zstd", "blake3", "cbor2", "msgspec", "packaging", "uv")
"""The packages that `agent`, the machine's init process, imports. The image gets the host's versions of them."""
_OF_DISK_TOOLS = re.compile(r"bin/mke2fs|lib/lib(blkid|com_err|e2p|ext2fs)\.so\..*")
_SOURCE = Path(__file__).parents[2]
_OWN_PARTS = ("__init__.py", "errors.py", "ports.py", "crypto", "execute", "files", "guest", "language", "model")
_SITE = f"lib/python{PYTHON_VERSION}/site-packages"
_INIT = "#!/usr/bin/python3 -I\nfrom quorate.execute.machine import agent\nagent.main()\n"


@cache
def name_image() -> str:
    """Return a name for the image that changes whenever its content does."""
    digest = hashlib.sha256(root_digest() + KERNEL_PACKAGE.sha256 + repr(_pin_libraries()).encode())
    for path in _list_own_files():
        digest.update(path.read_bytes())
    return f"image-{digest.hexdigest()[:32]}"


async def build_image(files: PackageFiles, target: Path, note: Callable[[str], None]) -> None:
    """Write KERNEL and ROOT into the empty directory `target`. Raise a QuorateError or OSError."""
    await _fetch_kernel(files, target / KERNEL)
    await for_each([*root_packages(), *DISK_TOOLS], files.fetch, at_once=6)
    note("building the files of the virtual machine, once")
    await in_thread(lambda: _write_files(files, target))


async def _fetch_kernel(files: PackageFiles, scratch: Path) -> None:
    if files.path(KERNEL_PACKAGE.sha256).exists():
        return
    if problem := await debian.download(KERNEL_FILE, scratch, files.fetch):
        raise WorldError(f"the kernel of the virtual machine was not fetched: {problem}", fix=debian.MIRROR_FIX)
    await files.add(KERNEL_PACKAGE, scratch, is_public=True)


def _write_files(files: PackageFiles, target: Path) -> None:
    top = target / "tree"
    for name in ("dev", "home", "mnt", "modules", "proc", "sys", "tmp"):
        (top / name).mkdir(parents=True)
    for name in ("bin", "lib", "lib64"):
        (top / name).symlink_to(f"usr/{name}")
    root_layout.unpack_pinned(root_packages(), files, top / "usr")
    root_layout.add_links(top / "usr")
    layout = conda_unpack.Layout(b"/usr", lambda name: name if _OF_DISK_TOOLS.fullmatch(name) else "")
    (tools := target / "tools").mkdir()
    tree = conda_unpack.Tree(str(tools))
    for package in DISK_TOOLS:
        conda_unpack.unpack(str(files.path(package.sha256)), tree, layout)
    shutil.copytree(tools, top / "usr", symlinks=True, dirs_exist_ok=True)
    _install_libraries(top / "usr" / _SITE)
    for path in _list_own_files():
        (copy := top / "usr" / _SITE / path.relative_to(_SOURCE.parent)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)
    _unpack_kernel(files.path(KERNEL_PACKAGE.sha256), target / KERNEL, top / "modules")
    (top / "init").write_text(_INIT)
    (top / "init").chmod(0o755)
    with (target / ROOT).open("wb") as archive:
        _write_cpio(top, archive)
    for folder in (top, tools):
        shutil.rmtree(folder)


def _list_own_files() -> Iterator[Path]:
    for part in (_SOURCE / name for name in _OWN_PARTS):
        paths = sorted(part.rglob("*")) if part.is_dir() else [part]
        yield from (path for path in paths if "__pycache__" not in path.parts and path.is_file())


def _pin_libraries() -> list[str]:
    pins = []
    for name in LIBRARIES:
        try:
            pins.append(f"{name}=={importlib.metadata.version(name)}")
        except importlib.metadata.PackageNotFoundError:  # Python 3.14 needs no backport
            pins.append(name)
    return pins


def _install_libraries(site: Path) -> None:
    command = [
        find_uv_bin(),
        "pip",
        "install",
        "--quiet",
        "--only-binary=:all:",
        "--link-mode=copy",
        f"--target={site}",
    ]
    command += [
        f"--python-version={PYTHON_VERSION}",
        "--python-platform=x86_64-manylinux_2_28",
        f"--python={sys.executable}",
    ]
    done = subprocess.run(
        [*command, *_pin_libraries()], cwd=site, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    if done.returncode:
        message = f"the libraries of the virtual machine were not fetched: {' '.join(done.stderr.split())[:200]}"
        raise WorldError(message, fix="check the network and your settings of uv")
    shutil.rmtree(site / "bin", ignore_errors=True)  # the uv binary is large, and the agent never runs it


def _unpack_kernel(package: Path, kernel: Path, modules: Path) -> None:
    """Extract the kernel and its modules from a Debian package, an ar archive whose last member has the files."""
    content = package.read_bytes()
    start = content.index(b"data.tar.xz") + conda_unpack.AR_HEADER_BYTES
    with tarfile.open(fileobj=io.BytesIO(content[start:]), mode="r|xz") as archive:
        for member in archive:
            name = member.name.rpartition("/")[2]
            module = name.removesuffix(".ko")
            if member.isfile() and (name.startswith("vmlinuz-") or (module in MODULES and module != name)):
                target = modules / f"{MODULES.index(module)}-{name}" if module in MODULES else kernel
                target.write_bytes(archive.extractfile(member).read())  # type: ignore[union-attr]


def _write_cpio(top: Path, archive: BinaryIO) -> None:
    """Write the tree as a `newc` cpio archive, which Linux unpacks at boot (see the kernel's buffer-format.rst)."""

    def add(name: str, mode: int, content: bytes = b"", device: tuple[int, int] = (0, 0)) -> None:
        fields = (
            archive.tell() // 4,
            mode,
            0,
            0,
            1,
            1_000_000_000,
            len(content),
            0,
            0,
            *device,
            len(name.encode()) + 1,
            0,
        )
        for part in (b"070701" + "".join(f"{field:08x}" for field in fields).encode() + name.encode() + b"\0", content):
            archive.write(part)
            archive.write(bytes(-archive.tell() % 4))

    for path in sorted(top.rglob("*")):
        name, mode = str(path.relative_to(top)), path.lstat().st_mode
        if stat.S_ISLNK(mode):
            add(name, stat.S_IFLNK | 0o777, os.fsencode(os.readlink(path)))
        elif stat.S_ISDIR(mode):
            add(name, stat.S_IFDIR | 0o755)
        else:
            add(name, stat.S_IFREG | (0o755 if mode & 0o100 else 0o644), path.read_bytes())
    add("dev/console", stat.S_IFCHR | 0o600, device=(5, 1))
    add("TRAILER!!!", 0)
