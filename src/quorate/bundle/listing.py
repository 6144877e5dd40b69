"""Lists the files of a bundle in a zip or a directory, and reverts the changes that repacking makes to their names."""

from __future__ import annotations

import contextlib
import os
import re
import stat
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import OUTCOME, RECIPE, REQUEST_MARKS, SIGNATURES, STDOUT
from quorate.errors import BadBundle, UnreadableFile
from quorate.files.file_formatting import printable
from quorate.files.operating_system import is_link
from quorate.files.zip_archives import BLOCK_BYTES, ZIP_MAGIC, DamagedEntry, ZipReader
from quorate.model.units import MIB

ENTRIES_MAX = 50_000
UNPACKED_BYTES_FREE = 256 * MIB
UNPACKED_RATIO_MAX = 200
"""A zip may unpack to `UNPACKED_BYTES_FREE` plus this multiple of its size. Deflate reaches about 1,000."""
NEW_COPY = "get a new copy of the bundle"
_ADDED_BY_TOOLS = re.compile(r"__MACOSX/.*|\.git(/.*)?|(.*/)?(\.DS_Store|Thumbs\.db|desktop\.ini|\._[^/]*)", re.DOTALL)


class StoredFile(NamedTuple):
    """A file in a zip or a directory. `blocks` yields its content, and raises BadBundle or UnreadableFile."""

    size_bytes: int
    blocks: Callable[[], Iterator[bytes]]
    is_link: bool = False


def is_added_by_tool(name: str) -> bool:
    """Return whether Finder, Explorer or git may have added a file of this name."""
    return bool(_ADDED_BY_TOOLS.fullmatch(name))


def is_bundle(path: Path) -> bool:
    """Return whether the path is meant as a bundle, even a damaged one. A pipe is never read."""
    if path.is_dir():
        # One of these names is not enough, because a directory of receipts may contain a file of that name too.
        return sum(os.path.lexists(path / name) for name in (RECIPE, OUTCOME, STDOUT)) > 1
    if not path.is_file():
        return False
    try:
        with path.open("rb") as file:
            head = file.read(MIB)
            if not head.startswith(ZIP_MAGIC):
                return False
            with contextlib.suppress(BadBundle):
                names = ZipReader(file, ENTRIES_MAX, 2**64, _build_entry_error).sizes
                return any(re.split(r"[/\\]", name)[-1] in (RECIPE, OUTCOME) for name in names)
            file.seek(max(0, file.seek(0, os.SEEK_END) - MIB))
            ends = head + file.read()
    except OSError:
        return False
    return any(name.encode() in ends for name in (RECIPE, OUTCOME, SIGNATURES))


def is_request_file(path: Path) -> bool:
    """Return whether the path has `REQUEST_MARKS`, as a request to run code on private data, its response and its
    record do."""
    if path.is_dir():
        return not os.path.lexists(path / RECIPE) and any(os.path.lexists(path / name) for name in REQUEST_MARKS)
    with contextlib.suppress(BadBundle, UnreadableFile), list_files(path) as stored:
        return RECIPE not in stored and any(name in stored for name in REQUEST_MARKS)
    return False


@contextlib.contextmanager
def list_files(path: Path, *, allows_links: bool = False) -> Iterator[dict[str, StoredFile]]:
    """Open the bundle at `path`, a zip or a directory, and yield its files by name, readable within the `with` block.

    `allows_links` accepts symbolic links in a zip that only wraps a bundle. Raises BadBundle or UnreadableFile.
    """
    with contextlib.ExitStack() as stack:
        try:
            if path.is_dir():
                files = dict(_walk_folder(path))
            elif path.exists() and not path.is_file():
                raise UnreadableFile(f"{path} is not a plain file", field="bundle", fix="save the bundle as a file")
            else:
                file = stack.enter_context(path.open("rb"))
                unpacked_bytes_max = UNPACKED_BYTES_FREE + UNPACKED_RATIO_MAX * os.fstat(file.fileno()).st_size
                archive = ZipReader(
                    file, ENTRIES_MAX, unpacked_bytes_max, _build_entry_error, allows_links=allows_links
                )
                files = _list_zip(archive)
        except OSError as error:
            raise _build_read_error(error, path) from None
        yield files


