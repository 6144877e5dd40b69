"""Compares a virtual environment with its release's file digests, without running it (docs/adr/dependencies.md)."""

from __future__ import annotations

import hashlib
import marshal
import os
import re
import stat
import warnings
from collections.abc import Iterator, Mapping
from importlib.util import MAGIC_NUMBER
from pathlib import Path, PurePosixPath
from types import CodeType
from typing import Literal, NamedTuple

from quorate.errors import InvalidField

_INSTALLER_FILES = ("RECORD", "INSTALLER", "REQUESTED", "direct_url.json", "uv_cache.json")
"""Files that installers add to a .dist-info directory. Python runs none of them."""
_CACHED = re.compile(r"(?P<folder>(?:.*/)?)__pycache__/(?P<module>[^/]+?)\.[^./]+(?:\.opt-(?P<level>[12]))?\.pyc")
_LOADABLE_SUFFIXES = (".py", ".pyc", ".so", "._pth", ".cfg")
"""Suffixes of files that Python may load from a command's directory, in preference to the environment's own."""
_FIRST_LINES = re.compile(
    rb"""#!/\S*/python[\d.]*\n|#!/bin/sh\n'''exec' (["']?)/[\w ./+@-]*/python[\d.]*\1 "\$0" "\$@"\n' '''\n"""
)
_COMMAND_LINES = frozenset(
    {
        b"",
        b"# -*- coding: utf-8 -*-",
        b"import re",
        b"import sys",
        b"from quorate.cli.start import start",
        b"if __name__ == '__main__':",
        rb"sys.argv[0] = re.sub(r'(-script\.pyw|\.exe)?$', '', sys.argv[0])",
        b"sys.argv[0] = sys.argv[0].removesuffix('.exe')",
        b"if sys.argv[0].endswith('-script.pyw'):",
        b"sys.argv[0] = sys.argv[0][:-11]",
        b"if sys.argv[0].endswith('.exe'):",
        b"elif sys.argv[0].endswith('.exe'):",
        b"sys.argv[0] = sys.argv[0][:-4]",
        b"sys.exit(start())",
    }
)
"""The lines allowed in `bin/quorate`. It has no fixed digest, because each installer generates it differently."""
_SMALL_BYTES_MAX = 8192
_SOURCE_BYTES_MAX = 64 << 20

_HEAD_BYTES = 16  # the size of a .pyc file's header
_WITHOUT_REFERENCES = 2
"""The marshal version. Later versions depend on reference counts, so equal code could give different bytes."""


class FileDifference(NamedTuple):
    """A file that differs from the release. `path` is relative to the environment's directory."""

    kind: Literal["changed", "missing", "added", "unreadable"]
    path: str
    why: str = ""


def differences(environment: Path, listed: Mapping[str, str]) -> list[FileDifference]:
    """Return all differences from the `listed` digests. Raises InvalidField if this is not a virtual environment."""
    site = _find_site(environment)
    inside = site.relative_to(environment)
    found = [one._replace(path=f"{inside}/{one.path}") for one in _compare_site(site, listed)]
    return sorted([*found, *_check_startup_files(environment)])


def _find_site(environment: Path) -> Path:
    """Return the only site-packages directory; a second would go unchecked. `lib64` may be a link to `lib`."""
    sites = sorted(environment.glob("lib*/python3*/site-packages"))
    if len({site.resolve() for site in sites}) != 1 or not (environment / "pyvenv.cfg").is_file():
        message, fix = (
            f"{environment} is not a virtual environment with one site-packages directory",
            "pass the environment's top directory with --of",
        )
        raise InvalidField(message, field="of", fix=fix)
    return sites[0]


def _compare_site(site: Path, listed: Mapping[str, str]) -> Iterator[FileDifference]:
    errors: list[OSError] = []
    present = set(_paths_under(site, errors))
    yield from (FileDifference("unreadable", os.path.relpath(error.filename, site)) for error in errors)
    yield from (FileDifference("missing", path) for path in listed.keys() - present)
    for path in present:
        try:
            if difference := _compare_file(site, path, listed):
                yield difference
        except OSError:
            yield FileDifference("unreadable", path)


def _paths_under(site: Path, errors: list[OSError]) -> Iterator[str]:
    """Yield the relative paths of all files. A link to a directory counts as a file, and is not followed."""
    for folder, folders, files in os.walk(site, onerror=errors.append):
        links = [name for name in folders if Path(folder, name).is_symlink()]
        yield from (Path(folder, name).relative_to(site).as_posix() for name in (*files, *links))


