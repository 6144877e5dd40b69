"""The files of the native runtime, which all providers of a user share. Each is an entry of one cache:

    root-DIGEST      the interpreter and the system libraries
    file-SHA256      a package as it was downloaded
    wheel-DIGEST     a wheel, unpacked and prepared
    conda-DIGEST     a conda package, unpacked and prepared
    bytecode-DIGEST  the .pyc files that the Python of a job has written for one package
    tools-DIGEST     what unpacks the packages for /usr/local
    env-DIGEST       the /usr of a job: hard links into the root and its packages

`sandbox/install.py` adds the program that builds the jails, if the system has none that fits.

Each DIGEST covers the root's, so two versions of Quorate can share the folder. An entry that has lost files is made
again when a job needs it.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path

from quorate.errors import InvalidField, UnsupportedMachine
from quorate.execute.allowance import Allowance, charged
from quorate.execute.native.jailed import BLOCK_BYTES
from quorate.execute.native.local_packages import LocalPackages, name_environment
from quorate.execute.native.rootfs import PYTHON_VERSION, root_digest
from quorate.execute.native.wheel_tags import supported_tags
from quorate.execute.native.wheel_trees import PLAIN, TREE, link_trees, prepare
from quorate.execute.packages.cache import DRAFT, CacheRecord, for_each, in_thread
from quorate.execute.packages.file_store import PackageFiles, PackageSource
from quorate.execute.packages.integrity import has_lost_files
from quorate.execute.packages.tree_cache import TreeCache, deleted_meanwhile
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.sandbox.backend import diagnose_backend
from quorate.execute.sandbox.command import JailMount
from quorate.execute.sandbox.install import has_backend_lost_files
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.environment_lock import EnvironmentLock
from quorate.model.units import MIB
from quorate.model.wheel_lock import Wheel, WheelLock

AT_ONCE = min(4, 1 + (os.cpu_count() or 1))
"""Wheels of one job. Jobs do not share these places, so a slow wheel holds up only those who need it."""


class NativeStore:
    def __init__(self, folder: Path | None = None) -> None:
        self.folder = folder or RuntimeStore().packages_folder
        self.cache = TreeCache(self.folder)
        self.files = PackageFiles(self.folder)

    @functools.cached_property
    def root(self) -> Path:
        return self.folder / f"root-{root_digest().hex()[:32]}"

    @property
    def switch(self) -> Path:
        """It exists while the operator lets others use this root."""
        return self.root / "on"

    def has_root(self) -> bool:
        return os.path.isdir(self.root / TREE)

    def is_installed(self) -> bool:
        """Whether all that a script needs is there."""
        return self.has_root() and not diagnose_backend(self.folder)

    async def is_damaged(self) -> bool:
        """Return whether the root or the jail's back end has lost files. `install.repair_runtime` restores them."""

        def check() -> bool:
            return has_backend_lost_files(self.cache) or has_lost_files(self.cache, self.root.name, TREE, PLAIN)

        with self.cache.typed_faults():
            return self.root.exists() and await in_thread(check)

    def is_being_repaired(self) -> bool:
        """Whether a root is being made, or its making was interrupted. A job then waits for it, or finishes it."""
        return os.path.isdir(f"{self.root}{DRAFT}")

    def is_turned_on(self) -> bool:
        return os.path.exists(self.switch)

    def name_entry(self, lock: WheelLock | EnvironmentLock) -> str:
        """Return the name of the entry that has the /usr of a job with this lock."""
        if isinstance(lock, EnvironmentLock) and lock.conda:
            return name_environment(lock)
        return _entry_name("env", *lock.wheels) if lock.wheels else self.root.name

    @contextlib.asynccontextmanager
    async def environment(
        self,
        lock: WheelLock | EnvironmentLock,
        supervisors: JailSupervisors,
        elsewhere: PackageSource | None = None,
        allowance: Allowance | None = None,
    ) -> AsyncIterator[tuple[JailMount, ...]]:
        """Fetches and prepares what is missing, and keeps it from eviction. Raises a UserError for a package that no
        provider would take, and a WorldError if this one cannot get it."""
        if isinstance(lock, WheelLock):
            lock = EnvironmentLock(conda=(), wheels=lock.wheels)
        name = self.name_entry(lock)
        with contextlib.ExitStack() as held:
            with self.cache.typed_faults():
                if not self.cache.hold_unchecked(self.root.name, held):
                    fix = "quorate runtime add native"
                    raise UnsupportedMachine("the runtime native is not installed", field="runtime", fix=fix)
                if name != self.root.name and not await in_thread(lambda: self.cache.hold(name, held)):
                    # The finished environment has its own links to all files, so a job need not keep its parts open.
                    with contextlib.ExitStack() as parts:
                        link = await self._hold_parts(lock, parts, supervisors, elsewhere, allowance)
                        await self._make(name, held, link, allowance)
            yield mount_entry(name)

    async def _hold_parts(
        self,
        lock: EnvironmentLock,
        held: contextlib.ExitStack,
        supervisors: JailSupervisors,
        elsewhere: PackageSource | None,
        allowance: Allowance | None,
    ) -> Callable[[Path], Awaitable[CacheRecord]]:
        """Make an entry of each package. Return the function that links them into the draft of the environment."""
        if await self.is_damaged():  # a damaged root could refuse a good package
            raise deleted_meanwhile()
        if allowance:
            allowance.require()  # before anything is downloaded
        for wheel in lock.wheels:
            _require_platform(wheel, lock.python or PYTHON_VERSION)
        wheels_of_root = () if lock.python else lock.wheels
        await self._hold_wheels(wheels_of_root, held, supervisors, elsewhere, allowance)
        below_usr = (self.root.name, *(_entry_name("wheel", wheel) for wheel in wheels_of_root))
        if not lock.conda:
            return functools.partial(self._link, below_usr)
        local = LocalPackages(self.files, self.root, lock, supervisors, elsewhere, allowance)
        await local.hold_parts(held)
        return functools.partial(local.link, below_usr)

    async def _make(
        self,
        name: str,
        held: contextlib.ExitStack,
        fill: Callable[[Path], Awaitable[CacheRecord]],
        allowance: Allowance | None,
    ) -> None:
        """Only the job that does the work is charged, and none that waits for it."""

        async def fill_charged(draft: Path) -> CacheRecord:
            with charged(allowance):
                return await fill(draft)

        await self.cache.make(name, held, fill_charged)

    async def _hold_wheels(
        self,
        wheels: Sequence[Wheel],
        held: contextlib.ExitStack,
        supervisors: JailSupervisors,
        elsewhere: PackageSource | None,
        allowance: Allowance | None,
    ) -> None:
        async def hold(wheel: Wheel) -> None:
            with contextlib.ExitStack() as file_held:
                path = await self.files.hold(wheel, file_held, elsewhere)
                unpack = functools.partial(self._unpack, wheel, path, supervisors)
                await self._make(_entry_name("wheel", wheel), held, unpack, allowance)

        missing = [wheel for wheel in wheels if not self.cache.hold(_entry_name("wheel", wheel), held)]
        await for_each(sorted(missing, key=lambda wheel: -wheel.size_bytes), hold, AT_ONCE)

    async def _unpack(self, wheel: Wheel, path: Path, supervisors: JailSupervisors, draft: Path) -> CacheRecord:
        """Only the jail reads the wheel, so the first try guesses the room that it needs."""
        size_bytes = min(2 * MIB + 32 * wheel.size_bytes, 32 * MIB)
        room_bytes = 0
        while size_bytes > room_bytes:
            room_bytes = size_bytes
            await self.cache.reserve(draft, CacheRecord(room_bytes), wheel.file_name)
            try:
                size_bytes = await prepare(supervisors, self.root, draft / TREE, ("wheel", str(room_bytes)), path)
            except InvalidField as fault:
                fix = f"choose another version of {wheel.package}, or build it again"
                raise InvalidField(f"{wheel.file_name} is refused: {fault}", field="wheels", fix=fix) from None
        return CacheRecord(size_bytes)

    async def _link(self, names: tuple[str, ...], draft: Path) -> CacheRecord:
        trees = [self.folder / name / TREE for name in names]
        folders = await in_thread(lambda: sum(1 for tree in trees for _ in os.walk(tree)))
        record = CacheRecord(folders * BLOCK_BYTES, needs=names)
        await self.cache.reserve(draft, record, "the environment")
        await in_thread(lambda: link_trees(trees, draft / TREE))
        return record


def mount_entry(name: str) -> tuple[JailMount, ...]:
    return (JailMount(f"{name}/{TREE}", "/usr"),)


def _entry_name(kind: str, *wheels: Wheel) -> str:
    parts = (wheel.sha256 + wheel.size_bytes.to_bytes(8) for wheel in wheels)
    return f"{kind}-{hashlib.sha256(root_digest() + b''.join(parts)).hexdigest()}"


def _require_platform(wheel: Wheel, python: str) -> None:
    pythons, abis, platforms = (part.split(".") for part in wheel.file_name.removesuffix(".whl").split("-")[-3:])
    if not any(
        tag.interpreter in pythons and tag.abi in abis and tag.platform in platforms for tag in supported_tags(python)
    ):
        fix = f"lock the packages for Python {python} on x86_64-manylinux_2_34"
        raise InvalidField(
            f"the Python package {wheel.file_name} is for another platform or Python version than the job uses",
            field="wheels",
            fix=fix,
        )
