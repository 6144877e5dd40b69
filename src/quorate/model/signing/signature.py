"""Batch signatures: a stamp signs the root of a Merkle tree, and each signed value is a leaf of the tree (protocol R8).

To detect equivocation, compare leaves and never signature bytes, because ML-DSA signatures differ each time.
"""

from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import Suite
from quorate.model.units import Bytes32, Hash, Node

BATCH_MAX = 1 << 16
"""The maximum number of leaves under one stamp."""
PATH_MAX = 16
"""The longest path: the height of a tree with BATCH_MAX leaves."""
SALT_BYTES = 16

BatchSize = Annotated[int, msgspec.Meta(ge=1, le=BATCH_MAX)]
SignatureBytes = Annotated[bytes, msgspec.Meta(max_length=8192)]
Salt = Annotated[bytes, msgspec.Meta(min_length=SALT_BYTES, max_length=SALT_BYTES)]
LeafIndex = Annotated[int, msgspec.Meta(ge=0, lt=BATCH_MAX)]
LeafPath = Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=PATH_MAX)]


class Stamp(Value, frozen=True, tag="stamp"):
    """A signature over network, signer, suite, size and root. `suite` must be that of the signer's key bundle."""

    size_max = 16384

    network: Hash
    signer: Node
    suite: Suite
    size: BatchSize
    root: Hash
    signature: SignatureBytes


class Signature(Value, frozen=True, tag="signature"):
    """The proof that a value is leaf `index` of the stamp. Each leaf is salted, because otherwise a reader could guess
    another leaf's value and confirm the guess with a digest in `path`."""

    size_max = 24576

    stamp: Stamp
    index: LeafIndex
    salt: Salt
    path: LeafPath

    def __post_init__(self) -> None:
        """`index` is below `stamp.size`."""
        if self.index >= self.stamp.size:
            raise InvalidField(
                f"the index {self.index} is outside the signed batch",
                field="index",
                limit=f"below the batch size {self.stamp.size}",
            )
