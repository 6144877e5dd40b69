"""Finds and reads the files that are sent with a job.

A file below the current directory keeps its relative path, so a script opens it by the same name locally and in the
job. Any other file or directory is sent under its base name. The form `NAME=PATH` sets the name explicitly.
"""

from __future__ import annotations

import os
import shlex
import stat
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple, TypeAlias

from quorate.errors import InvalidField, TooLarge, UnreadableFile, quote_word
from quorate.files.operating_system import is_link, with_slashes
from quorate.files.tilde import expanded
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import FILES_MAX, RunFile, path_problem
from quorate.scripts.excluded_files import Sieve

Named: TypeAlias = str | os.PathLike[str]
"""A path, or a string of the form NAME=PATH."""
AS_ARCHIVE = "pack them into one archive, send that once with `quorate data add PATH`, then use --data NAME"


class FoundFile(NamedTuple):
    """A file to send: its path in the job, its local path, its size, and the option that named it."""

    path: str
    source: Path
    size_bytes: int
    option: str


def gather_files(
    files: Iterable[Named], folders: Iterable[Named] = (), sieve: Sieve | None = None
) -> tuple[RunFile, ...]:
    """Read the named files and directories, sorted by path. Raises a UserError that names the offending file."""
    return read_files(listed(files, folders, sieve))


def read_files(found: Sequence[FoundFile]) -> tuple[RunFile, ...]:
    """Read the input files of a job. Raises UnreadableFile, or TooLarge before any file is read."""
    size = sum(file.size_bytes for file in found)
    if size > INPUT_BYTES_MAX:
        largest = max(found, key=lambda file: file.size_bytes)
        raise TooLarge(
            f"the job's files have {size:,} bytes, which is too large; {largest.source} alone has "
            f"{largest.size_bytes:,}",
            field=largest.option,
            limit=f"{INPUT_BYTES_MAX:,} bytes",
            fix="send large files once with `quorate data add PATH`, then use --data NAME",
        )
    return tuple(RunFile(file.path, _read_file(file)) for file in found)


def listed(files: Iterable[Named], folders: Iterable[Named] = (), sieve: Sieve | None = None) -> list[FoundFile]:
    """List the named files and the files in the named directories, sorted by path and without duplicates."""
    by_name: dict[str, FoundFile] = {}
    for file in _find_files(files, folders, sieve or Sieve()):
        first = by_name.setdefault(unicodedata.normalize("NFC", file.path).casefold(), file)
        if first.path != file.path:
            what = f"{first.path} and {file.path} differ only by case or by the form of an accent"
            fix = "rename one: many systems treat them as the same file"
            if first.source.samefile(file.source):
                fix = "spell its name in one way, in the script and in the command, because a job tells them apart"
            raise InvalidField(what, field=file.option, fix=fix)
        if first is not file and not first.source.samefile(file.source):
            what = f"{first.source} and {file.source} would both be {file.path} in the job"
            raise InvalidField(what, field=file.option, fix=f"give one another name: --{file.option} NAME=PATH")
        if len(by_name) > FILES_MAX:
            what = f"the job has more than {FILES_MAX:,} files, the last in {file.source.parent}"
            raise TooLarge(what, field=file.option, limit=f"{FILES_MAX:,} files", fix=AS_ARCHIVE)
    return sorted(by_name.values())


def placed(named: Named) -> tuple[str, Path]:
    """Return the path in the job, which is empty for the current directory, and the local path."""
    text = expanded(named)
    if "=" in text and not os.path.lexists(text):
        name, _, source = text.partition("=")
        return name, Path(expanded(source))
    whole = os.path.abspath(text)
    here = os.getcwd()
    if is_below(whole, here):
        return with_slashes(whole[len(here) :].lstrip(os.sep)), Path(text)
    return os.path.basename(whole), Path(text)


def is_below(path: str, folder: str) -> bool:
    """Return whether a normalized absolute path equals `folder` or is inside it. Always false if `folder` is "/"."""
    path, folder = (with_slashes(os.path.normcase(one)) for one in (path, folder))
    return folder != "/" and f"{path}/".startswith(f"{folder.removesuffix('/')}/")


