"""One signature for many values: a stamp signs the root of a Merkle tree, and each value is a leaf of this tree
(protocol R8).

To find equivocation, compare leaves and never the bytes of signatures, because ML-DSA signatures differ each time.
"""

from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import Suite
from quorate.model.units import Bytes32, Hash, Node

BATCH_MAX = 1 << 16
"""The most leaves of one stamp."""
PATH_MAX = 16
"""The longest path: the height of a tree with BATCH_MAX leaves."""
SALT_BYTES = 16

BatchSize = Annotated[int, msgspec.Meta(ge=1, le=BATCH_MAX)]
SignatureBytes = Annotated[bytes, msgspec.Meta(max_length=8192)]
Salt = Annotated[bytes, msgspec.Meta(min_length=SALT_BYTES, max_length=SALT_BYTES)]
LeafIndex = Annotated[int, msgspec.Meta(ge=0, lt=BATCH_MAX)]
LeafPath = Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=PATH_MAX)]


class Stamp(Value, frozen=True, tag="stamp"):
    """`signer` has signed network, signer, suite, size and root. `suite` must be the one of the signer's key bundle."""

    size_max = 16384

    network: Hash
    signer: Node
    suite: Suite
    size: BatchSize
    root: Hash
    signature: SignatureBytes


class Signature(Value, frozen=True, tag="signature"):
    """Leaf `index` of the stamp. The salt hides other leaves: without it, somebody could guess a value and confirm the
    guess by the digest in a path."""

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
