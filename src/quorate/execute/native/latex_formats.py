"""Builds TeX's format files with `jailed_latex.py`, once per machine, for all jobs that use TeX Live."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

from quorate.errors import InvalidField
from quorate.execute.determinism.pinning import pinned
from quorate.execute.native import jailed_latex
from quorate.execute.native.bytecode import SHIM_EDITION
from quorate.execute.native.environment_tree import EnvironmentTree
from quorate.execute.native.jailed_local import PACKAGE_TIME_S
from quorate.execute.native.wheel_trees import LIMITS, TREE, normalise, read_size
from quorate.execute.packages.cache import in_thread
from quorate.execute.packages.debian import list_texlive
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.units import MIB

SCRIPT = Path(jailed_latex.__file__)
ROOM_BYTES = 128 * MIB


def select_texlive(lock: EnvironmentLock) -> list[CondaPackage]:
    """Return the lock's TeX Live packages. Raises InvalidField unless there are none, or exactly the locked set."""
    packages = [one for one in lock.conda if one.is_debian]
    if packages and set(packages) != list_texlive().keys():
        message = "the job has other files of Debian than this release's TeX Live"
        raise InvalidField(message, field="conda", fix="use the release of Quorate that made the job")
    return packages


async def build_formats(
    supervisors: JailSupervisors, root: Path, trees: Mapping[CondaPackage, Path], draft: Path
) -> int:
    """Fill the tree of `draft` from the unpacked packages in `trees`, and return its size. Raises a QuorateError."""
    base, unpacked, target = root.parent, draft / "unpacked", draft / TREE

    def link_packages() -> None:
        tree = EnvironmentTree("")
        for package, folder in trees.items():
            tree.add_package(package, folder, None)
        tree.add_root(root / TREE)
        tree.write(unpacked)

    await in_thread(link_packages)
    target.mkdir()
    normalise(target, 0o755)
    command = JailCommand(
        argv=("/usr/bin/python3", "-sSB", "-"),
        limits=LIMITS,
        environment=("LANG=C.UTF-8",),
        stdin=SCRIPT.read_bytes(),
        started_ms=PACKAGE_TIME_S * 1000,
        mounts=(
            JailMount(str(unpacked.relative_to(base)), "/usr"),
            JailMount(str(target.relative_to(base)), str(jailed_latex.OUT), is_writable=True),
        ),
        links={"/lib64": "usr/lib64", "/lib": "usr/lib", "/bin": "usr/bin"},
    )
    size_bytes = read_size(await supervisors.run(base, pinned(command, b"", SHIM_EDITION)))
    await in_thread(lambda: shutil.rmtree(unpacked))
    for path in target.rglob("*"):
        normalise(path, path.stat().st_mode & 0o755)
    return size_bytes
