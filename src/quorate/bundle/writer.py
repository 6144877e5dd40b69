"""Writes a new bundle, and adds signatures and receipts to one. A bundle is replaced completely or not at all."""

from __future__ import annotations

import contextlib
import os
import stat
import zlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO

from quorate.bundle import format as layout
from quorate.bundle.format import name_by_content
from quorate.bundle.listing import UNPACKED_BYTES_FREE, UNPACKED_RATIO_MAX
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.receipts import check_receipt
from quorate.bundle.signatures import check_signature
from quorate.errors import DISK_FULL_CODES, AboveCap, BadBundle, DiskFull, InvalidField
from quorate.files.private import lock_folder
from quorate.files.replacement import name_draft, open_replacement
from quorate.files.zip_archives import ZipEntry, write_zip

_MODE = 0o644
_FIRST = (layout.RECIPE, layout.OUTCOME)
"""These files come first in the zip, so that even a truncated one is recognised as a bundle."""


def write_bundle(path: Path, files: Mapping[str, bytes]) -> None:
    """Write a zip with these files, by their names in the bundle. Raises DiskFull or InvalidField."""
    files = {**files, layout.GIT_ATTRIBUTES: layout.GIT_ATTRIBUTES_TEXT}
    is_small = sum(map(len, files.values())) <= UNPACKED_BYTES_FREE
    entries = (
        ZipEntry(name, len(data), [data], is_small or _may_compress(data)) for name, data in sorted(files.items())
    )
    _write_entries(path, entries)


def add_evidence(path: Path, bundle_id: str, folder: str, data: bytes) -> None:
    """Add a signature or a receipt, with the content `data`, to the bundle at `path`.

    `folder` is `signatures/` or `receipts/`. A rerun takes a while, so the bundle is read again: this raises BadBundle
    if its id is no longer `bundle_id`, or if the new file is invalid, and AboveCap if the bundle has too many.
    """
    name = name_by_content(folder, data)
    place = path.resolve() if path.is_dir() else path.resolve().parent
    with lock_folder(place, is_required=False), open_bundle(path) as bundle:
        if bundle.id != bundle_id:
            raise BadBundle(
                "the bundle was replaced by another one during the run", field="bundle", fix="run the command again"
            )
        contents = bundle.contents
        if name in contents:
            return
        require_room(sum(other.startswith(folder) for other in contents), folder)
        _require_valid_evidence(bundle.with_evidence(name, data), name)
        if path.is_dir():
            with _replace_file(path / name, beside=path.resolve().parent) as file:
                file.write(data)
            return
        is_small = sum(one.size_bytes for one in contents.values()) + len(data) <= UNPACKED_BYTES_FREE
        kept = (
            ZipEntry(other, content.size_bytes, bundle.blocks(other), is_small) for other, content in contents.items()
        )
        _write_entries(path, (*kept, ZipEntry(name, len(data), [data])))


def _require_valid_evidence(bundle: Bundle, name: str) -> None:
    """Verify the new signature or receipt `name` before adding it, as a bad one would invalidate the bundle."""
    if name.startswith(layout.SIGNATURES):
        check_signature(bundle, name)
    else:
        check_receipt(bundle, name, network=None)


def require_room(count: int, folder: str) -> None:
    """Raise AboveCap if a bundle with `count` signatures or receipts in `folder` cannot take another."""
    count_max = layout.SIGNATURES_MAX if folder == layout.SIGNATURES else layout.RECEIPTS_MAX
    if count >= count_max:
        fix = f"remove a file from {folder} in a copy of the bundle"
        raise AboveCap(f"the bundle already has {count} {folder[:-1]}", field="bundle", limit=str(count_max), fix=fix)


def _may_compress(data: bytes) -> bool:
    """Return whether `data` may be compressed. Readers treat a large zip with a very high ratio as a zip bomb."""
    return len(zlib.compress(data, 1)) * UNPACKED_RATIO_MAX > 8 * len(data)


def _write_entries(path: Path, entries: Iterable[ZipEntry]) -> None:
    """Replace the zip at `path` atomically with one that has these entries."""
    ordered = sorted(entries, key=lambda entry: (entry.name not in _FIRST, entry.name))
    target = path.resolve()
    with _replace_file(target, beside=target.parent) as file:
        write_zip(file, ordered, _MODE)


@contextlib.contextmanager
def _replace_file(path: Path, beside: Path) -> Iterator[IO[bytes]]:
    """Yield a temporary file that replaces `path` atomically at the end. Raises DiskFull or InvalidField.

    The file is created in the directory `beside` if possible. Inside a bundle's directory, a temporary file left by a
    crash would make the bundle invalid.
    """
    is_usable = os.access(beside, os.W_OK) and path.parent.parent.stat().st_dev == beside.stat().st_dev
    draft = (beside if is_usable else path.parent) / name_draft()
    try:
        path.parent.mkdir(exist_ok=True)
        with open_replacement(path, draft=draft) as file:
            yield file
            if path.exists():
                draft.chmod(stat.S_IMODE(path.stat().st_mode))
    except OSError as error:
        if error.errno in DISK_FULL_CODES:
            raise DiskFull(f"cannot write {path}: {error.strerror}", field="bundle", fix="free some space") from None
        fix = "choose a file in a directory that you can write to"
        raise InvalidField(f"cannot write {path}: {error.strerror}", field="bundle", fix=fix) from None
