"""Fetches and prepares the packages of one lock that belong below /usr/local: its conda packages, and its wheels if it
brings its own Python. Each package is one entry of the store, so environments share it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hashlib
import os
import resource
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

from quorate.errors import InvalidField
from quorate.execute.allowance import Allowance, charged
from quorate.execute.determinism.pinning import pins_digest
from quorate.execute.native import bytecode, local_tools
from quorate.execute.native.conda_unpack import BLOCK_BYTES
from quorate.execute.native.environment_tree import EnvironmentTree
from quorate.execute.native.rootfs import root_digest
from quorate.execute.native.wheel_trees import TREE
from quorate.execute.packages.cache import CacheRecord, for_each, in_thread
from quorate.execute.packages.file_store import PackageFiles, PackageSource, PinnedPackage
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.codec import encode
from quorate.model.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.units import MIB

RECIPE = 1
"""Part of the names of cached trees. Released editions run in these trees, so another layout needs another number
beside this one. A test compares a tree with a fixed digest."""
DOWNLOADS_AT_ONCE = 8
OPEN_FILES = 16_384
JAILS_AT_ONCE = min(4, 1 + (os.cpu_count() or 1))


def name_environment(lock: EnvironmentLock) -> str:
    """Return the name of the store's entry for a lock with conda packages. Its bytecode depends on the shim."""
    return _name_entry("env", encode(lock), pins_digest(bytecode.SHIM_EDITION) if lock.python else b"")


