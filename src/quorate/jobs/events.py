"""Events that both machines of a job understand: the one on the requester's node and the member's lease."""

from __future__ import annotations

import msgspec

from quorate.model.codec import Value
from quorate.model.settlement import Settlement
from quorate.model.signed_statements import Proven, Signed
from quorate.model.units import NodeId


class Received(msgspec.Struct, frozen=True):
    """A message of `sender`. `signed` is there if others have to believe the message too."""

    sender: NodeId
    value: Value
    signed: Signed | None = None

    @property
    def evidence(self) -> Signed:
        assert self.signed is not None
        return self.signed


class Settled(msgspec.Struct, frozen=True):
    """The ledger settled the agreement."""

    event: Settlement
    proof: Proven


class TransactionRefused(msgspec.Struct, frozen=True):
    """The ledger refused a transaction of this agreement."""

    noun: str
    status: str
    detail: str


class Restarted(msgspec.Struct, frozen=True):
    """This node has restarted. It repeats every message that still needs an answer."""


class Abandoned(msgspec.Struct, frozen=True):
    """The state comes from a backup. The node may have signed more since, so it must decide nothing in this job."""
