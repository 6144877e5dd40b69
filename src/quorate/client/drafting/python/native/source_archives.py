"""Makes a wheel of a package that has only a source archive and needs no compiler.

The metadata in most archives tells which files to install. For the others, setup.py runs in a jail."""

from __future__ import annotations

import io
import os
import posixpath
import re
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import IO

from packaging.requirements import InvalidRequirement, Requirement

from quorate.client.drafting.python.native.catalog import Catalog
from quorate.client.drafting.python.native.downloads import hash_of
from quorate.client.drafting.python.packages.known import ONLY_FASTER
from quorate.client.drafting.python.packages.sdists import UNPACKED_BYTES_MAX, installed_files
from quorate.client.notes import ProgressNote
from quorate.errors import MissingPackage
from quorate.execute.native import host_requirements
from quorate.execute.wasm.code_cache import cache_folder
from quorate.model.workspace import FILES_MAX, path_fault

SETUPTOOLS = "70.3.0"
"""It builds wheels without further packages, and still has the commands that old scripts extend."""
_WHEEL = b"Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
_FAULTS = (ValueError, KeyError, OSError, EOFError, RuntimeError, tarfile.TarError, zipfile.BadZipFile, zlib.error)
_FOR_BUILD = re.compile(r"setup\.(py|cfg)|pyproject\.toml|.*\.(c|cpp|pyx)")
_NEEDS_COMPILER = re.compile(rb"ext_modules|cffi_modules|cythonize|rust_extensions|use_2to3\W+True")


def made_wheel_path(name: str, version: str, sha256: str) -> Path:
    """Return where the wheel for the archive with this hash is kept."""
    return cache_folder() / "locks" / f"source-{sha256}" / f"{name.replace('-', '_')}-{version}-py3-none-any.whl"


def make_wheel(archive: Path, name: str, version: str, catalog: Catalog, note: Callable[[str], None]) -> Path | None:
    """Return None if the package needs a compiler, or cannot be built. Raises WorldError."""
    path = made_wheel_path(name, version, hash_of(archive))
    info = f"{path.name.removesuffix('-py3-none-any.whl')}.dist-info"
    try:
        members = _without_top_folder(read_archive(archive))
        files = _listed_files(members, info)
        if files is None and (name in ONLY_FASTER or not _NEEDS_COMPILER.search(members.get("setup.py", b""))):
            files = _built_files(
                members, info, catalog, lambda: note(ProgressNote(f"building {name} {version} in a jail"))
            )
            is_pure = files is not None and b"-none-any" in files.get(f"{info}/WHEEL", b"")
            files = files if is_pure or name in ONLY_FASTER else None
        if files is None and name in ONLY_FASTER:  # its build does nothing but try to compile
            plain = {inner: members[inner] for inner in members if not _FOR_BUILD.fullmatch(inner)}
            files = _listed_files(plain, info)
        if files is None or any(inner.endswith(".so") for inner in files):
            return None
        # Without the tool that reads it from git, a build may not know its version.
        about = files[f"{info}/METADATA"]
        files[f"{info}/METADATA"] = re.sub(rb"(?m)^Version: [^\r\n]*", f"Version: {version}".encode(), about, count=1)
    except _FAULTS:
        return None
    write_wheel(path, files, info)
    return path


def write_wheel(path: Path, files: Mapping[str, bytes], info: str) -> None:
    """Write a pure wheel whose bytes depend only on the files. `info` is the name of its folder of metadata."""
    files = {**files, f"{info}/WHEEL": _WHEEL, f"{info}/RECORD": b""}
    files[f"{info}/RECORD"] = "".join(f'"{inner}",,\n' for inner in sorted(files)).encode()
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
        file.write(_zip(files))
    os.replace(file.name, path)


def needs_of(wheel: Path) -> tuple[str, ...]:
    """Return what a wheel requires. Old ones have versions such as `2011k`, which no tool reads today. Such a version
    loses its letters, and a bound that still cannot be read is dropped. Raises MissingPackage."""
    try:
        with zipfile.ZipFile(wheel) as archive:
            (name,) = (name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name))
            headers = archive.open(name).read(2**20).decode(errors="replace").replace("\r", "").partition("\n\n")[0]
    except _FAULTS as fault:
        raise MissingPackage(f"{wheel.name} is damaged: {fault}", field="dependencies", fix=f"remove {wheel}") from None
    return tuple(filter(None, map(_repair, re.findall(r"(?mi)^Requires-Dist: *(.+)", headers))))


