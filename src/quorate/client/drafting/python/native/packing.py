"""Packs a script for the runtime native: checks it, locks its wheels, and makes the program."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from quorate.client.drafting.excluded_files import some
from quorate.client.drafting.input_sources import content_of
from quorate.client.drafting.python.import_paths import advice_on_own
from quorate.client.drafting.python.native.declared_packages import DeclaredPackages
from quorate.client.drafting.python.native.imported_packages import CARRIED_BYTES_MAX, WantedPackages
from quorate.client.drafting.python.native.job_packages import JobNeeds, LockedPackages
from quorate.client.drafting.python.native.locking import Locking
from quorate.client.drafting.python.native.uv import FoundWheel, Uv
from quorate.client.drafting.python.packages.choice import own_metadata
from quorate.client.drafting.python.packages.collector import require_room, taken_line
from quorate.client.drafting.python.packages.known import WELL_KNOWN, WITH_PANDAS, imported_on_demand
from quorate.client.drafting.python.packages.package import Package
from quorate.client.drafting.python.packages.project import normalised
from quorate.client.drafting.python.packages.wheels import package_in
from quorate.client.drafting.python.preflight_checks import ImportedModule, ScriptFault
from quorate.client.drafting.python.script import ReadScript
from quorate.client.drafting.python.source_analysis import Reach
from quorate.crypto.digests import blob_digest
from quorate.errors import BadScript, MissingPackage, UserError
from quorate.execute.native.rootfs import PYTHON_VERSION
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD
from quorate.model.environment_lock import EnvironmentLock
from quorate.model.program import DEPENDENCIES_MAX
from quorate.model.workspace import PACKAGES, RunFile

_OF_OTHER_VERSIONS = """
    aifc asynchat asyncore audioop cgi cgitb chunk crypt distutils imghdr imp lib2to3 mailcap msilib nis nntplib
    ossaudiodev pipes smtpd sndhdr spwd sunau telnetlib uu xdrlib annotationlib compression profiling
