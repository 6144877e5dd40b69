"""Splits a blob into pieces that fit the size limit of a message's `Envelope.parcels`, and joins them again.

A parcel of exactly `PIECE_BYTES` continues in the next one. A wrong join is harmless, whether an older node does not
join pieces or a whole blob has exactly that size: a receiver looks blobs up by digest, and fetches any that it lacks.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX
from quorate.model.units import KIB

PIECE_BYTES = INLINE_BLOB_BYTES_MAX - 1
PIECED_BLOB_BYTES_MAX = 160 * KIB
"""The largest blob to send in pieces. It is enough for a script, a few small files and the code that launches them."""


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
