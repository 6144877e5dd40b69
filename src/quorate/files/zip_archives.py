"""Writes reproducible zips, and reads untrusted zips within limits. Nothing is ever unpacked to disk.

The reader refuses any zip that another tool could unpack differently, because people inspect the files with such tools.
"""

from __future__ import annotations

import contextlib
import io
import stat
import struct
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Any, NamedTuple

from quorate.errors import QuorateError
from quorate.model.units import KIB, MIB

BLOCK_BYTES = MIB
ZIP_MAGIC = b"PK\x03\x04"
_DIRECTORY_MAGIC = b"PK\x01\x02"
_DIRECTORY_BYTES_MAX = 32 * MIB
_LOCAL_HEADER = struct.Struct("<4s2xHH4xIIIHH")
_ENCRYPTED, _HAS_DESCRIPTOR, _IS_UTF8 = 0x1, 0x8, 0x800
_DESCRIPTOR_MAGIC = b"PK\x07\x08"
_ZIP64_FIELD, _UNICODE_PATH_FIELD = 0x0001, 0x7075
_IN_ZIP64 = 0xFFFFFFFF  # a size field with this value means that the real size is in the Zip64 extra field
_PACKED_BLOCK_BYTES = 256 * KIB
_DAMAGED = (zipfile.BadZipFile, zlib.error, struct.error, EOFError, ValueError, OverflowError, RuntimeError, OSError)

Refuse = Callable[[str, str, str], QuorateError]
"""Builds the caller's exception from a message, the entry's name (which may be empty) and the limit."""


class DamagedEntry(Exception):
    """The bytes of an entry cannot be unpacked, or do not match its checksum."""


class ZipEntry(NamedTuple):
    """A file to write. `size_bytes` is the total length of its `blocks`."""

    name: str
    size_bytes: int
    blocks: Iterable[bytes]
    is_compressed: bool = True


def write_zip(file: IO[bytes], entries: Iterable[ZipEntry], mode: int) -> None:
    """Write a zip. The same entries always give the same bytes, because their dates and `mode` are fixed."""
    with zipfile.ZipFile(file, "w") as archive:
        for entry in entries:
            info = zipfile.ZipInfo(entry.name)
            info.create_system = 3
            info.external_attr = (stat.S_IFREG | mode) << 16
            info.file_size = entry.size_bytes
            info.compress_type = zipfile.ZIP_DEFLATED if entry.is_compressed else zipfile.ZIP_STORED
            with archive.open(info, "w") as member:
                for block in entry.blocks:
                    member.write(block)


class _TooManyEntries(Exception):
    pass


class _BoundedFile(io.BufferedIOBase):
    """A file wrapper that limits the size of the zip's directory, which zipfile reads and parses all at once."""

    def __init__(self, file: IO[bytes], entries_max: int) -> None:
        self._file = file
        self._entries_max = entries_max

    def read(self, size: int | None = -1, /) -> bytes:
        if size is not None and size > _DIRECTORY_BYTES_MAX:
            raise _TooManyEntries
        data = self._file.read(-1 if size is None else size)  # zipfile omits the size only for the end record
        if data.count(_DIRECTORY_MAGIC) > self._entries_max:
            raise _TooManyEntries
        return data

    def seek(self, offset: int, whence: int = io.SEEK_SET, /) -> int:
        return self._file.seek(offset, whence)

    def tell(self) -> int:
        return self._file.tell()

    def seekable(self) -> bool:
        return True


