"""Writes the zip of an export, and reads one from a stranger. Nothing is ever unpacked to a disk."""

from __future__ import annotations

import io
import re
import stat
import struct
import zipfile
import zlib
from collections.abc import Mapping

from quorate.errors import BadExport, TooLarge
from quorate.model.units import MIB

EXPORT_BYTES_MAX = 256 * MIB
"""Of the zip, and of all its files together."""
EXPORT_FILES_MAX = 20_000
_NAME = re.compile(r"([a-z]+/)?([a-z0-9][a-z0-9_.-]{0,99})?")
_LISTED = b"PK\x01\x02"
_DAMAGED = (zipfile.BadZipFile, zlib.error, struct.error, EOFError, ValueError, OverflowError, RuntimeError, OSError)
_AGAIN = "ask for a new export"


def zipped(files: Mapping[str, bytes]) -> bytes:
    """The same files always give the same bytes: their order, dates and modes are fixed."""
    if len(files) > EXPORT_FILES_MAX or sum(map(len, files.values())) > EXPORT_BYTES_MAX:
        limit = f"{EXPORT_FILES_MAX:,} files and {EXPORT_BYTES_MAX:,} bytes"
        raise TooLarge("the case does not fit into one zip", field="export", limit=limit, fix="disclose fewer steps")
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        for name in sorted(files):
            info = zipfile.ZipInfo(name)
            info.create_system, info.external_attr = 3, (stat.S_IFREG | 0o600) << 16
            archive.writestr(info, files[name], zipfile.ZIP_DEFLATED, 6)
    return buffer.getvalue()


def unzipped(data: bytes) -> dict[str, bytes | None]:
    """The files by their names. One whose bytes are damaged is None. Raises BadExport before anything is unpacked."""
    if len(data) > EXPORT_BYTES_MAX:
        raise BadExport(f"has {len(data):,} bytes", field="export", limit=f"{EXPORT_BYTES_MAX:,} bytes")
    if data.count(_LISTED) > EXPORT_FILES_MAX:  # zipfile would first make an object for each
        raise BadExport("has too many files", field="export", limit=f"{EXPORT_FILES_MAX:,} files")
    try:
        archive = zipfile.ZipFile(io.BytesIO(data))
    except _DAMAGED as fault:
        raise BadExport(f"is no whole zip: {str(fault)[:80]!a}", field="export", fix="copy it again") from None
    listed: dict[str, zipfile.ZipInfo] = {}
    for info in archive.infolist():
        _require_plain(info)
        if listed.setdefault(info.filename, info) is not info:
            raise BadExport("is in the zip twice", field=info.filename, fix=_AGAIN)
    if (size := sum(info.file_size for info in listed.values())) > EXPORT_BYTES_MAX:
        raise BadExport(f"unpacks to {size:,} bytes", field="export", limit=f"{EXPORT_BYTES_MAX:,} bytes")
    if sum(info.compress_size for info in listed.values()) > len(data):
        raise BadExport("its files overlap", field="export", fix=_AGAIN)
    # A zip that was packed again by another tool may list its folders.
    return {name: _content(archive, info) for name, info in listed.items() if not info.is_dir() or info.file_size}


def _require_plain(info: zipfile.ZipInfo) -> None:
    name = info.orig_filename
    if not name or name != info.filename or not _NAME.fullmatch(name):
        raise BadExport(f"has a file named {name[:80]!a}", field="export", limit="plain names, without ..", fix=_AGAIN)
    if stat.S_IFMT(info.external_attr >> 16) not in (0, stat.S_IFREG, stat.S_IFDIR):
        raise BadExport("is a link or a device", field=name, fix=_AGAIN)
    # For the other methods, zipfile does not limit how much it unpacks at once.
    if info.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise BadExport("is packed in an unknown way", field=name, limit="stored or deflated", fix=_AGAIN)


def _content(archive: zipfile.ZipFile, info: zipfile.ZipInfo) -> bytes | None:
    """Reads no more than the size that the zip states, whatever its stream would give."""
    try:
        with archive.open(info) as file:
            return file.read(info.file_size + 1)
    except _DAMAGED:
        return None
