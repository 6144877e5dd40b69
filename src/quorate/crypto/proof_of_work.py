"""The proof of work (Hashcash) for joining without an invitation. A solution fits one identity in one network."""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.model.units import DIGEST_BYTES, Digest, NodeId


def solves(network: Digest, node: NodeId, solution: int, bits: int) -> bool:
    """Return whether the digest with `solution` begins with `bits` zero bits, as one in 2^bits numbers does."""
    found = digest("admission puzzle", network, node, solution.to_bytes(8, "big"))
    return int.from_bytes(found, "big").bit_length() <= 8 * DIGEST_BYTES - bits


def search(network: Digest, node: NodeId, among: range, bits: int) -> int | None:
    return next((number for number in among if solves(network, node, number, bits)), None)


def ticket_puzzle(network: Digest, issuer: NodeId) -> Digest:
    """Return the value that replaces the network id in a ticket's puzzle, so that its solution has no other use."""
    return digest("ticket puzzle", network, issuer)
