"""Separates large files and `--data PATH` files from a job's input. They stay on disk, as `Draft.local_files`."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from quorate.client.data.source_changes import find_current_set
from quorate.client.keys.keyring import keyring_of
from quorate.errors import ContradictoryOptions, InvalidField, TooLarge, UnreadableFile
from quorate.files.file_formatting import file_size, some
from quorate.files.job_paths import name_of
from quorate.home.config import home_folder
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LocalFile, select_large_paths
from quorate.model.runs.workspace import PACKAGES, RunFile, require_paths
from quorate.model.units import MIB
from quorate.scripts import job_files
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.named_files import is_code


class GivenData(NamedTuple):
    """A job's read-only files: those in data `sets`, and `local_files` on this machine. `folders` are the
    directories of both that may be empty."""

    sets: tuple[DataSet, ...]
    local_files: tuple[LocalFile, ...]
    folders: tuple[str, ...] = ()

    @property
    def paths(self) -> list[str]:
        return [*(file.path for each in self.sets for file in each.files), *(file.path for file in self.local_files)]

    def with_files(self, more: Sequence[LocalFile]) -> GivenData:
        return self._replace(local_files=tuple(sorted((*self.local_files, *more))))


def find_data(request: RunRequest) -> GivenData:
    """Resolve `request.data`. An item is a path only if no data set has that name. Raises a UserError."""
    if not request.data:
        return GivenData((), ())
    keyring = keyring_of(home_folder())
    names = keyring.data_names()
    sets: list[DataSet] = []
    paths: list[str] = []
    empty: list[str] = []
    for one in request.data:
        if not isinstance(one, str):
            sets.append(one)
        elif one not in names and not request.is_uploaded and os.path.exists(job_files.placed(one)[1]):
            paths.append(one)
        else:
            sets.append(find_current_set(keyring, one, request.allow))
            empty += keyring.data(one).empty_folders
    folders = [one for one in paths if job_files.placed(one)[1].is_dir()]
    found = job_files.listed([one for one in paths if one not in folders], folders, sieve := Sieve())
    sieve.tell(request.note)
    if paths and not any(file.size_bytes for file in found):
        raise InvalidField(f"{some(paths)} is empty", field="data", fix="pass a file or a directory that is not empty")
    return GivenData(tuple(dict.fromkeys(sets)), tuple(map(_describe, found)), (*empty, *sieve.folders))


def split_large(
    request: RunRequest, found: Sequence[job_files.FoundFile], own: Sequence[RunFile]
) -> tuple[list[job_files.FoundFile], list[LocalFile]]:
    """Split the user's files into those for the job's input and the large ones. The program's `own` files also use room
    in the input. Code always stays in the input, because drafting and the readers of a bundle must see it."""
    own_paths = {file.path for file in own}
    sizes = {file.path: file.size_bytes for file in found if file.path not in own_paths}
    room_bytes = INLINE_TOTAL_BYTES_MAX - sum(len(file.content) for file in own) - sum(map(len, request.inputs))
    if not select_large_paths(sizes, room_bytes):
        return list(found), []
    candidates = {file.path: file.size_bytes for file in found if sizes.get(file.path) and not _is_code(file)}
    large = set(select_large_paths(candidates, room_bytes=0))
    return [file for file in found if file.path not in large], [_describe(file) for file in found if file.path in large]


def require_native(request: RunRequest, large: Sequence[LocalFile], *, has_runtime_choice: bool) -> None:
    """Raise TooLarge if a script has large files but must run in WebAssembly."""
    if large and not has_runtime_choice:
        largest = max(large, key=lambda file: file.size_bytes)
        message = f"{largest.path} has {file_size(largest.size_bytes)}, which is too large for a job in WebAssembly"
        way = "omit --runtime" if request.runtime else "use the runtime native"
        limit = f"{INLINE_TOTAL_BYTES_MAX // MIB} MiB for all files"
        raise TooLarge(message, field="file", limit=limit, fix=f"{way}, or pass large files with --data PATH")


def require_usable(request: RunRequest, data: GivenData, inline_paths: Sequence[str]) -> None:
    """Raise a UserError if the local files conflict with `--public` or with the paths of other files."""
    if not data.local_files:
        return
    if request.public and request.readers:
        message = f"{some([file.path for file in data.local_files])} must be sent as a data set, which is always sealed"
        raise ContradictoryOptions(message, field="public", fix="omit --public")
    if twice := sorted({file.path for file in data.local_files}.intersection(inline_paths)):
        raise InvalidField(
            f"{twice[0]!r} is passed both as a file and in a data set",
            field="data",
            fix="omit the file or the data set",
        )
    require_paths(sorted([*data.paths, *inline_paths]), "data")


def read_pickle_heads(local_files: Sequence[LocalFile]) -> Iterator[RunFile]:
    """Yield the first MiB of each file that may be a pickle, to find the libraries that loading it would import."""
    for file in local_files:
        with suppress(OSError), open(file.source, "rb") as stream:
            if stream.peek(1)[:1] == b"\x80":
                yield RunFile(file.path, stream.read(MIB))


def _is_code(file: job_files.FoundFile) -> bool:
    return file.path.startswith(PACKAGES) or is_code(file.source) or is_code(Path(name_of(file.path)))


def _describe(file: job_files.FoundFile) -> LocalFile:
    try:
        with file.source.open("rb") as stream:  # an unreadable file is reported now, and not by the script
            facts = os.fstat(stream.fileno())
    except OSError as error:
        fix = "pass a file that you can read"
        raise UnreadableFile(f"{file.source}: {error.strerror}", field=file.option, fix=fix) from None
    return LocalFile(file.path, os.path.realpath(file.source), facts.st_size, facts.st_mtime_ns)
