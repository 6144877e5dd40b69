"""Merkle trees over leaf digests, in the shape of RFC 6962 (section 2.1).

A tree of n leaves splits at the largest power of two below n. Inner nodes and leaves use different hash domains, so
that nobody can present a node as a leaf. A path lists the siblings from the leaf up (RFC 9162, section 2.1.3.2).

An agent's audit log has the same shape but uses the RFC's own hashes (`SHA256`), so that other tools can read it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from typing import NamedTuple

from quorate.crypto.digests import digest_of_pairs
from quorate.errors import BadSignature
from quorate.model.units import Digest

NODE_DOMAIN = "merkle node"
node_digest = digest_of_pairs(NODE_DOMAIN)
"""Hashes a left and a right child to their parent."""
_OTHER_ROOT = "the Merkle path leads to another root"


class TreeHashes(NamedTuple):
    """The hash functions of one kind of tree, for leaves and for pairs of nodes, and the root of the empty tree."""

    leaf: Callable[[bytes], Digest]
    node: Callable[[bytes, bytes], Digest]
    empty: Digest


SHA256 = TreeHashes(
    leaf=lambda data: Digest(hashlib.sha256(b"\x00" + data).digest()),
    node=lambda left, right: Digest(hashlib.sha256(b"\x01" + left + right).digest()),
    empty=Digest(hashlib.sha256().digest()),
)
"""The hashes of RFC 6962."""


def levels(leaves: Sequence[Digest]) -> list[list[Digest]]:
    """Return all levels of the tree, from the leaves to the root. An unpaired last node moves up unchanged."""
    if not leaves:
        raise ValueError("a tree has at least one leaf")
    tree = [list(leaves)]
    while len(tree[-1]) > 1:
        below = tree[-1]
        above = [*map(node_digest, below[::2], below[1::2])]  # skips the last node if the count is odd
        if len(below) % 2:
            above.append(below[-1])
        tree.append(above)
    return tree


def root(leaves: Sequence[Digest]) -> Digest:
    return levels(leaves)[-1][0]


def path(tree: Sequence[Sequence[Digest]], index: int) -> tuple[Digest, ...]:
    """Return the siblings on the path of leaf `index` in a tree from `levels`. An unpaired node contributes none."""
    siblings = []
    for level in tree[:-1]:
        beside = index ^ 1
        if beside < len(level):
            siblings.append(level[beside])
        index >>= 1
    return tuple(siblings)


def folded(
    leaf: Digest,
    index: int,
    size: int,
    siblings: Sequence[bytes],
    above: Callable[[bytes, bytes], Digest] = node_digest,
) -> Digest:
    """Compute the root from leaf `index` of `size` and its path. Raises BadSignature for a bad index or path length."""
    if not 0 <= index < size:
        raise BadSignature(
            f"leaf {index} of {size} is outside the Merkle tree", field="index", limit=f"0 to {size - 1}"
        )
    node, last, used = leaf, size - 1, 0
    while last:
        if index ^ 1 <= last:
            if used == len(siblings):
                raise BadSignature(
                    "the Merkle path is too short to prove that the item is in the signed tree", field="path"
                )
            sibling = siblings[used]
            node = above(sibling, node) if index & 1 else above(node, sibling)
            used += 1
        index, last = index >> 1, last >> 1
    if used != len(siblings):
        raise BadSignature(
            "the Merkle path is too long to be a valid proof that the item is in the signed tree", field="path"
        )
    return node


def verify(expected_root: bytes, leaf: Digest, index: int, size: int, siblings: Sequence[bytes]) -> None:
    """Raise BadSignature unless `leaf` is at `index` among the `size` leaves under `expected_root`."""
    if folded(leaf, index, size, siblings) != expected_root:
        raise BadSignature(_OTHER_ROOT, field="path")


def has_grown(hashes: TreeHashes, old: tuple[int, bytes], new: tuple[int, bytes], proof: Sequence[bytes]) -> bool:
    """Return whether `proof` shows that tree `new` extends `old`. Each is (size, root). See RFC 9162, 2.1.4.2."""
    (old_size, old_root), (size, new_root) = old, new
    if old_size == 0 or old_size >= size:
        return not proof and (old == new or old == (0, hashes.empty))
    index, last = old_size - 1, size - 1
    while index & 1:
        index, last = index >> 1, last >> 1
    # The old root is a node of the new tree if the old size is a power of two. The proof then leaves it out.
    nodes = list(proof) if index else [old_root, *proof]
    if not nodes:
        return False
    before = after = nodes.pop(0)
    while last:
        if index ^ 1 <= last:
            if not nodes:
                return False
            sibling = nodes.pop(0)
            before = hashes.node(sibling, before) if index & 1 else before
            after = hashes.node(sibling, after) if index & 1 else hashes.node(after, sibling)
        index, last = index >> 1, last >> 1
    return not nodes and (before, after) == (old_root, new_root)


KnownNodes = dict[tuple[int, int], bytes]
"""Verified nodes of one tree, by level and index. If a node is here, its sibling and its parent are too."""


def verify_known(known: KnownNodes, leaf: Digest, index: int, size: int, siblings: Sequence[bytes]) -> None:
    """Verify a path like `verify`, but skip hashing above nodes that are already `known`, and add new nodes to it.

    `known` must contain at least the root. Every sibling is still checked, so both functions accept the same paths.
    """
    if not 0 <= index < size:
        raise BadSignature(
            f"leaf {index} of {size} is outside the Merkle tree", field="index", limit=f"0 to {size - 1}"
        )
    learned: KnownNodes = {}
    node: bytes = leaf
    trusted, last, level, used = False, size - 1, 0, 0
    while last:
        beside = index ^ 1
        if not trusted:
            trusted = _is_known(known, (level, index), node)
        if beside <= last:
            if used == len(siblings):
                raise BadSignature(
                    "the Merkle path is too short to prove that the item is in the signed tree", field="path"
                )
            sibling, used = siblings[used], used + 1
            if not trusted:
                learned[level, index], learned[level, beside] = node, sibling
                node = node_digest(sibling, node) if index & 1 else node_digest(node, sibling)
            elif known.get((level, beside), sibling) != sibling:
                raise BadSignature(_OTHER_ROOT, field="path")
        elif not trusted:
            learned[level, index] = node
        index, last, level = index >> 1, last >> 1, level + 1
    if used != len(siblings):
        raise BadSignature(
            "the Merkle path is too long to be a valid proof that the item is in the signed tree", field="path"
        )
    if not trusted:
        _is_known(known, (level, 0), node)
    known.update(learned)


def _is_known(known: KnownNodes, place: tuple[int, int], node: bytes) -> bool:
    seen = known.get(place)
    if seen is not None and seen != node:
        raise BadSignature(_OTHER_ROOT, field="path")
    return seen is not None


def top(size: int) -> tuple[int, int]:
    """Return the level and index of the root in a tree of `size` leaves."""
    return (size - 1).bit_length(), 0
