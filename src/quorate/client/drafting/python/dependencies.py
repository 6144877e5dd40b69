"""The packages that a script names in its `# /// script` block (PEP 723), as files that travel with it.

pip fetches wheels only, so no code of a package runs on this machine. It fetches one at a time, because it would
resolve for this machine: it knows neither the platform of the runtime nor the packages that are in it.
"""

from __future__ import annotations

import re
import subprocess
import tempfile
import zipfile
import zlib
from email.parser import BytesHeaderParser
from pathlib import Path

import msgspec
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name, parse_wheel_filename

from quorate.crypto.digests import blob_digest
from quorate.errors import BadScript, MissingPackage, TooLarge, WorldError
from quorate.execute.runtimes.published import PublishedRuntime
from quorate.execute.runtimes.wheels import run_pip
from quorate.execute.wasm.artefacts import cache_folder
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.workspace import path_fault

PIP_S = 300
_BLOCK = re.compile(r"(?m)^# /// script\n((?:#(?: .*)?\n)*?)# ///$")
_COMPILED = frozenset(
    (
        "contourpy",
        "lxml",
        "markupsafe",
        "matplotlib",
        "numpy",
        "pandas",
        "pillow",
        "pyyaml",
        "regex",
        "scikit-learn",
        "scipy",
        "statsmodels",
    )
)
"""The larger runtime has these. Asking pip in vain for the smaller one would cost each run seconds."""
_COMPILED_FIX = "use a pure Python package or one that the runtime has, or --container"


class _Block(msgspec.Struct, rename="kebab"):
    dependencies: list[str] = []
    requires_python: str = ""


def declared(path: str, source: bytes) -> tuple[list[Requirement], SpecifierSet]:
    """The packages and the versions of Python that the block of a script asks for."""
    blocks = _BLOCK.findall(source.decode("utf-8-sig", "replace").replace("\r\n", "\n"))
    fix = 'write the lines `# /// script`, `# dependencies = ["NAME"]` and `# ///`, once'
    if len(blocks) != 1:
        raise BadScript(f"{len(blocks)} complete `# /// script` blocks", field=path, limit="1", fix=fix)
    try:
        block = msgspec.toml.decode(re.sub(r"(?m)^# ?", "", blocks[0]), type=_Block)
        return list(map(Requirement, block.dependencies)), SpecifierSet(block.requires_python)
    except (msgspec.MsgspecError, ValueError) as fault:
        reason = str(fault).partition("\n")[0]
        raise BadScript(f"its `# /// script` block is wrong: {reason}", field=path, fix=fix) from None


def resolved(
    wanted: list[Requirement], pythons: SpecifierSet, runtimes: list[PublishedRuntime]
) -> tuple[dict[str, bytes], list[PublishedRuntime]]:
    """The files that the smallest possible runtime needs, and all runtimes that are right with them."""
    versions = ", ".join(each.title for each in runtimes)
    refusal = MissingPackage(str(pythons), field="requires-python", limit=versions, fix="allow one of these versions")
    runtimes = [each for each in runtimes if pythons.contains(each.runtime.version)]
    for place, runtime in enumerate(runtimes):
        try:
            files, needed = _package_files(wanted, runtime)
        except MissingPackage as fault:
            refusal = fault
        else:
            return files, [each for each in runtimes[place:] if all(_allows(need, each) for need in needed)]
    raise refusal


def _allows(requirement: Requirement, runtime: PublishedRuntime) -> bool:
    """A package of the runtime hides one of the same name that travels along."""
    version = runtime.packages.get(canonicalize_name(requirement.name))
    return version is None or requirement.specifier.contains(version)


def _package_files(wanted: list[Requirement], runtime: PublishedRuntime) -> tuple[dict[str, bytes], list[Requirement]]:
    """The files of the packages that the runtime lacks, and all requirements, direct or not."""
    versions, files = dict(runtime.packages), dict[str, bytes]()
    needs: dict[str, list[Requirement]] = {}
    due = [each for each in wanted if applies(each, runtime, set())]
    for each in due:
        name = canonicalize_name(each.name)
        if each.url:
            fix = "give its name alone; PIP_FIND_LINKS can name a folder of wheels"
            raise MissingPackage(f"{name} is given by an address", field="dependencies", fix=fix)
        if name not in versions:
            bounds = {str(bound) for other in due if canonicalize_name(other.name) == name for bound in other.specifier}
            wheel = _wheel(name, ",".join(sorted(bounds)), runtime)
            versions[name] = str(parse_wheel_filename(wheel.name)[1])
            unpacked, needs[name] = _unpacked(wheel, INPUT_BYTES_MAX - sum(map(len, files.values())))
            files |= unpacked
        if not each.specifier.contains(versions[name], prereleases=True):
            holder = "another line has chosen" if name in needs else f"the runtime {runtime.name} has"
            fix = f"add {name}{each.specifier} to the dependencies" if name in needs else "allow that version"
            reason = f"{name}{each.specifier} is needed, but {holder} {versions[name]}"
            raise MissingPackage(reason, field="dependencies", fix=fix)
        due += [need for need in needs.get(name, ()) if need not in due and applies(need, runtime, each.extras)]
    return files, due