def _find_files(files: Iterable[Named], folders: Iterable[Named], sieve: Sieve) -> Iterator[FoundFile]:
    single = [placed(named) for named in files]
    whole = [placed(named) for named in folders]
    for path, source in single:
        if is_link(source):  # it becomes a copy unless its target is sent too
            sieve.links[path] = with_slashes(os.readlink(source))
        yield _stat_file(path, source, "file")
    named = {path for path, _ in (*single, *whole)}
    for path, source in whole:
        yield from _Walk(source, named, sieve).below("" if path == "." else path, source, ())


class _Walk(NamedTuple):
    """A recursive walk of the directory `top`. `named` holds the job paths that the user has named explicitly."""

    top: Path
    named: set[str]
    sieve: Sieve

    def below(self, path: str, folder: Path, above: tuple[Path, ...]) -> Iterator[FoundFile]:
        """Yield the files below `folder`, whose job path is `path`. `above` holds its ancestors' real paths from
        `top`."""
        try:
            names = sorted(os.listdir(folder))
        except OSError as error:
            fix = "pass a directory that you can read"
            raise UnreadableFile(f"{folder}: {error.strerror}", field="dir", fix=fix) from None
        above = (*above, Path(os.path.realpath(folder)))
        self.sieve.folders.append(path)
        for name in names:
            inner = f"{path}/{name}" if path else name
            source = folder / name
            is_folder = os.path.isdir(source)
            is_linked = is_link(source)
            if inner in self.named and (is_linked or not Sieve().passes(source, self.top, is_folder=is_folder)):
                continue
            if not self.sieve.passes(source, self.top, is_folder=is_folder):
                continue
            if is_linked:
                _require_inside(inner, source, above)
                self.sieve.links[inner] = with_slashes(os.readlink(source))
            if is_folder:
                _require_name(inner, "dir")
                yield from self.below(inner, source, above)
            else:
                yield _stat_file(inner, source, "dir")


def _require_inside(path: str, link: Path, above: tuple[Path, ...]) -> None:
    real = Path(os.path.realpath(link))
    if real in above:
        raise InvalidField(f"the symbolic link {link} forms a loop", field="dir", fix="remove the link")
    if not real.is_relative_to(above[0]):
        option = f"--{'dir' if real.is_dir() else 'file'} {shlex.quote(named_as(path, link))}"
        fix = (
            f"add {option} to send its target"
            if real.exists()
            else "remove the link, because its target does not exist"
        )
        raise InvalidField(f"the symbolic link {link} points outside the directory", field="dir", fix=fix)


def named_as(path: str, source: Path) -> str:
    """Return the shortest option value that `placed` parses into `path` and `source`."""
    text = f"./{source.as_posix()}" if str(source).startswith("-") else source.as_posix()
    return text if placed(text)[0] == path else f"{path or '.'}={source.as_posix()}"


def _stat_file(path: str, source: Path, option: str) -> FoundFile:
    try:
        status = source.stat()
    except OSError as error:
        raise _unreadable(source, option, error) from None
    if stat.S_ISDIR(status.st_mode):
        raise InvalidField(f"{source} is a directory", field=option, fix=f"use --dir {quote_word(source)}")
    if not stat.S_ISREG(status.st_mode):
        raise InvalidField(f"{source} is a pipe, a socket or a device", field=option, fix="send a regular file")
    _require_name(path, option)
    return FoundFile(path, source, status.st_size, option)


def _require_name(path: str, option: str) -> None:
    if error := path_problem(path):
        raise InvalidField(
            f"the name {path[:80]!r} {error}", field=option, fix=f"rename the file, or use --{option} NAME=PATH"
        )


def _read_file(file: FoundFile) -> bytes:
    try:
        with file.source.open("rb") as stream:
            written_ns = os.fstat(stream.fileno()).st_mtime_ns
            content = stream.read(file.size_bytes + 1)
            changed = os.fstat(stream.fileno()).st_mtime_ns != written_ns
    except OSError as error:
        raise _unreadable(file.source, file.option, error) from None
    if changed or len(content) != file.size_bytes:
        fix = "wait until nothing writes to it, or send a copy"
        raise UnreadableFile(f"{file.source} changed while it was read", field=file.option, fix=fix)
    return content


def _unreadable(source: Path, option: str, error: OSError) -> UnreadableFile:
    return UnreadableFile(f"{source}: {error.strerror}", field=option, fix="pass a file that you can read")
