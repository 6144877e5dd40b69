"""Makes a wheel of a package that has only a source archive and needs no compiler.

The metadata in most archives lists the files to install. For the other archives, and for those whose setup.py computes
its dependencies, setup.py runs in a jail.
"""

from __future__ import annotations

import ast
import io
import posixpath
import re
import tarfile
import tempfile
import warnings
import zipfile
import zlib
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import IO, NamedTuple

from packaging.requirements import InvalidRequirement, Requirement

from quorate.environments.downloads import hash_of
from quorate.environments.projects.known_packages import ONLY_FASTER
from quorate.environments.pure.sdists import UNPACKED_BYTES_MAX, installed_files
from quorate.environments.wheels.catalog import Catalog
from quorate.errors import MissingPackage
from quorate.execute.native import host_requirements
from quorate.files.replacement import open_replacement
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import ProgressNote
from quorate.model.runs.workspace import FILES_MAX, path_problem

SETUPTOOLS = "70.3.0"
"""This version builds wheels without other packages, and still has the commands that old setup scripts extend."""
_WHEEL = b"Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
ARCHIVE_ERRORS = (
    ValueError,
    KeyError,
    OSError,
    EOFError,
    RuntimeError,
    tarfile.TarError,
    zipfile.BadZipFile,
    zlib.error,
)
_UNCONFIRMED = "unconfirmed-needs"  # a marker file, for `has_unconfirmed_needs`
_FOR_BUILD = re.compile(r"setup\.(py|cfg)|pyproject\.toml|.*\.(c|cpp|pyx)")
_NEEDS_COMPILER = re.compile(rb"ext_modules|cffi_modules|cythonize|rust_extensions|use_2to3\W+True")

_NEEDS = ("install_requires", "extras_require")


class SourceBuild(NamedTuple):
    """A release to build from source, and the minor version of the job's Python.

    `is_fallback` means that the package has compiled parts, which its setup.py must skip when it finds no compiler.
    """

    name: str
    version: str
    python: str
    is_fallback: bool = False

    @property
    def stem(self) -> str:
        return f"{self.name.replace('-', '_')}-{self.version}"

    @property
    def info(self) -> str:
        return f"{self.stem}.dist-info"


def made_wheel_path(build: SourceBuild, sha256: str) -> Path:
    """Return the cache path of the wheel for the archive with this hash."""
    folder = f"source-{sha256}-{build.python}{'-fallback' if build.is_fallback else ''}"
    return cache_folder() / "locks" / folder / f"{build.stem}-py3-none-any.whl"


def has_unconfirmed_needs(wheel: Path) -> bool:
    """Return whether a wheel's dependencies were taken from archive metadata that a real build might contradict."""
    return wheel.with_name(_UNCONFIRMED).exists()


def make_wheel(archive: Path, build: SourceBuild, catalog: Catalog, note: Callable[[str], None]) -> Path | None:
    """Make a pure wheel from a source archive, and return its path in the cache.

    Returns None if the package needs a compiler, or cannot be built. Raises WorldError.
    """
    path = made_wheel_path(build, hash_of(archive))
    metadata = f"{build.info}/METADATA"
    try:
        members = read_members(archive)
        files, is_confirmed = _choose_files(members, build, partial(_built_files, members, build, catalog, note))
        if files is None or any(inner.endswith(".so") for inner in files):
            return None
        # A build that reads its version from git may get it wrong here, so overwrite it.
        version = f"Version: {build.version}".encode()
        files[metadata] = re.sub(rb"(?m)^Version: [^\r\n]*", version, files[metadata], count=1)
    except ARCHIVE_ERRORS:
        return None
    path.parent.mkdir(parents=True, exist_ok=True)
    if is_confirmed:
        path.with_name(_UNCONFIRMED).unlink(missing_ok=True)
    else:
        path.with_name(_UNCONFIRMED).touch()
    write_wheel(path, files, build.info)
    return path


