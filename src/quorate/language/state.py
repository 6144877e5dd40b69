"""The key-value state of a contract. It has exactly one encoding, whose digest is called the state key.

The encoding is a CBOR map from byte strings to byte strings in core deterministic encoding (RFC 8949, 4.2.1): lengths
are as short as possible, and keys are sorted by length and then by bytes. The digest is BLAKE3-256, so that a blob
store can store states like any other bytes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec
from blake3 import blake3

from quorate.errors import MalformedBytes

KEY_BYTES_MAX: Final = 128
_MAP, _BYTES = 0xA0, 0x40

Change = tuple[bytes, bytes | None]
"""A key with its new value, or with None if the key is removed."""


def _order(key: bytes) -> tuple[int, bytes]:
    return len(key), key


def _head(kind: int, size: int) -> bytes:
    """Return the shortest header of a CBOR item with `size` elements, at most 2^32 - 1."""
    if size < 24:
        return bytes([kind | size])
    for code, width in ((24, 1), (25, 2), (26, 4)):
        if size < 1 << (8 * width):
            return bytes([kind | code]) + size.to_bytes(width, "big")
    raise MalformedBytes("the contract's state has a length of more than 32 bits", field="state")


def _read_head(data: bytes, at: int, kind: int) -> tuple[int, int]:
    """Return the size in the CBOR header at `at`, and the header's end. Rejects a header that is not the shortest."""
    low = data[at] & 0x1F if at < len(data) else 0
    width = {24: 1, 25: 2, 26: 4}.get(low, 0)
    end = at + 1 + width
    size = int.from_bytes(data[at + 1 : end], "big") if width else low
    if data[at:end] != _head(kind, size):
        raise MalformedBytes(
            "the bytes are not the canonical form of a state (the stored data of a contract)",
            field="state",
            evidence=data[:1024],
        )
    return size, end


def _read_bytes(data: bytes, at: int) -> tuple[bytes, int]:
    size, at = _read_head(data, at, _BYTES)
    if size > len(data) - at:
        raise MalformedBytes("the contract's state is cut off", field="state", evidence=data[:1024])
    return data[at : at + size], at + size


class ContractState(msgspec.Struct, frozen=True):
    """The immutable key-value state of a contract. Create one with `of` or `decode`.

    Attributes:
        entries: All pairs of key and value, in the order of the encoding.
    """

    entries: tuple[tuple[bytes, bytes], ...] = ()

    @classmethod
    def of(cls, entries: Mapping[bytes, bytes]) -> ContractState:
        """Create a state from a mapping.

        Args:
            entries: The values, by key.
        """
        return cls(tuple((key, entries[key]) for key in sorted(entries, key=_order)))

    @classmethod
    def decode(cls, data: bytes) -> ContractState:
        """Parse an encoded state.

        Args:
            data: The bytes, as `encode` returns them.

        Raises:
            MalformedBytes: The bytes are not the canonical encoding of a state.
        """
        count, at = _read_head(data, 0, _MAP)
        entries: list[tuple[bytes, bytes]] = []
        for _ in range(count):
            key, at = _read_bytes(data, at)
            value, at = _read_bytes(data, at)
            if entries and _order(key) <= _order(entries[-1][0]):
                raise MalformedBytes("the contract's state has keys out of order", field="state", evidence=data[:1024])
            entries.append((key, value))
        if at != len(data):
            raise MalformedBytes(
                "there are extra bytes after the state in the stored data of a contract",
                field="state",
                evidence=data[:1024],
            )
        return cls(tuple(entries))

    def encode(self) -> bytes:
        """Return the canonical encoding of the state."""
        items = (_head(_BYTES, len(part)) + part for entry in self.entries for part in entry)
        return _head(_MAP, len(self.entries)) + b"".join(items)

    @property
    def key(self) -> bytes:
        """The BLAKE3 digest of the encoded state, which identifies it."""
        return blake3(self.encode()).digest()

    @property
    def size(self) -> int:
        """The total length of all keys and values, in bytes. The contract's `max_state_size` limits it."""
        return sum(len(key) + len(value) for key, value in self.entries)

    def updated(self, changes: Iterable[Change]) -> ContractState:
        """Return a new state with some entries changed.

        Args:
            changes: Pairs of key and new value. A value of None deletes the key.
        """
        entries = dict(self.entries)
        for key, value in changes:
            if value is None:
                entries.pop(key, None)
            else:
                entries[key] = value
        return ContractState.of(entries)


EMPTY_STATE: Final = ContractState().encode()
"""The initial state of contracts that do not declare their own."""


def changes_between(before: ContractState, after: Mapping[bytes, bytes]) -> tuple[Change, ...]:
    """Return the entries that differ between `before` and `after`, with their new values, in encoding order."""
    old = dict(before.entries)
    keys = sorted(old.keys() | after.keys(), key=_order)
    return tuple((key, after.get(key)) for key in keys if old.get(key) != after.get(key))
