"""Signed statements, as they are stored and forwarded: the signed body, and its place in a signed batch (protocol R8).

A body keeps the bytes that were received, so that it can be verified without encoding it again. One stamp, which is a
signed Merkle root, covers many bodies. So a `Signed` names its stamp by digest, and every message with a `Signed` also
has to carry its stamp.
"""

from collections.abc import Iterator
from functools import cache
from typing import Annotated, Literal, get_args, get_type_hints

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Salt, Stamp
from quorate.model.units import LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, Node, Word

Path = Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=40)]
Body = Annotated[bytes, msgspec.Meta(max_length=4 * MIB)]


class Signed(Value, frozen=True, tag="signed"):
    """A signed body with its type tag (`noun`) and signer, and its Merkle path to the stamp with digest `stamp`."""

    noun: Word
    body: Body
    signer: Node
    stamp: Hash
    index: Count
    salt: Salt
    path: Path


INLINE_BLOB_BYTES_MAX = 32 << 10
"""A blob up to this size is included in the envelope. Larger blobs are fetched separately."""
InlineBlob = Annotated[bytes, msgspec.Meta(max_length=INLINE_BLOB_BYTES_MAX)]


class Leaf(Part, frozen=True):
    """One signed body of an envelope. The envelope's own stamp covers it."""

    noun: Word
    body: Body
    index: Count
    salt: Salt
    path: Path


class Plain(Part, frozen=True):
    """One unsigned body of an envelope. It is never shown to third parties; the connection authenticates its sender."""

    noun: Word
    body: Body


class Envelope(Value, frozen=True, tag="envelope"):
    """Everything that one node sends to another at once: unsigned statements, signed leaves with their stamp, the
    stamps of quoted evidence, and blobs (`parcels`). Unsigned statements come first, as others may refer to them."""

    size_max = 16 * MIB
    stamp: Stamp | None
    plain: Annotated[tuple[Plain, ...], msgspec.Meta(max_length=4096)]
    leaves: Annotated[tuple[Leaf, ...], msgspec.Meta(max_length=4096)]
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=4096)]
    parcels: Annotated[tuple[InlineBlob, ...], msgspec.Meta(max_length=4096)]


ServiceState = Literal["serving", "drained", "left", "recovering"]


class Hello(Value, frozen=True, tag="hello"):
    """A node's introduction: its key bundle, whose digest is its NodeId, and its current time, so that the receiver can
    detect a wrong clock. `service` says whether it accepts new work."""

    bundle: KeyBundle
    role: Word
    now_ms: Count
    service: ServiceState


class Proven(Value, frozen=True, tag="proven"):
    """A ledger event with a proof that it is in the log. The network decides how many ledger keys must have signed the
    checkpoint."""

    event: Body
    index: Count
    path: Path
    checkpoints: Annotated[tuple[Signed, ...], msgspec.Meta(min_length=1, max_length=LEDGER_KEYS_MAX)]


def quoted(value: Value | Part) -> Iterator[Signed]:
    """Yield every `Signed` inside `value`, at any depth, so that their stamps can be sent along."""
    for name in _fields_with_signed(type(value)):
        yield from _quoted_in(getattr(value, name))


def _quoted_in(item: object) -> Iterator[Signed]:
    if isinstance(item, Signed):
        yield item
    elif isinstance(item, (Value, Part)):
        yield from quoted(item)
    elif isinstance(item, tuple):
        for entry in item:
            yield from _quoted_in(entry)


@cache
def _fields_with_signed(kind: type[Value | Part]) -> tuple[str, ...]:
    """Return the fields of a type that can contain a `Signed`. Most types have none, and need no search."""
    return tuple(name for name, hint in get_type_hints(kind).items() if _can_hold_signed(hint))


def _can_hold_signed(hint: object) -> bool:
    if isinstance(hint, type) and issubclass(hint, (Value, Part)):
        return hint is Signed or bool(_fields_with_signed(hint))
    return any(_can_hold_signed(part) for part in get_args(hint))
