"""The messages with which a sequencer keeps encrypted copies of its store on members (docs/adr/ledger.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Bytes32, Count

PIECE_BYTES_MAX = 256 * KIB
NO_ID = bytes(32)
COPIED = "copied to"
"""The prefix of `KeepCopy.summary` if the ledger has a copy."""

_Sealed = Annotated[bytes, msgspec.Meta(max_length=4 * KIB)]
_Sentence = Annotated[str, msgspec.Meta(max_length=1024)]


class CopyPiece(Value, frozen=True, tag="copy_piece"):
    """Piece `index` of the copy `stream`. `mark`, the ledger's position, is set if the copy is complete up to here."""

    first_protocol = 12
    size_max = PIECE_BYTES_MAX + 8 * KIB

    stream: Bytes32
    index: Count
    data: Annotated[bytes, msgspec.Meta(max_length=PIECE_BYTES_MAX)]
    mark: _Sealed


class KeepCopy(Value, frozen=True, tag="keep_copy"):
    """The sequencer's request for what a member has stored. The member first saves `notice` and `piece`, if `after` is
    the nonce of the last request that it saved. Its status shows `summary`, and `fix` while the ledger is waiting."""

    first_protocol = 12
    size_max = PIECE_BYTES_MAX + 32 * KIB

    nonce: Bytes32
    after: Bytes32 | None
    notice: _Sealed  # the encrypted list of the members that keep copies
    piece: CopyPiece | None
    summary: _Sentence
    fix: _Sentence


class CopyKept(Value, frozen=True, tag="copy_kept"):
    """A member's response about what it has stored: the nonce of the `latest` request that it saved, the notice, and
    the mark of its complete copy. Nodes that run on the same kernel report the same `machine`."""

    first_protocol = 12
    size_max = 16 * KIB

    nonce: Bytes32
    latest: Bytes32
    notice: _Sealed
    mark: _Sealed
    has_room: bool
    machine: Bytes32
