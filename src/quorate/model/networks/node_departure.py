"""The messages of a node that stops, leaves the network, or was restored from a backup (docs/adr/networks.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.errors import BadBackup
from quorate.model.serialization.codec import Part, Value
from quorate.model.transaction import SealedOpening
from quorate.model.units import Bytes32, Count, Hash, Small, Word

OBLIGATIONS_MAX = 128


class Goodbye(Value, frozen=True, tag="goodbye"):
    """A node's notice that its process is exiting. `now_ms` orders it against the same node's `Hello` messages."""

    now_ms: Count


class AskObligations(Value, frozen=True, tag="ask_obligations"):
    """A node's request to the ledger for its open obligations. The response repeats `nonce`."""

    network: Hash
    nonce: Bytes32


class Obligation(Part, frozen=True):
    """An open agreement in which the node has to act. `may_cancel` means that the node made the agreement and has not
    ended it. `sealed_opening` is the ledger's encrypted backup of an opening. It is set if the node is a member whose
    bond is at stake, and has not yet revealed this opening. It may do so after `commit_by_ms`."""

    agreement: Hash
    may_cancel: bool
    sealed_opening: SealedOpening
    commit_by_ms: Count


class Obligations(Value, frozen=True, tag="obligations"):
    """The response to `AskObligations`. `agreements` counts the open agreements that the node made or was drawn for,
    and `due` lists some of them. `offered_ms` is the time of its newest offer that is not withdrawn, or 0. `channels`
    lists some of its payment channels. `seats` names the services of which it hosts a replica."""

    network: Hash
    nonce: Bytes32
    offered_ms: Count
    agreements: Count
    channels: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]
    seats: Annotated[tuple[Word, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]
    due: Annotated[tuple[Obligation, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]


class ServiceView(msgspec.Struct, frozen=True):
    """A node's state: serving, drained, recovering or left. `jobs_open` includes jobs that have it as a reserve."""

    service: str
    jobs_open: Small


class DepartureView(msgspec.Struct, frozen=True):
    """The money of a node that has left, and of its user. The node stays a `member` while either has money.
    `free_micro` can be sent now. `stake_micro` is their own stake plus the money in their channels. Stake that is being
    withdrawn is free at `due_ms`."""

    member: bool
    free_micro: int
    stake_micro: int
    due_ms: int


def bad_backup(why: str) -> BadBackup:
    return BadBackup(why, field="backup", fix="pass a complete file that quorate node backup wrote")