def _choose_files(
    members: dict[str, bytes], build: SourceBuild, run_build: Callable[[], dict[str, bytes] | None]
) -> tuple[dict[str, bytes] | None, bool]:
    """Return the files to install, and whether their dependencies are known to be those that a build would give."""
    info = build.info
    is_reliable = has_reliable_needs(members)
    if listed := _listed_files(members, info):
        if is_reliable or not (built := run_build()):
            return listed, is_reliable
        return listed | {f"{info}/METADATA": built[f"{info}/METADATA"]}, True
    if build.name in ONLY_FASTER:
        if built := run_build():
            return built, True
        # The setup script of such a package only tries to compile, so take the Python files without it.
        plain = {inner: members[inner] for inner in members if not _FOR_BUILD.fullmatch(inner)}
        return _listed_files(plain, info), is_reliable
    if build.is_fallback:
        built = run_build() or {}
        return built if any(inner.endswith(".py") for inner in built) else None, True
    if _NEEDS_COMPILER.search(members.get("setup.py", b"")):
        return None, True
    built = run_build() or {}
    return built if b"-none-any" in built.get(f"{info}/WHEEL", b"") else None, True


def write_wheel(path: Path, files: Mapping[str, bytes], info: str) -> None:
    """Write a pure wheel whose bytes depend only on the files. `info` is the name of its metadata directory."""
    files = {**files, f"{info}/WHEEL": _WHEEL, f"{info}/RECORD": b""}
    files[f"{info}/RECORD"] = "".join(f'"{inner}",,\n' for inner in sorted(files)).encode()
    path.parent.mkdir(parents=True, exist_ok=True)
    with open_replacement(path, mode=0o600, sync=None) as file:
        file.write(_zip(files))


def needs_of(wheel: Path) -> tuple[str, ...]:
    """Return a wheel's requirements. Raises MissingPackage."""
    try:
        with zipfile.ZipFile(wheel) as archive:
            (name,) = (name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name))
            return list_needs(archive.open(name).read(2**20))
    except ARCHIVE_ERRORS as error:
        raise MissingPackage(
            f"the package file {wheel.name} is damaged: {error}", field="dependencies", fix=f"remove {wheel}"
        ) from None


def list_needs(metadata: bytes) -> tuple[str, ...]:
    """Return the requirements in a METADATA file. Old files have versions such as `2011k`, which are invalid today. The
    letters of such a version are removed, and a bound that is still invalid is dropped."""
    headers = metadata.decode(errors="replace").replace("\r", "").partition("\n\n")[0]
    return tuple(filter(None, map(_repair, re.findall(r"(?mi)^Requires-Dist: *(.+)", headers))))


def read_archive(source: Path | IO[bytes]) -> dict[str, bytes]:
    """Return the regular files of a zip or tar archive. Raises `ARCHIVE_ERRORS` if it is too large or damaged."""
    files: dict[str, bytes] = {}
    room_bytes = UNPACKED_BYTES_MAX
    for count, (name, size_bytes, read) in enumerate(_members_of(source)):
        room_bytes -= size_bytes
        if room_bytes < 0 or count >= FILES_MAX:
            raise ValueError("it is too large")
        if read and not path_problem(name := name.removeprefix("./")):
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


def read_members(archive: Path) -> dict[str, bytes]:
    """Return the files of a source archive without their top directory. Raises the errors of `read_archive`."""
    return {path.partition("/")[2]: content for path, content in read_archive(archive).items() if "/" in path}


def _listed_files(members: dict[str, bytes], info: str) -> dict[str, bytes] | None:
    """Return the files to install according to the archive's metadata, or None if the archive needs a build.

    An archive with scripts or data files needs one, because the metadata does not state where they belong.
    """
    if re.search(rb"data_files|\bscripts\s*=", members.get("setup.py", b"") + members.get("setup.cfg", b"")):
        return None
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-") as scratch:
            return installed_files(members, info, Path(scratch))
    except (ValueError, KeyError):
        return None


