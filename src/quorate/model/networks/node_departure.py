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
    """A node says that its process ends now. The time of its clock shows whether a Hello was sent before or after."""

    now_ms: Count


class AskObligations(Value, frozen=True, tag="ask_obligations"):
    """A node asks the ledger what it is still bound to. The answer repeats `nonce`."""

    network: Hash
    nonce: Bytes32


class Obligation(Part, frozen=True):
    """An open agreement in which the node has to act. `may_cancel`: it made the agreement and has not ended it.
    `sealed_opening`: it is a member whose bond is at stake, and has not shown this opening yet. It may do so after
    `commit_by_ms`."""

    agreement: Hash
    may_cancel: bool
    sealed_opening: SealedOpening
    commit_by_ms: Count


class Obligations(Value, frozen=True, tag="obligations"):
    """The ledger's answer. `agreements` counts the open ones that the node has made or was drawn for. `due` has some of
    them. `offered_ms` is the time of the newest offer of the node that is not withdrawn, or 0. `channels` has some
    of those whose vouchers the node signs or gets. `seats` has the names of the services in which it has a seat."""

    network: Hash
    nonce: Bytes32
    offered_ms: Count
    agreements: Count
    channels: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]
    seats: Annotated[tuple[Word, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]
    due: Annotated[tuple[Obligation, ...], msgspec.Meta(max_length=OBLIGATIONS_MAX)]


class ServiceView(msgspec.Struct, frozen=True):
    """`service` is serving, drained, recovering or left. `jobs_open` also counts jobs that hold the node in reserve."""

    service: str
    jobs_open: Small


class DepartureView(msgspec.Struct, frozen=True):
    """A node that has left stays a `member` while it or its user has money. `free_micro` can be sent now.
    `stake_micro` is their own stake, and what their channels still hold. Stake that is on its way back is free at
    `due_ms`."""

    member: bool
    free_micro: int
    stake_micro: int
    due_ms: int


def bad_backup(why: str) -> BadBackup:
    return BadBackup(why, field="backup", fix="pass a complete file that quorate node backup wrote")