def _build_entry_error(problem: str, name: str, limit: str) -> BadBundle:
    """Return the error for the file `name` in a bundle, or for the whole zip if `name` is empty.

    `problem` ends the message, as in "is damaged". `limit` describes the limit that was exceeded, or is empty.
    """
    fix = f"{NEW_COPY}, or unpack it and pass the directory if you trust its source" if limit else NEW_COPY
    subject = "the file" if name else "the zip"
    return BadBundle(f"{subject} {problem}", field=printable(name[-200:]) or "the zip", limit=limit, fix=fix)


def _build_read_error(error: OSError, path: Path) -> UnreadableFile:
    """Return the error that tells the user why the bundle at `path`, or a file in it, cannot be read."""
    message = printable(f"cannot read {error.filename or path}: {error.strerror}")
    return UnreadableFile(message, field="bundle", fix="pass the zip or the directory of a bundle that you can read")


def _list_zip(archive: ZipReader) -> dict[str, StoredFile]:
    """Return the files of a zip by their names in the bundle. Raises BadBundle for an unsafe or repeated name."""
    names: dict[str, str] = {}
    for stored in archive.sizes:
        name = stored.replace("\\", "/")  # as PowerShell's Compress-Archive writes them
        if any(part in ("", ".", "..") for part in name.split("/")) or re.match(r"[A-Za-z]:", name):
            raise _build_entry_error("has a path that may lead out of its directory", name, limit="")
        if names.setdefault(name, stored) != stored:
            raise _build_entry_error("is in the zip twice", name, limit="")
    top = _find_top_folder([name for name in names if not is_added_by_tool(name)])
    files = {}
    for name, stored in names.items():
        if name.startswith(top):
            blocks = partial(_read_entry, archive, stored)
            files[name.removeprefix(top)] = StoredFile(archive.sizes[stored], blocks, stored in archive.links)
    return files


def _find_top_folder(names: list[str]) -> str:
    """Return the one directory that contains all these zip entries, with its slash, or an empty string.

    A file manager adds such a directory when it repacks a bundle.
    """
    tops = {"".join(name.partition("/")[:2]) for name in names}
    return tops.pop() if len(tops) == 1 and "/" in names[0] else ""


def _read_entry(archive: ZipReader, name: str) -> Iterator[bytes]:
    """Yield the content of a zip entry. Raises BadBundle if it is damaged."""
    try:
        yield from archive.blocks(name)
    except DamagedEntry:
        raise _build_entry_error("is damaged", name, limit="") from None


def _walk_folder(top: Path) -> Iterator[tuple[str, StoredFile]]:
    """Yield each file below `top` with its name, except `.git`. Raises BadBundle for a link or a device."""
    pending = [""]
    count = 0
    while pending:
        folder = pending.pop()
        with os.scandir(top / folder) as entries:
            for entry in entries:
                name = folder + entry.name
                status = entry.stat(follow_symlinks=False)
                if (count := count + 1) > ENTRIES_MAX:
                    raise BadBundle(
                        "the directory has too many files", field="the folder", limit=f"{ENTRIES_MAX:,} files"
                    )
                if name == ".git":
                    continue
                if stat.S_ISDIR(status.st_mode) and not is_link(entry.path):
                    pending.append(f"{name}/")
                elif stat.S_ISREG(status.st_mode):
                    yield name, StoredFile(status.st_size, partial(_read_file, Path(entry.path), status.st_size))
                else:
                    raise _build_entry_error("is a link or a device", name, limit="")


def _read_file(path: Path, size_bytes: int) -> Iterator[bytes]:
    """Yield a file's content, up to one byte more than `size_bytes`, so that a file that grew gets another digest."""
    try:
        with path.open("rb") as file:
            left = size_bytes + 1
            while left and (block := file.read(min(left, BLOCK_BYTES))):
                left -= len(block)
                yield block
    except OSError as error:
        raise _build_read_error(error, path) from None
