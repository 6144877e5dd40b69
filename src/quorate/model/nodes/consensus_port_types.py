"""The types between a consensus engine and the ledger (`ports.Application`). None travels between nodes."""

from __future__ import annotations

from typing import NamedTuple


class Voter(NamedTuple):
    """The public key with which an engine votes. Power 0 takes its vote away."""

    key: bytes
    power: int


class Extension(NamedTuple):
    """What a voter has added to its vote. `address` is the first 20 bytes of the SHA-256 of its key."""

    address: bytes
    data: bytes


class Proposal(NamedTuple):
    """A block of the engine. `offenders` has the addresses of voters against which the engine has checked evidence."""

    height: int
    time_ms: int
    hash: bytes
    entries: tuple[bytes, ...]
    offenders: tuple[bytes, ...] = ()


class Agreed(NamedTuple):
    """The hash of the ledger after the engine's block `height`. `changes` hold from block `height` + 2."""

    height: int
    hash: bytes
    changes: tuple[Voter, ...] = ()


class SnapshotOffer(NamedTuple):
    """A snapshot after the engine's block `height`."""

    height: int
    chunks: int
    hash: bytes
    metadata: bytes
