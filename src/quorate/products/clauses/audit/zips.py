"""Writes the zip file of an export, and reads an untrusted one."""

from __future__ import annotations

import io
import re
from collections.abc import Mapping

from quorate.errors import BadExport, TooLarge
from quorate.files.zip_archives import DamagedEntry, ZipEntry, ZipReader, write_zip
from quorate.model.units import MIB

EXPORT_BYTES_MAX = 256 * MIB
"""The size limit for the zip, and also for all its unpacked files together."""
EXPORT_FILES_MAX = 20_000
_NAME = re.compile(r"([a-z]+/)?[a-z0-9][a-z0-9_.-]{0,99}")


def zipped(files: Mapping[str, bytes]) -> bytes:
    """Return a zip of the files. The same files always give the same bytes."""
    if len(files) > EXPORT_FILES_MAX or sum(map(len, files.values())) > EXPORT_BYTES_MAX:
        limit = f"{EXPORT_FILES_MAX:,} files and {EXPORT_BYTES_MAX:,} bytes"
        raise TooLarge("the case does not fit into one zip", field="export", limit=limit, fix="disclose fewer steps")
    buffer = io.BytesIO()
    write_zip(buffer, (ZipEntry(name, len(files[name]), [files[name]]) for name in sorted(files)), mode=0o600)
    return buffer.getvalue()


def unzipped(data: bytes) -> dict[str, bytes | None]:
    """Return the files by name, with None for a damaged one. Any BadExport is raised before unpacking."""
    if len(data) > EXPORT_BYTES_MAX:
        raise BadExport(
            f"the export has {len(data):,} bytes, which is too large",
            field="export",
            limit=f"{EXPORT_BYTES_MAX:,} bytes",
        )
    archive = ZipReader(io.BytesIO(data), EXPORT_FILES_MAX, EXPORT_BYTES_MAX, _refusal)
    for name in archive.sizes:
        if not _NAME.fullmatch(name):
            raise _refusal(
                f"the zip has a file named {name[:80]!a}, which is not allowed", "", "plain names, without .."
            )
    return {name: _content(archive, name) for name in archive.sizes}


def _refusal(message: str, name: str, limit: str) -> BadExport:
    field = name if _NAME.fullmatch(name) else "export"
    return BadExport(message, field=field, limit=limit, fix="copy the zip again, or ask for a new export")


def _content(archive: ZipReader, name: str) -> bytes | None:
    try:
        return b"".join(archive.blocks(name))
    except DamagedEntry:
        return None
