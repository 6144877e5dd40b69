"""The messages with which a sequencer keeps encrypted copies of its store on members (docs/adr/ledger.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Bytes32, Count

PIECE_BYTES_MAX = 256 * KIB
NO_ID = bytes(32)
COPIED = "copied to"
"""A summary begins with this if the ledger has a copy."""

_Sealed = Annotated[bytes, msgspec.Meta(max_length=4 * KIB)]
_Sentence = Annotated[str, msgspec.Meta(max_length=1024)]


class CopyPiece(Value, frozen=True, tag="copy_piece"):
    """The piece `index` of the copy `stream`. It has a `mark` if the pieces up to here make a complete store."""

    first_protocol = 12
    size_max = PIECE_BYTES_MAX + 8 * KIB

    stream: Bytes32
    index: Count
    data: Annotated[bytes, msgspec.Meta(max_length=PIECE_BYTES_MAX)]
    mark: _Sealed


class KeepCopy(Value, frozen=True, tag="keep_copy"):
    """The sequencer asks what a member keeps. The member first saves `notice` and `piece`, but only if `after` is the
    nonce of the last request that it saved. `summary` is for its status. With a `fix`, the ledger is waiting."""

    first_protocol = 12
    size_max = PIECE_BYTES_MAX + 32 * KIB

    nonce: Bytes32
    after: Bytes32 | None
    notice: _Sealed
    piece: CopyPiece | None
    summary: _Sentence
    fix: _Sentence


class CopyKept(Value, frozen=True, tag="copy_kept"):
    """What a member has on disk: the nonce of the `latest` request that it saved, its notice, and the mark of its
    complete copy. Nodes on one kernel have the same `machine`."""

    first_protocol = 12
    size_max = 16 * KIB

    nonce: Bytes32
    latest: Bytes32
    notice: _Sealed
    mark: _Sealed
    has_room: bool
    machine: Bytes32