def _compare_file(site: Path, path: str, listed: Mapping[str, str]) -> FileDifference | None:
    file = site / path
    if not _is_regular(file):
        return FileDifference("changed" if path in listed else "added", path, "it is not a regular file")
    if path in listed:
        with file.open("rb") as opened:
            is_same = hashlib.file_digest(opened, "sha256").hexdigest() == listed[path]
        return None if is_same else FileDifference("changed", path)
    if (cached := _CACHED.fullmatch(path)) and (source := f"{cached['folder']}{cached['module']}.py") in listed:
        if not _is_regular(site / source):
            return None  # the source is already reported, and Python ignores a cache without a source
        text, code = _read_prefix(site / source, _SOURCE_BYTES_MAX), _read_prefix(file, _SOURCE_BYTES_MAX)
        if is_compiled_from(code, text, int(cached["level"] or 0)):
            return None
        return FileDifference("changed", path, "this Python compiles its source to other code")
    place = PurePosixPath(path)
    if place.name in _INSTALLER_FILES and place.parent.suffix == ".dist-info" and f"{place.parent}/METADATA" in listed:
        return None
    return FileDifference("added", path, "Python reads it at every start" if place.suffix == ".pth" else "")


def _check_startup_files(environment: Path) -> Iterator[FileDifference]:
    """Yield the differences in `pyvenv.cfg` and `bin/`, which also affect the code that `quorate` runs."""
    try:
        settings = _read_prefix(environment / "pyvenv.cfg", _SMALL_BYTES_MAX + 1)
        if not _excludes_system_packages(settings):
            yield FileDifference("changed", "pyvenv.cfg", "it enables the system's site packages")
        for file in (environment / "bin").iterdir():
            if file.is_dir() or file.name.endswith(_LOADABLE_SUFFIXES):
                yield FileDifference("added", f"bin/{file.name}", "Python may read it before any package")
        if not os.path.lexists(command := environment / "bin" / "quorate"):
            yield FileDifference("missing", "bin/quorate")
        elif not _is_regular(command) or not _only_starts_quorate(_read_prefix(command, _SMALL_BYTES_MAX + 1)):
            yield FileDifference("changed", "bin/quorate", "it has lines that no known installer writes")
    except OSError as error:
        yield FileDifference("unreadable", os.path.relpath(error.filename or environment, environment))


def _excludes_system_packages(settings: bytes) -> bool:
    """Return whether `pyvenv.cfg` disables system packages. They are on by default, and the last setting wins."""
    lines = (line.lower().partition("=") for line in re.split("[\r\n]", settings.decode(errors="replace")))
    values = {value.strip() for key, _, value in lines if key.strip() == "include-system-site-packages"}
    return values == {"false"} and len(settings) <= _SMALL_BYTES_MAX


def _only_starts_quorate(script: bytes) -> bool:
    first = _FIRST_LINES.match(script)
    if first is None or len(script) > _SMALL_BYTES_MAX:
        return False
    return {line.strip().replace(b'"', b"'") for line in script[first.end() :].split(b"\n")} <= _COMMAND_LINES


def _is_regular(file: Path) -> bool:
    return os.path.lexists(file) and stat.S_ISREG(file.lstat().st_mode)


def _read_prefix(file: Path, bytes_max: int) -> bytes:
    with file.open("rb") as opened:
        return opened.read(min(bytes_max, file.stat().st_size))


def is_compiled_from(cached: bytes, source: bytes, optimize: int) -> bool:
    """Return whether a .pyc file holds what its source compiles to, without running it. Python itself only checks the
    date or digest in the header. A cache of another Python version gives False."""
    if not cached.startswith(MAGIC_NUMBER):
        return False
    try:
        found = marshal.loads(cached[_HEAD_BYTES:])
        if not isinstance(found, CodeType):
            return False
        with warnings.catch_warnings(action="ignore"):
            expected = compile(source, found.co_filename, "exec", dont_inherit=True, optimize=optimize)
        return _serialize_code(found) == _serialize_code(expected)
    except (EOFError, ValueError, TypeError, SyntaxError, MemoryError, RecursionError, SystemError):
        return False


def _serialize_code(code: CodeType) -> tuple[bytes, list[bytes]]:
    return marshal.dumps(code, _WITHOUT_REFERENCES), _instructions(code)


def _instructions(code: CodeType) -> list[bytes]:
    """Return the bytecode as it runs. `co_code` and marshal hide specialised instructions and inline caches, which a
    tampered file could contain."""
    inner = (each for constant in code.co_consts if isinstance(constant, CodeType) for each in _instructions(constant))
    return [code._co_code_adaptive, *inner]  # type: ignore[attr-defined]
