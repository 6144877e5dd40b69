"""Blobs as the nodes of a network keep them in files, and what they asked each other for. Those of a few kilobytes lie
in the node's store instead."""

from __future__ import annotations

from pathlib import Path

from tests.support.networks.network import Network
from tests.support.transport.capture import read_wire_log

from quorate.adapters.transport.blob_ranges import HEAD_BYTES, RANGE
from quorate.crypto.digests import blob_digest
from quorate.node.roles.provider.blob_access import name_loan
from quorate.node.transfers.blob_fetcher import RANGE_BYTES


def asked_for(network: Network, name: str, digest: bytes, after: int = 0) -> list[int]:
    """The offsets at which a node asked its peers for this blob, in order; `after` leaves out earlier payloads."""
    offsets = []
    names = (digest, name_loan(network.ids["node"], digest))  # other members are asked by the second one
    for payload in read_wire_log(network.home / name / "wire.log")[after:]:
        if len(payload) == HEAD_BYTES + RANGE.size:
            wanted, offset, size = RANGE.unpack_from(payload, HEAD_BYTES)
            if wanted in names and size > 1:  # a question for one byte only looks for holders
                offsets.append(offset)
    return offsets


def times_asked(network: Network, name: str, blob: bytes) -> set[int]:
    """How often a node asked for the ranges of this blob. A late range is asked of another holder too. Questions beyond
    the end do not count: the node cannot know the length, and their answers are empty."""
    offsets = asked_for(network, name, blob_digest(blob))
    return {offsets.count(offset) for offset in range(0, len(blob), RANGE_BYTES)}


def blob_path(network: Network, name: str, digest: bytes) -> Path:
    return network.home / name / "blobs" / digest.hex()[:2] / digest.hex()[2:]


def spoil(path: Path, at: int | None = None) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2 if at is None else at] ^= 1
    path.write_bytes(bytes(data))
