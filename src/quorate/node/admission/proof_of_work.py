"""The puzzle for those without an invitation (Hashcash). A solution fits one identity in one network."""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.model.units import DIGEST_BYTES, Digest, NodeId


def solves(network: Digest, node: NodeId, solution: int, bits: int) -> bool:
    """Whether the digest begins with `bits` zero bits. One of 2^bits numbers does it."""
    found = digest("admission puzzle", network, node, solution.to_bytes(8, "big"))
    return int.from_bytes(found, "big").bit_length() <= 8 * DIGEST_BYTES - bits


def search(network: Digest, node: NodeId, among: range, bits: int) -> int | None:
    """The first solution among these numbers."""
    return next((number for number in among if solves(network, node, number, bits)), None)


def ticket_puzzle(network: Digest, issuer: NodeId) -> Digest:
    """Takes the place of the network in the puzzle of a redemption. So its solution fits nothing else."""
    return digest("ticket puzzle", network, issuer)
