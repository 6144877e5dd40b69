"""The types passed between a consensus engine and the ledger (`ports.Application`), never between nodes."""

from __future__ import annotations

from typing import NamedTuple


class Voter(NamedTuple):
    """The public key with which a validator's engine votes, and its voting power. Power 0 removes the voter."""

    key: bytes
    power: int


class Extension(NamedTuple):
    """Data that a voter has attached to its vote. `address` is the first 20 bytes of the SHA-256 of its key."""

    address: bytes
    data: bytes


class Proposal(NamedTuple):
    """A block from the engine. `offenders` has the addresses of voters whose misbehaviour the engine has verified."""

    height: int
    time_ms: int
    hash: bytes
    entries: tuple[bytes, ...]
    offenders: tuple[bytes, ...] = ()


class Agreed(NamedTuple):
    """The hash of the ledger after the engine's block `height`. `changes` apply from block `height` + 2."""

    height: int
    hash: bytes
    changes: tuple[Voter, ...] = ()


class SnapshotOffer(NamedTuple):
    """A snapshot after the engine's block `height`."""

    height: int
    chunks: int
    hash: bytes
    metadata: bytes