def read_archive(source: Path | IO[bytes]) -> dict[str, bytes]:
    """Return the regular files of a zip or tar archive. Raises ValueError if it is too large, and the errors of both
    formats."""
    files: dict[str, bytes] = {}
    room_bytes = UNPACKED_BYTES_MAX
    for count, (name, size_bytes, read) in enumerate(_members_of(source)):
        room_bytes -= size_bytes
        if room_bytes < 0 or count >= FILES_MAX:
            raise ValueError("it is too large")
        if read and not path_fault(name := name.removeprefix("./")):
            files[name] = read()
    return files


def _members_of(source: Path | IO[bytes]) -> Iterator[tuple[str, int, Callable[[], bytes] | None]]:
    if not isinstance(source, Path) or source.suffix == ".zip":
        with zipfile.ZipFile(source) as archive:
            for entry in archive.infolist():
                yield (
                    entry.filename,
                    entry.file_size,
                    None if entry.is_dir() else partial(archive.open(entry).read, entry.file_size),
                )
        return
    with tarfile.open(source) as tar:
        for member in tar:
            file = tar.extractfile(member) if member.isfile() else None
            yield member.name, member.size, file.read if file else None
        # A link counts as a copy of the file in the archive that it points to.
        files = {member.name: member for member in tar.getmembers() if member.isfile()}
        for link in (member for member in tar.getmembers() if member.linkname):
            target = posixpath.join(posixpath.dirname(link.name) if link.issym() else "", link.linkname)
            if (original := files.get(posixpath.normpath(target))) and (file := tar.extractfile(original)):
                yield link.name, original.size, file.read


def _without_top_folder(members: dict[str, bytes]) -> dict[str, bytes]:
    return {path.partition("/")[2]: content for path, content in members.items() if "/" in path}


def _listed_files(members: dict[str, bytes], info: str) -> dict[str, bytes] | None:
    """The metadata does not tell where scripts and data files belong."""
    if re.search(rb"data_files|\bscripts\s*=", members.get("setup.py", b"") + members.get("setup.cfg", b"")):
        return None
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-") as scratch:
            return installed_files(members, info, Path(scratch))
    except (ValueError, KeyError):
        return None


def _built_files(
    members: dict[str, bytes], info: str, catalog: Catalog, announce: Callable[[], None]
) -> dict[str, bytes] | None:
    if host_requirements.lack() or not members.keys() & {"setup.py", "setup.cfg", "pyproject.toml"}:
        return None
    tools = [file for release in catalog.releases("setuptools", f"=={SETUPTOOLS}") for file in release.files]
    tool = next((file for file in tools if file.name.endswith(".whl")), None)
    if tool is None:
        return None
    from quorate.client.drafting.python.native.jailed_build import build_in_jail  # it needs Linux

    announce()
    setuptools = catalog.downloads().fetch_file(tool.address, tool.name, tool.sha256).read_bytes()
    wheel = build_in_jail({"source.zip": _zip(members), "setuptools.whl": setuptools}, lambda line: None)
    if wheel is None:
        return None
    stem = info.removesuffix(".dist-info")
    files = read_archive(io.BytesIO(wheel))
    return {re.sub(r"^[^/]+(?=\.(dist-info|data)/)", stem, path): content for path, content in files.items()}


def _zip(files: Mapping[str, bytes]) -> bytes:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for path in sorted(files):
            entry = zipfile.ZipInfo(path)
            entry.create_system = 3  # zipfile would record the system on which it runs
            entry.external_attr = (0o100755 if ".data/scripts/" in path else 0o100644) << 16
            archive.writestr(entry, files[path])
    return content.getvalue()


def _repair(line: str) -> str:
    wish, mark, marker = line.partition(";")
    without_letters = re.sub(r"([<>=~]=?\s*\d[\d.]*?)\.?[a-z*][\w.-]*", r"\1", wish)
    bare = re.match(r"[\w.-]*(\s*\[[^\]]*\])?", wish.strip())
    for form in (wish, without_letters, bare[0] if bare else ""):
        try:
            return str(Requirement(form + mark + marker))
        except InvalidRequirement:
            continue
    return ""