def applies(requirement: Requirement, runtime: PublishedRuntime, extras: set[str]) -> bool:
    guest = {
        "python_version": runtime.runtime.version,
        "python_full_version": f"{runtime.runtime.version}.0",
        "sys_platform": "wasi",
        "platform_system": "wasi",
        "platform_machine": "wasm32",
    }
    marker = requirement.marker
    return marker is None or any(marker.evaluate({**guest, "extra": extra}) for extra in ("", *extras))


def _wheel(name: str, bounds: str, runtime: PublishedRuntime) -> Path:
    """The pure wheel for a requirement. Once it is fetched, the same requirement always gets the same one."""
    reason = f"{name} is compiled or has no pure wheel, and the runtime {runtime.name} lacks it"
    if name in _COMPILED:
        raise MissingPackage(reason, field="dependencies", fix="use the runtime python")
    cache = cache_folder() / "wheels"
    folder = cache / blob_digest(f"{name}{bounds} {runtime.runtime.version}".encode()).hex()[:32]
    for kept in sorted(folder.glob("*.whl")):
        return kept
    pure = ["--only-binary=:all:", "--platform=any", "--abi=none", f"--python-version={runtime.runtime.version}"]
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as partial:
            done = run_pip("download", "--no-deps", *pure, "--dest", partial, name + bounds, timeout_s=PIP_S)
            for fetched in () if done.returncode else Path(partial).glob("*.whl"):
                return fetched.replace(folder / fetched.name)
        listed = re.search(r"Available versions: (.*)", run_pip("index", "versions", name, timeout_s=PIP_S).stdout)
    except (OSError, subprocess.TimeoutExpired) as fault:
        raise WorldError(f"{name} could not be fetched: {fault}", field="dependencies", fix="try again") from None
    if listed and any(SpecifierSet(bounds).filter(listed[1].split(", "))):
        raise MissingPackage(reason, field="dependencies", fix=_COMPILED_FIX)
    said = done.stderr.strip().rpartition("\n")[2].removeprefix("ERROR: ")[:160]
    fix = "check its name and version, and that pip reaches its index"
    raise MissingPackage(f"pip did not find {name}{bounds}: {said}", field="dependencies", fix=fix)


def _unpacked(wheel: Path, room_bytes: int) -> tuple[dict[str, bytes], list[Requirement]]:
    """The files of a wheel, and the packages that it needs."""
    try:
        with zipfile.ZipFile(wheel) as archive:
            entries = [entry for entry in archive.infolist() if not entry.is_dir()]
            _require_pure(wheel.name, entries, room_bytes)
            files = {entry.filename: archive.open(entry).read(entry.file_size) for entry in entries}
        (about,) = (content for path, content in files.items() if re.fullmatch(r"[^/]+\.dist-info/METADATA", path))
        needs = list(map(Requirement, BytesHeaderParser().parsebytes(about).get_all("Requires-Dist", [])))
    except (OSError, ValueError, EOFError, RuntimeError, zipfile.BadZipFile, zlib.error) as fault:
        raise MissingPackage(f"{wheel.name} is damaged: {fault}", field="dependencies", fix=f"remove {wheel}") from None
    return {re.sub(r"^[^/]+\.data/purelib/", "", path): content for path, content in files.items()}, needs


def _require_pure(name: str, entries: list[zipfile.ZipInfo], room_bytes: int) -> None:
    size = sum(entry.file_size for entry in entries)
    if size > room_bytes:
        limit = f"{INPUT_BYTES_MAX} bytes for all files"
        raise TooLarge(f"{name} unpacks to {size} bytes", field="dependencies", limit=limit, fix="use a smaller one")
    for entry in entries:
        fault = "is compiled" if entry.filename.endswith(".so") else path_fault(f"packages/{entry.filename}")
        if fault:
            raise MissingPackage(f"{entry.filename[:80]!r} in {name} {fault}", field="dependencies", fix=_COMPILED_FIX)