def _built_files(
    members: dict[str, bytes], build: SourceBuild, catalog: Catalog, note: Callable[[str], None]
) -> dict[str, bytes] | None:
    if host_requirements.lack(is_own=True) or not members.keys() & {"setup.py", "setup.cfg", "pyproject.toml"}:
        return None
    tools = [file for release in catalog.releases("setuptools", f"=={SETUPTOOLS}") for file in release.files]
    tool = next((file for file in tools if file.name.endswith(".whl")), None)
    if tool is None:
        return None
    from quorate.environments.wheels.jailed_build import build_in_jail  # it needs Linux

    note(ProgressNote(f"building {build.name} {build.version} in a jail"))
    setuptools = catalog.downloads().fetch_file(tool.address, tool.name, tool.sha256).read_bytes()
    wheel = build_in_jail({"source.zip": _zip(members), "setuptools.whl": setuptools}, build.python, lambda line: None)
    if wheel is None:
        return None
    files = read_archive(io.BytesIO(wheel))
    return {re.sub(r"^[^/]+(?=\.(dist-info|data)/)", build.stem, path): content for path, content in files.items()}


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
    requirement, mark, marker = line.partition(";")
    without_letters = re.sub(r"([<>=~]=?\s*\d[\d.]*?)\.?[a-z*][\w.-]*", r"\1", requirement)
    bare = re.match(r"[\w.-]*(\s*\[[^\]]*\])?", requirement.strip())
    for form in (requirement, without_letters, bare[0] if bare else ""):
        try:
            return str(Requirement(form + mark + marker))
        except InvalidRequirement:
            continue
    return ""


def has_reliable_needs(members: Mapping[str, bytes]) -> bool:
    """Return whether every build would give the dependencies that the archive's metadata states, without running it.

    `members` are the archive's files, without its top directory. The metadata records the result of setup.py on its
    author's machine. A script that computes its dependencies, for example from the version of Python or from what is
    installed, may give another result in an empty environment.
    """
    headers = members.get("PKG-INFO", b"").replace(b"\r", b"").partition(b"\n\n")[0]
    version = re.search(rb"(?mi)^Metadata-Version: *(\d{1,3})\.(\d{1,3})", headers)
    # Since version 2.2, a field that a build may change must be marked (PEP 643).
    is_marking = version is not None and (int(version[1]), int(version[2])) >= (2, 2)
    if is_marking and not re.search(rb"(?mi)^Dynamic: *requires-dist", headers):
        return True
    try:
        with warnings.catch_warnings(action="ignore"):  # old scripts have invalid escapes
            script = ast.parse(members.get("setup.py", b""))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return False
    return _states_constant_needs(script)


def _states_constant_needs(script: ast.Module) -> bool:
    nodes = list(ast.walk(script))
    calls = [node for node in nodes if isinstance(node, ast.Call) and _name_of(node.func) == "setup"]
    if not calls:  # an imported module may make the call
        return not any(isinstance(node, ast.Import | ast.ImportFrom) for node in nodes)
    if len(calls) > 1 or any(keyword.arg is None for keyword in calls[0].keywords):
        return False
    return all(_is_constant(keyword.value, script) for keyword in calls[0].keywords if keyword.arg in _NEEDS)


def _is_constant(value: ast.expr, script: ast.Module) -> bool:
    """Return whether the expression is a literal.

    A variable counts as one if its only other use is an assignment of a literal at the top level.
    """
    if isinstance(value, ast.Name):
        name = value.id
        assignments = [node for node in script.body if isinstance(node, ast.Assign) and len(node.targets) == 1]
        values = [node.value for node in assignments if _name_of(node.targets[0]) == name]
        if not values or sum(_name_of(node) == name for node in ast.walk(script)) != 2:
            return False
        value = values[0]
    return all(isinstance(node, ast.Constant | ast.List | ast.Tuple | ast.Dict | ast.Load) for node in ast.walk(value))


def _name_of(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
