"""Lets an envelope carry a blob that is larger than one of its `parcels`.

A parcel of exactly `PIECE_BYTES` continues in the next one. A receiver knows a blob only by its digest, and fetches
what it lacks. So it does no harm that older nodes do not join pieces, or that a whole blob may have that size.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX
from quorate.model.units import KIB

PIECE_BYTES = INLINE_BLOB_BYTES_MAX - 1
PIECED_BLOB_BYTES_MAX = 160 * KIB
"""This is enough for the starter, a script and a few small files."""


def split_blobs(blobs: Iterable[bytes]) -> Iterator[bytes]:
    for blob in blobs:
        if len(blob) <= INLINE_BLOB_BYTES_MAX:
            yield blob
        else:  # the last piece is shorter, and may be empty
            yield from (blob[start : start + PIECE_BYTES] for start in range(0, len(blob) + 1, PIECE_BYTES))


def join_pieces(parcels: Iterable[bytes]) -> Iterator[bytes]:
    pieces: list[bytes] = []
    for parcel in parcels:
        pieces.append(parcel)
        if len(parcel) != PIECE_BYTES:
            yield b"".join(pieces)
            pieces.clear()
    if pieces:
        yield b"".join(pieces)