class LocalPackages:
    """`hold_parts` makes the entries that `link` needs to fill the entry of the environment."""

    def __init__(
        self,
        files: PackageFiles,
        root: Path,
        lock: EnvironmentLock,
        supervisors: JailSupervisors,
        elsewhere: PackageSource | None,
        allowance: Allowance | None,
    ) -> None:
        self._files = files
        self._cache = files.cache
        self._root = root
        self._lock = lock
        self._supervisors = supervisors
        self._elsewhere = elsewhere
        self._allowance = allowance
        self._jails = asyncio.Semaphore(JAILS_AT_ONCE)
        self._packages: tuple[PinnedPackage, ...] = (*lock.wheels, *lock.conda) if lock.python else lock.conda
        self._bytecode: dict[PinnedPackage, str] = {}

    async def hold_parts(self, held: contextlib.ExitStack) -> None:
        """Fetch, unpack and compile what the store lacks, and keep it until `held` is closed."""
        _allow_open_files()
        missing = [one for one in self._packages if not self._cache.hold(self._name_tree(one), held)]
        missing.sort(key=lambda one: -one.size_bytes)
        if missing:
            tools = await local_tools.hold_tools(self._files, self._root, self._supervisors, held, self._elsewhere)
            await for_each(missing, functools.partial(self._hold_tree, tools, held), DOWNLOADS_AT_ONCE)
        if self._lock.python:
            largest_first = sorted(self._packages, key=lambda one: -one.size_bytes)
            await for_each(largest_first, functools.partial(self._hold_bytecode, held), JAILS_AT_ONCE)

    async def link(self, below_usr: tuple[str, ...], draft: Path) -> CacheRecord:
        """Fill the entry of the environment. `below_usr` names the root and the wheels for its Python."""
        tree = await in_thread(lambda: self._plan_tree(below_usr))
        needs = (*below_usr, *map(self._name_tree, self._packages), *sorted(self._bytecode.values()))
        record = CacheRecord(tree.folder_count * BLOCK_BYTES, needs=needs)
        await self._cache.reserve(draft, record, "the environment")
        await in_thread(lambda: tree.write(draft / TREE))
        return record

    def _plan_tree(self, below_usr: tuple[str, ...]) -> EnvironmentTree:
        tree = EnvironmentTree(self._lock.python)
        for package in self._packages:
            compiled = self._folder(self._bytecode[package]) if package in self._bytecode else None
            tree.add_package(package, self._folder(self._name_tree(package)), compiled)
        for name in below_usr:
            tree.add_root(self._folder(name))
        tree.link_programs()
        return tree

    def _folder(self, name: str) -> Path:
        return self._cache.folder / name / TREE

    def _name_tree(self, package: PinnedPackage) -> str:
        """The name of a conda package is part of the key, because the unpacker compares it with the content."""
        kind, detail = local_tools.describe(package, self._lock.python)
        return _name_entry(kind, package.sha256, package.size_bytes.to_bytes(8), detail.encode())

    async def _make(
        self, name: str, held: contextlib.ExitStack, fill: Callable[[Path], Awaitable[CacheRecord]]
    ) -> None:
        """Only the job that does the work is charged, and none that waits for it."""

        async def fill_charged(draft: Path) -> CacheRecord:
            async with self._jails:
                with charged(self._allowance):
                    return await fill(draft)

        await self._cache.make(name, held, fill_charged)

    async def _hold_tree(self, tools: Path, held: contextlib.ExitStack, package: PinnedPackage) -> None:
        with contextlib.ExitStack() as file_held:
            path = await self._files.hold(package, file_held, self._elsewhere)
            await self._make(self._name_tree(package), held, functools.partial(self._unpack, tools, package, path))

    async def _unpack(self, tools: Path, package: PinnedPackage, path: Path, draft: Path) -> CacheRecord:
        """Only the jail reads the package, so the first try guesses the room that it needs."""
        kind, detail = local_tools.describe(package, self._lock.python)
        size_bytes = min(32 * MIB + 12 * package.size_bytes, 2048 * MIB)
        room_bytes = 0
        while size_bytes > room_bytes:
            if room_bytes:
                await in_thread(lambda: shutil.rmtree(draft / TREE))
            room_bytes = size_bytes
            await self._cache.reserve(draft, CacheRecord(room_bytes), package.file_name)
            words = (kind, str(room_bytes), detail)
            try:
                size_bytes = await local_tools.unpack(self._supervisors, self._root, tools, path, draft / TREE, words)
            except InvalidField as fault:
                raise _refuse(package, str(fault)) from None
        return CacheRecord(size_bytes)

    async def _hold_bytecode(self, held: contextlib.ExitStack, package: PinnedPackage) -> None:
        """The key covers all that the compiling jail sees, so no other package of a lock can influence the entry."""
        interpreter = next(one for one in self._lock.conda if one.package == "python")
        interpreter_name, package_name = self._name_tree(interpreter), self._name_tree(package)
        shim = pins_digest(bytecode.SHIM_EDITION)
        name = _name_entry("bytecode", interpreter_name.encode(), package_name.encode(), shim)
        if not self._cache.hold(name, held):
            sources = await in_thread(lambda: bytecode.list_sources(self._folder(package_name), self._lock.python))
            if not sources:
                return
            compiler = bytecode.Compiler(
                self._supervisors, self._root, self._folder(interpreter_name), self._lock.python
            )

            async def fill(draft: Path) -> CacheRecord:
                await self._cache.reserve(draft, CacheRecord(bytecode.room_for(sources)), package.file_name)
                try:
                    return CacheRecord(await compiler.compile(self._folder(package_name), sources, draft / TREE))
                except InvalidField as fault:
                    raise _refuse(interpreter, f"{fault} while it compiled {package.package}") from None

            await self._make(name, held, fill)
        self._bytecode[package] = name


def _allow_open_files() -> None:
    """Each entry that is held takes a descriptor, and a large lock has more than the usual limit of 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))


def _name_entry(kind: str, *parts: bytes) -> str:
    digests = b"".join(hashlib.sha256(part).digest() for part in (b"local %d" % RECIPE, root_digest(), *parts))
    return f"{kind}-{hashlib.sha256(digests).hexdigest()}"


def _refuse(package: PinnedPackage, cause: str) -> InvalidField:
    field = "conda" if isinstance(package, CondaPackage) else "wheels"
    fix = f"choose another version of {package.package}"
    return InvalidField(f"{package.file_name} is refused: {cause}", field=field, fix=fix)
