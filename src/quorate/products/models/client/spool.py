"""A list of bytes that moves to a temporary file when it grows large."""

from __future__ import annotations

import tempfile
import weakref
from collections.abc import Iterable, Sequence
from typing import Any

from quorate.errors import DISK_FULL_CODES, DiskFull
from quorate.files.spool import Spool


class SpooledParts(Sequence[bytes]):
    def __init__(self, parts: Iterable[bytes] = ()) -> None:
        self._file = Spool()
        weakref.finalize(self, self._file.close)
        self._places: list[tuple[int, int]] = []
        self.size_bytes = 0
        for part in parts:
            self.append(part)

    def append(self, part: bytes) -> None:
        try:
            self._file.write(part)
        except OSError as error:
            if error.errno not in DISK_FULL_CODES:
                raise
            fix = "free some disk space, or set TMPDIR to another directory"
            raise DiskFull(f"{tempfile.gettempdir()}: {error.strerror}", field="result", fix=fix) from None
        self._places.append((self.size_bytes, len(part)))
        self.size_bytes += len(part)

    def __len__(self) -> int:
        return len(self._places)

    def __getitem__(self, index: int | slice) -> Any:
        if isinstance(index, slice):
            return [self[place] for place in range(len(self))[index]]
        return self._file.read_at(*self._places[index])
