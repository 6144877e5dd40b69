"""A cursor that reads a vendor's binary report sequentially."""

from __future__ import annotations

from quorate.errors import MalformedEvidence


def little(field: bytes) -> int:
    return int.from_bytes(field, "little")


class ReportCursor:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self.at = 0

    def take(self, size: int) -> bytes:
        if self.at + size > len(self._data):
            raise MalformedEvidence("the attestation report ends too early", fix="get the whole report")
        self.at += size
        return self._data[self.at - size : self.at]

    def number(self, size: int) -> int:
        return little(self.take(size))

    def sized(self, size: int) -> bytes:
        """Read a length prefix of `size` bytes, and return that many of the following bytes."""
        return self.take(self.number(size))

    @property
    def has_more(self) -> bool:
        return self.at < len(self._data)

    def finish(self) -> None:
        """Raise unless all remaining bytes are zero. Drivers return reports in a buffer that is padded with zeros."""
        if any(self._data[self.at :]):
            raise MalformedEvidence("the attestation report has bytes after its end", fix="pass only the report")
