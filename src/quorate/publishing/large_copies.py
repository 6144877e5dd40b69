"""Copies the large files of a run into the directory beside its bundle, and finds them there again.

They are copies, never links, because a later edit of the original must not change what was published.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from quorate.bundle.format import InputFile, OutputFile
from quorate.bundle.large_folder import StampedFile, locate_large_folder, name_large_file, stamp_file
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.receipts import is_content_of
from quorate.client.results.large_files import FileContent, FolderSource, LargeContent, ResultFiles
from quorate.errors import DISK_FULL_CODES, DiskFull, InvalidField, QuorateError, UnknownData, UnreadableFile
from quorate.files.file_formatting import file_size, printable, some
from quorate.files.free_space import measure_free_bytes
from quorate.files.job_paths import name_of
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.large_files import LargeFile, LocalFile

if TYPE_CHECKING:
    from quorate.client.transport.api_client import ApiClient


class LargeFolderDraft:
    """Collects large files in a temporary directory, so that a failure leaves an earlier bundle unchanged."""

    def __init__(self, bundle: Path) -> None:
        self.bundle = bundle
        self._target = locate_large_folder(bundle)
        self.folder = self._target.with_name(f"{self._target.name}.partial-{os.urandom(4).hex()}")

    def has(self, file: InputFile | OutputFile) -> bool:
        return (self.folder / name_large_file(file)).exists()

    def stamp(self, file: InputFile | OutputFile) -> StampedFile:
        """Return the copy with its current size and modification time, by which a later change is detected."""
        return stamp_file(self.folder / name_large_file(file))

    @contextlib.contextmanager
    def create(self) -> Iterator[tuple[BinaryIO, Path]]:
        """Yield a new open file and its temporary path; rename it with `name`. Raises DiskFull or InvalidField."""
        with _explain_write_errors(self._target):
            self.folder.mkdir(exist_ok=True)
            place = self.folder / os.urandom(8).hex()
            with place.open("xb") as target:
                yield target, place
                target.flush()
                os.fsync(target.fileno())

    def name(self, place: Path, file: InputFile | OutputFile) -> StampedFile:
        """Give the file at `place` its final name. Two paths with the same content and name share one copy."""
        if self.has(file):
            place.unlink()
        else:
            place.rename(self.folder / name_large_file(file))
        return self.stamp(file)

    def add(self, file: InputFile | OutputFile, source: StampedFile | LargeContent) -> StampedFile:
        """Copy a file into the temporary directory, unless it is already there."""
        if self.has(file):
            return self.stamp(file)
        with self.create() as (target, place):
            if isinstance(source, LargeContent):
                source.write_into(target)
            else:
                target.writelines(source.read_blocks())
        return self.name(place, file)

    @contextlib.contextmanager
    def commit(self) -> Iterator[None]:
        """Move the files into place before the `with` block writes the bundle.

        Afterwards, remove the files that only the replaced bundle listed. The user's other files there are kept.
        """
        names = set(os.listdir(self.folder)) if self.folder.exists() else set()
        obsolete = self._list_earlier_names() - names
        with _explain_write_errors(self._target):
            for name in names:
                self._target.mkdir(exist_ok=True)
                shutil.move(self.folder / name, self._target / name)
        yield
        with contextlib.suppress(OSError):
            for name in obsolete:
                (self._target / name).unlink(missing_ok=True)
            if obsolete:
                self._target.rmdir()

    def _list_earlier_names(self) -> set[str]:
        with contextlib.suppress(QuorateError):
            if self._target.is_dir():
                with open_bundle(self.bundle) as earlier:
                    return set(map(name_large_file, earlier.large_files.values()))
        return set()


@contextlib.contextmanager
def draft_large_folder(bundle: Path) -> Iterator[LargeFolderDraft]:
    draft = LargeFolderDraft(bundle)
    try:
        yield draft
    finally:
        shutil.rmtree(draft.folder, ignore_errors=True)


@contextlib.contextmanager
def _explain_write_errors(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in DISK_FULL_CODES:
            raise DiskFull(f"{folder}: {error.strerror}", field="bundle", fix="free some space") from None
        fix = "move it away, or give the bundle another name"
        raise InvalidField(f"{folder}: {error.strerror}", field="bundle", fix=fix) from None


def require_space_beside(bundle: Path, size_bytes: int) -> None:
    """Raise a UserError or DiskFull unless large files of this size can be stored beside the bundle."""
    if not size_bytes:
        return
    folder = locate_large_folder(bundle)
    if os.path.lexists(folder) and not folder.is_dir():
        message = f"the bundle's large files must be stored in {folder}, which is not a directory"
        raise InvalidField(message, field="bundle", fix="move it away, or give the bundle another name")
    if size_bytes > (free_bytes := measure_free_bytes(folder.parent)):
        message = f"the large files need {file_size(size_bytes)} in {folder}, and {file_size(free_bytes)} are free"
        raise DiskFull(message, field="bundle", fix="free some space, or write the bundle to another disk")


def stamp_local_files(files: Sequence[LocalFile]) -> dict[str, StampedFile]:
    """Return the large inputs of a job draft by path. Raises UnreadableFile, also if one has changed since then."""
    stamped = {file.path: stamp_file(Path(file.source)) for file in files}
    for file in files:
        stamped[file.path]._replace(size_bytes=file.size_bytes, modified_ns=file.modified_ns).require_unchanged()
    return stamped


def describe_large_inputs(files: Mapping[str, StampedFile]) -> list[InputFile]:
    return [InputFile(path, file.compute_sha256(), file.size_bytes, beside=True) for path, file in files.items()]


async def fetch_data_set(api: ApiClient, data: DataSet, draft: LargeFolderDraft, sent_from: Path) -> list[InputFile]:
    """Store the files of a job's data set in `draft`, and return their recipe entries.

    Try the user's node, then the directory `sent_from`, then the current one. Raises UnknownData if none has them.
    """
    try:
        return await _fetch_from_node(api, data, draft)
    except (DiskFull, InvalidField):
        raise
    except QuorateError as error:
        cause = error.message
    for folder in dict.fromkeys((sent_from, Path.cwd())):
        if originals := _find_originals(data, folder):
            files = describe_large_inputs(originals)
            for file in files:
                draft.add(file, originals[file.path])
            return files
    names = printable(some([name_of(file.path) for file in data.files]))
    message = f"no bundle was written, because your node cannot supply the large inputs ({cause})"
    fix = f"run this command in a directory that has {names} exactly as the job read them"
    raise UnknownData(message, field="data", fix=fix)


async def _fetch_from_node(api: ApiClient, data: DataSet, draft: LargeFolderDraft) -> list[InputFile]:
    from quorate.client.data.datasets import blocks_at_node

    read_block = blocks_at_node(api, (data,))
    block = b""
    number = 0
    files = []
    for file in data.files:
        digest = hashlib.sha256()
        with draft.create() as (target, place):
            while left := file.size_bytes - target.tell():
                if not block:
                    block = await read_block(0, number)
                    number += 1
                target.write(block[:left])
                digest.update(block[:left])
                block = block[left:]
        files.append(InputFile(file.path, digest.hexdigest(), file.size_bytes, beside=True))
        draft.name(place, files[-1])
    return files


def _find_originals(data: DataSet, folder: Path) -> dict[str, StampedFile]:
    """Return the data set's files in `folder` by path, or an empty dictionary if one is missing or differs."""
    with contextlib.suppress(UnreadableFile):
        found = {file.path: stamp_file(folder / name_of(file.path)) for file in data.files}
        blocks = (block for file in found.values() for block in file.read_blocks())
        if all(found[file.path].size_bytes == file.size_bytes for file in data.files) and is_content_of(data, blocks):
            return found
    return {}


class _PublishedResults(FolderSource):
    """The large results beside a bundle. Some of them may be absent."""

    def locate(self, file: LargeFile) -> Path:
        return self.folder / name_large_file(OutputFile(file.path, file.sha256.hex(), file.size_bytes))


def read_published_files(bundle: Bundle) -> ResultFiles:
    """Return the files of the bundle's outcome that are not withheld, without reading the large ones."""
    source = _PublishedResults(bundle.large_folder)
    contents: dict[str, FileContent] = dict(bundle.read_outputs())
    for file in bundle.outcome.files:
        if file.beside:
            contents[file.path] = LargeContent(
                LargeFile(file.path, file.size_bytes or 0, bytes.fromhex(file.sha256)), source
            )
    return ResultFiles(contents)