"""
_OF_OTHER_MACHINES = "idlelib msvcrt nt tkinter turtle turtledemo winreg winsound"
_LACKING = frozenset(f"{_OF_OTHER_VERSIONS} {_OF_OTHER_MACHINES}".split())
_PROVIDED = sys.stdlib_module_names - _LACKING | {"quorate", "__main__"}


def lock_packages(needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
    """Choose the interpreters and lock the packages of a job. Raises a UserError, or a WorldError if an index fails."""
    read, modules = needs.steps[0], needs.modules
    if (syntax := read.sources.own.needs) > tuple(map(int, PYTHON_VERSION.split("."))):
        what = "it has the syntax of Python {}.{}, which the runtime native lacks".format(*syntax)
        raise BadScript(what, field=read.script.path, fix=f"write it for Python {PYTHON_VERSION}")
    read.report(read.sources.problems_of(is_native=True), note)
    wanted, wheels = _locked(read, modules, note)
    files = _carried_files(wanted, wheels, note) | read.guest_files()
    if any(one.name == "importlib" for one in read.foreign):
        files |= own_metadata(read.importer, wanted.declared.project)
    lock = EnvironmentLock(conda=(), wheels=tuple(found.wheel for found in wheels.values()))
    sent = sorted(_sent_wheels([found for found in wheels.values() if found.path], note), key=blob_digest)
    versions = {name: package.version for name, package in wanted.carried.items()}
    versions |= {name: found.wheel.version for name, found in wheels.items()}
    return LockedPackages(
        lock=lock,
        files=tuple(RunFile(PACKAGES + path, content) for path, content in files.items()),
        dependencies=tuple(sent),
        versions=versions,
        named=tuple(name for name in dict.fromkeys(wanted.named or wanted.extras) if name in versions),
    )


def _locked(
    read: ReadScript, modules: Sequence[str], note: Callable[[str], None], *, remembers: bool = True
) -> tuple[WantedPackages, dict[str, FoundWheel]]:
    declared = DeclaredPackages(read.importer, is_notebook=bool(read.script.notebook))
    wanted = WantedPackages(declared, read.importer.environments())
    for name in declared.block:
        wanted.add(name)
    faults = dict(_add_imports(wanted, read, modules))
    wanted.add_mentioned(read.code)
    if wanted.extras.keys() & WITH_PANDAS.split():
        wanted.add_if_used_here(
            "pyarrow"
        )  # pandas then keeps its strings in it, with other rules for case and patterns
    uv = Uv(declared.folder, remembers=remembers)
    locking = Locking(wanted, uv)
    try:
        wheels = locking.wheels()
    except UserError:
        if not uv.has_remembered:
            raise
        return _locked(read, modules, note, remembers=False)  # the index may have changed
    read.report([fault for module, fault in faults.items() if normalised(module) not in wheels], note)
    for line in (*locking.notes, *declared.notes):
        note(line)
    return wanted, wheels


def _add_imports(wanted: WantedPackages, read: ReadScript, modules: Sequence[str]) -> Iterator[tuple[str, ScriptFault]]:
    """Yields each module for which there is no package."""
    imports: dict[str, ImportedModule] = {}
    for one in sorted(read.foreign, key=lambda one: -one.reach):
        imports.setdefault(one.name, one)
    for name in (*modules, *imported_on_demand({*imports, *modules}, read.code)):
        if name not in read.importer.own:
            imports.setdefault(name, ImportedModule(name, read.script.path, Reach.PERHAPS))
    for name, place, reach in imports.values():
        try:
            if name in _PROVIDED or wanted.add_import(name, reach) or not reach or name.startswith("_"):
                continue
            if name in _LACKING or not wanted.guess(name):
                yield name, ScriptFault(reach, _missing(name, place, read))
        except MissingPackage as fault:
            yield name, ScriptFault(reach, MissingPackage(fault.message, field=place, fix=fault.fix))


def _missing(module: str, place: str, read: ReadScript) -> MissingPackage:
    if module in _LACKING:
        what = f"the runtime native (Python {PYTHON_VERSION}) has no module {module}"
        return MissingPackage(what, field=place, fix="do without it, or use --container")
    fix = advice_on_own(module, read.script.layout.within)
    fix = fix or "install its package here, or name it in a `# /// script` block"
    return MissingPackage(f"no package is known for the module {module}", field=place, fix=fix)


def _carried_files(
    wanted: WantedPackages, wheels: dict[str, FoundWheel], note: Callable[[str], None]
) -> dict[str, bytes]:
    """Takes the user's own pure wheels out of `wheels`: as files they are sealed."""
    for name, found in list(wheels.items()):
        wanted.carried.pop(name, None)
        if found.path.endswith("-none-any.whl") and name not in WELL_KNOWN:
            with suppress(MissingPackage):  # whoever unpacks it says what is wrong
                wanted.carried |= _if_small(package_in(Path(found.path)))
        if name in wanted.carried:
            del wheels[name]
    require_room(wanted.carried)
    if line := taken_line(wanted.carried.values()):
        note(line)
    return {path: content for package in wanted.carried.values() for path, content in package.read().items()}


def _if_small(package: Package) -> dict[str, Package]:
    return {package.name: package} if sum(package.sizes.values()) <= CARRIED_BYTES_MAX else {}


def _sent_wheels(local: list[FoundWheel], note: Callable[[str], None]) -> list[bytes]:
    """Each goes into the user's store, for a run here and for a node on this machine to lend. Those that fit travel."""
    if not local:
        return []
    from quorate.execute.native.store import NativeStore  # it needs file locks, which not every client has

    files = NativeStore().files
    sent: list[bytes] = []
    for found in sorted(local, key=lambda found: (found.wheel.package in WELL_KNOWN, found.wheel.size_bytes)):
        if not files.path(found.wheel.sha256).exists():
            with ThreadPoolExecutor(1) as thread:  # this one may run a loop already
                thread.submit(asyncio.run, files.add(found.wheel, Path(found.path))).result()
        if len(sent) < DEPENDENCIES_MAX and sum(map(len, sent)) + found.wheel.size_bytes <= GUARD.module_bytes:
            sent.append(content_of(Path(found.path), "dependencies", GUARD.module_bytes))
    names = some([found.wheel.package for found in local])
    note(f"taking the wheels of {names} from this machine; wheels are not sealed")
    return sent
