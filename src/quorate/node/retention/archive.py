"""Archives the records of finished state machines, such as jobs. A record outlives its blobs, and is kept for a year.

Records from about the same time have much in common: field names, members, checkpoints, parts of Merkle paths. So they
are compressed together, as one *volume*. A small row for each state machine names its volume.
"""

from __future__ import annotations

import lzma
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

import msgspec

from quorate.errors import MalformedBytes
from quorate.node.loop.rows import decode_stored, pack, unpack
from quorate.node.retention.expiry_index import YEAR_DAYS, ExpiryIndex

VOLUME_BYTES = 1 << 20
"""The size at which a volume is closed. To read one record, the node decompresses its whole volume."""
NAME_BYTES = 16
"""A volume's name is a prefix of this length of the key of its last record."""


class ArchivedRecord(NamedTuple):
    """The archived form of one state machine, and the time at which it was archived."""

    data: bytes
    since_ms: int


class Volume(msgspec.Struct, array_like=True):
    since_ms: int
    machines: dict[bytes, bytes]  # the record of each state machine, by its key


class Volumes:
    """The archive for one type of state machine. Rows of the kind `kind` map each machine's key to its volume."""

    def __init__(self, expiry_index: ExpiryIndex, type_tag: str) -> None:
        self.kind = f"old_{type_tag}"
        self._volume_kind = f"volume_{type_tag}"
        self._expiry_index = expiry_index
        self._rows = expiry_index.rows

    def add(self, machines: Mapping[bytes, bytes], ended_hour: int, now_ms: int) -> None:
        volume, size = Volume(now_ms, {}), 0
        for count, (key, data) in enumerate(machines.items(), 1):
            volume.machines[key] = data
            size += len(data)
            if size >= VOLUME_BYTES or count == len(machines):
                self._write(key[:NAME_BYTES], volume, ended_hour)
                volume, size = Volume(now_ms, {}), 0

    def _write(self, name: bytes, volume: Volume, ended_hour: int) -> None:
        self._rows.put(self._volume_kind, name, lzma.compress(pack(volume), preset=1))
        for key in volume.machines:
            self._rows.put(self.kind, key, name)
        rows = [*((self.kind, key) for key in volume.machines), (self._volume_kind, name)]
        self._expiry_index.plan(rows, YEAR_DAYS, ended_hour)

    def has(self, key: bytes) -> bool:
        return self._rows.load(self.kind, key) is not None

    def get(self, key: bytes) -> ArchivedRecord | None:
        name = self._rows.load(self.kind, key)
        row = self._rows.load(self._volume_kind, name) if name else None
        if row is None:
            return None
        volume = decode_stored(lambda: _unpack_volume(row))
        return ArchivedRecord(volume.machines[key], volume.since_ms)


@lru_cache(maxsize=8)
def _unpack_volume(row: bytes) -> Volume:
    try:
        return unpack(lzma.decompress(row), Volume)
    except lzma.LZMAError as error:
        raise MalformedBytes(f"an archive volume is damaged: {error}", field="volume") from None
