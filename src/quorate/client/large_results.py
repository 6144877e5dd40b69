"""The large files of a result, as the client sees them.

A result names them by digest in one reserved file (`quorate.model.large_files`). Their content comes from a
`LargeSource`: the folder of a run on this machine, or the user's node. `ResultFiles` presents both kinds of files as
one mapping, so that no reader can overlook the large ones.
"""

from __future__ import annotations

import errno
import hashlib
import io
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import BinaryIO, NamedTuple, Protocol, TypeAlias

from quorate.errors import BadCommitment, InvalidField, MalformedBytes, ResultGone
from quorate.model.codec import decode
from quorate.model.dataset import CHUNK_BYTES
from quorate.model.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.units import MIB
from quorate.model.workspace import RunFile, require_paths

COPY_BYTES = MIB


class LargeSource(Protocol):
    """Has the content of the large files of one result."""

    def write_into(self, file: LargeFile, target: BinaryIO) -> None:
        """Write the content of `file` into `target`. Raises a QuorateError if it differs from its size or digest;
        the caller must then discard what was written."""


class LargeContent(NamedTuple):
    """The content of a large file, which stays at its source until it is needed."""

    file: LargeFile
    source: LargeSource

    def write_into(self, target: BinaryIO) -> None:
        self.source.write_into(self.file, target)

    def read_bytes(self) -> bytes:
        buffer = io.BytesIO()
        self.write_into(buffer)
        return buffer.getvalue()


FileContent: TypeAlias = bytes | LargeContent


class FolderSource:
    """Large files that are stored in a local folder under their paths. `owner` is kept alive as long as this source,
    for a folder that is removed with it."""

    def __init__(self, folder: Path, owner: object = None) -> None:
        self.folder = folder
        self._owner = owner
        self._moved: dict[str, Path] = {}

    def locate(self, file: LargeFile) -> Path:
        """Return the path at which the file is stored now."""
        return self._moved.get(file.path, self.folder / file.path)

    def write_into(self, file: LargeFile, target: BinaryIO) -> None:
        try:
            opened = self.locate(file).open("rb", buffering=0)
        except FileNotFoundError:
            said = f"{self.locate(file)} was moved or removed"
            raise ResultGone(said, field="result", fix="run the job again") from None
        with opened:
            write_checked(file, iter(partial(opened.read, COPY_BYTES), b""), target)


class RunFolderSource(FolderSource):
    """The folder of a run on this machine. Its files were hashed there and belong to nobody else, so each can be
    moved to its destination once, instead of being copied."""

    def can_move(self, file: LargeFile, device: int) -> bool:
        """Whether `move` needs no space on the file system `device`."""
        return file.path not in self._moved and self.folder.exists() and self.folder.stat().st_dev == device

    def move(self, file: LargeFile, place: Path) -> bool:
        """Rename the file to `place`. Return False if it must be copied instead."""
        if file.path in self._moved:
            return False
        try:
            os.replace(self.locate(file), place)
        except OSError as fault:
            if fault.errno == errno.EXDEV:
                return False
            raise
        self._moved[file.path] = place.absolute()
        return True

    def note_renamed(self, file: LargeFile, place: Path) -> None:
        """Record that the file is now stored at `place`, where later readers find it."""
        self._moved[file.path] = place.absolute()


class NodeSource:
    """Large files at the user's node. They form one data set, in the order of their list. `read_chunk` returns the
    opened bytes of a chunk by its number, and blocks until they are there."""

    def __init__(self, files: Sequence[LargeFile], read_chunk: Callable[[int], bytes]) -> None:
        starts = accumulate((file.size_bytes for file in files), initial=0)
        self._starts = {file.path: start for file, start in zip(files, starts, strict=False)}
        self._read_chunk = read_chunk
        self._last_chunk = (-1, b"")

    def write_into(self, file: LargeFile, target: BinaryIO) -> None:
        write_checked(file, self._read_parts(file), target)

    def _read_parts(self, file: LargeFile) -> Iterator[memoryview]:
        start = self._starts[file.path]
        end = start + file.size_bytes
        for number in range(start // CHUNK_BYTES, -(-end // CHUNK_BYTES)):
            # Neighbouring files share a chunk, which would otherwise be fetched for each of them.
            if self._last_chunk[0] != number:
                self._last_chunk = (number, self._read_chunk(number))
            offset = number * CHUNK_BYTES
            yield memoryview(self._last_chunk[1])[max(0, start - offset) : end - offset]


class _NoSource:
    """Stands in where a result was opened without access to its large files."""

    def write_into(self, file: LargeFile, target: BinaryIO) -> None:
        said = f"{file.path} is a large file ({file.size_bytes:,} bytes), which cannot be read in this way"
        raise InvalidField(said, field="result", fix="save it with: quorate result JOB --out FOLDER")


NO_SOURCE: LargeSource = _NoSource()


class ResultFiles(Mapping[str, bytes]):
    """The files of a result that has large ones. A large file is read into memory only when it is looked up, and
    `quorate.client.result_files.save_files` writes it without that."""

    def __init__(self, contents: Mapping[str, FileContent]) -> None:
        self.contents = dict(contents)

    def __getitem__(self, path: str) -> bytes:
        content = self.contents[path]
        return content.read_bytes() if isinstance(content, LargeContent) else content

    def __contains__(self, path: object) -> bool:
        return path in self.contents

    def __iter__(self) -> Iterator[str]:
        return iter(self.contents)

    def __len__(self) -> int:
        return len(self.contents)

    def __repr__(self) -> str:
        sizes = (f"{path!r}: <{measure_content(content):,} bytes>" for path, content in self.contents.items())
        return "{" + ", ".join(sizes) + "}"


def list_large_files(files: Sequence[RunFile]) -> tuple[LargeFile, ...]:
    """Return the large files that the ordinary files of a result name. Raises MalformedBytes."""
    listing = next((file.content for file in files if file.path == LARGE_RESULTS_FILE), None)
    if listing is None:
        return ()
    try:
        large = decode(listing, LargeFiles).files
        require_paths(sorted([*(file.path for file in files), *(file.path for file in large)]))
    except InvalidField as fault:
        raise MalformedBytes(fault.message, field="result") from None
    return large


def list_contents(files: Mapping[str, FileContent]) -> dict[str, FileContent]:
    """Return the content of each file, without reading the large ones."""
    return dict(files.contents if isinstance(files, ResultFiles) else files)


def measure_content(content: FileContent) -> int:
    return content.file.size_bytes if isinstance(content, LargeContent) else len(content)


def hash_content(content: FileContent) -> bytes:
    """Return the SHA-256 of a file of either kind."""
    return content.file.sha256 if isinstance(content, LargeContent) else hashlib.sha256(content).digest()


def write_checked(file: LargeFile, parts: Iterable[bytes | memoryview], target: BinaryIO) -> None:
    """Write `parts` into `target`. Raises BadCommitment unless they are the content of `file`."""
    hashed, size_bytes = hashlib.sha256(), 0
    for part in parts:
        size_bytes += len(part)
        if size_bytes > file.size_bytes:
            break
        hashed.update(part)
        target.write(part)
    if size_bytes != file.size_bytes or hashed.digest() != file.sha256:
        raise BadCommitment(f"{file.path} differs from the digest that the result names", field="result")