class ZipReader:
    """Validates and reads a zip, and raises the result of `refuse` if it is invalid. `sizes` maps each file name to its
    size, without directories. With `allows_links`, it includes symbolic links, whose names are also in `links`."""

    def __init__(
        self, file: IO[bytes], entries_max: int, unpacked_bytes_max: int, refuse: Refuse, *, allows_links: bool = False
    ) -> None:
        self._allows_links = allows_links
        self.links: set[str] = set()
        self._file = file
        self._refuse = refuse
        self._data_offsets: dict[int, int] = {}
        bounded: Any = _BoundedFile(file, entries_max)
        try:
            self._archive = zipfile.ZipFile(bounded)
        except _TooManyEntries:
            raise refuse("has too many files", "", f"{entries_max:,} files") from None
        except _DAMAGED as error:
            raise refuse(f"is not a complete zip: {str(error)[:80]!a}", "", "") from None
        listed: dict[str, zipfile.ZipInfo] = {}
        for info in self._archive.infolist():
            name = self._check_entry(info)
            if listed.setdefault(name, info) is not info:
                raise refuse("is in the zip twice", name, "")
        if (size_bytes := sum(info.file_size for info in listed.values())) > unpacked_bytes_max:
            raise refuse(f"unpacks to {size_bytes:,} bytes", "", f"{unpacked_bytes_max:,} bytes")
        self._require_adjacent_entries()
        self._entries = {name: info for name, info in listed.items() if info.file_size or name[-1] not in "/\\"}
        self.sizes = {name: info.file_size for name, info in self._entries.items()}

    def blocks(self, name: str) -> Iterator[bytes]:
        """Yield a file's content. Raises DamagedEntry if it is corrupt, or longer or shorter than the zip declares.

        zipfile is not used, because it ignores data beyond the declared size, which `unzip` would write to the file.
        """
        info = self._entries[name]
        blocks = self._read_packed(info)
        left, checksum = info.file_size, 0
        try:
            for block in (
                _inflate(blocks, min(BLOCK_BYTES, left + 1)) if info.compress_type == zipfile.ZIP_DEFLATED else blocks
            ):
                left -= len(block)
                if left < 0:
                    raise DamagedEntry(name)
                checksum = zlib.crc32(block, checksum)
                yield block
        except _DAMAGED as error:
            raise DamagedEntry(name) from error
        if left or checksum != info.CRC:
            raise DamagedEntry(name)

    def _read_packed(self, info: zipfile.ZipInfo) -> Iterator[bytes]:
        start = self._data_offsets[info.header_offset]
        for done in range(0, info.compress_size, _PACKED_BLOCK_BYTES):
            self._file.seek(start + done)
            yield self._file.read(min(_PACKED_BLOCK_BYTES, info.compress_size - done))

    def _check_entry(self, info: zipfile.ZipInfo) -> str:
        """Validate an entry's name, type and compression, and return its name."""
        name = _decode_name(info)
        if not name or "\0" in name or any(other != name for other in _unicode_names(info.extra)):
            raise self._refuse(f"has a file named {name[:80]!a}", "", "one plain name for each file")
        if self._allows_links and stat.S_ISLNK(info.external_attr >> 16):
            self.links.add(name)
        elif stat.S_IFMT(info.external_attr >> 16) not in (0, stat.S_IFREG, stat.S_IFDIR):
            raise self._refuse("is a link or a device", name, "")
        if info.flag_bits & _ENCRYPTED:
            raise self._refuse("is encrypted", name, "")
        if info.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
            raise self._refuse("is packed in an unknown way", name, "stored or deflated")
        return name

    def _require_adjacent_entries(self) -> None:
        """Refuse overlapping entries (a zip bomb), and gaps, in which a streaming tool could find hidden files."""
        end, before = 0, None
        for info in sorted(self._archive.infolist(), key=lambda info: info.header_offset):
            self._check_gap(end, info.header_offset, before)
            end, before = self._check_local_header(info) + info.compress_size, info
        self._check_gap(end, self._archive.start_dir, before)

    def _check_local_header(self, info: zipfile.ZipInfo) -> int:
        """Check that the local header, which some tools use, matches the directory. Return the data's offset."""
        self._file.seek(info.header_offset)
        header = self._file.read(_LOCAL_HEADER.size).ljust(_LOCAL_HEADER.size, b"\0")
        magic, flags, method, checksum, packed, size, name_bytes, extra_bytes = _LOCAL_HEADER.unpack(header)
        raw_name, extra = self._file.read(name_bytes), self._file.read(extra_bytes)
        wide = next((content for kind, content in _list_fields(extra) if kind == _ZIP64_FIELD), b"")
        if _IN_ZIP64 in (size, packed) and len(wide) >= 16:
            size, packed = struct.unpack_from("<QQ", wide)
        name = _decode_name(info)
        agrees = (
            (magic, method) == (ZIP_MAGIC, info.compress_type)
            and not (flags ^ info.flag_bits) & (_ENCRYPTED | _HAS_DESCRIPTOR | _IS_UTF8)
            and raw_name == info.orig_filename.encode("utf-8" if flags & _IS_UTF8 else "cp437")
            and all(other == name for other in _unicode_names(extra))
            and (flags & _HAS_DESCRIPTOR or (checksum, packed, size) == (info.CRC, info.compress_size, info.file_size))
        )
        if not agrees:
            raise self._refuse("has a damaged header", name, "")
        start: int = info.header_offset + _LOCAL_HEADER.size + name_bytes + extra_bytes
        self._data_offsets[info.header_offset] = start
        return start

    def _check_gap(self, start: int, end: int, before: zipfile.ZipInfo | None) -> None:
        """Check that only the data descriptor of the entry `before` is between `start` and `end`."""
        if end < start:
            raise self._refuse("has files that overlap", "", "")
        allowed = [b""]
        if before and before.flag_bits & _HAS_DESCRIPTOR:
            values = (before.CRC, before.compress_size, before.file_size)
            forms = ("<IQQ", "<III") if max(values) <= _IN_ZIP64 else ("<IQQ",)
            allowed = [magic + struct.pack(form, *values) for form in forms for magic in (b"", _DESCRIPTOR_MAGIC)]
        self._file.seek(start)
        if end - start not in map(len, allowed) or self._file.read(end - start) not in allowed:
            raise self._refuse("has bytes that belong to no file", "", "")


def _decode_name(info: zipfile.ZipInfo) -> str:
    """Return an entry's name, trying UTF-8 first, because macOS writes UTF-8 without setting the flag."""
    if not info.flag_bits & _IS_UTF8:
        with contextlib.suppress(UnicodeError):
            return info.orig_filename.encode("cp437").decode()
    return info.orig_filename


def _unicode_names(extra: bytes) -> Iterator[str]:
    """Yield the names in Info-ZIP's extra field, which some tools use in place of the entry's own."""
    return (
        content[5:].decode(errors="replace") for kind, content in _list_fields(extra) if kind == _UNICODE_PATH_FIELD
    )


def _list_fields(extra: bytes) -> Iterator[tuple[int, bytes]]:
    place = 0
    while place + 4 <= len(extra):
        kind, size = struct.unpack_from("<HH", extra, place)
        yield kind, extra[place + 4 : place + 4 + size]
        place += 4 + size


def _inflate(packed: Iterable[bytes], block_bytes: int) -> Iterator[bytes]:
    """Yield the decompressed blocks. Raises zlib.error unless the stream ends exactly at the end of `packed`."""
    inflater = zlib.decompressobj(-zlib.MAX_WBITS)
    for data in packed:
        if inflater.eof:
            raise zlib.error("bytes follow the stream")
        while not inflater.eof and (block := inflater.decompress(data, block_bytes)):
            yield block
            data = inflater.unconsumed_tail
    if not inflater.eof or inflater.unused_data:
        raise zlib.error("the stream does not end with the entry")
