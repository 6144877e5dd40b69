"""Events that both state machines of a job handle: the requester's and the cohort member's."""

from __future__ import annotations

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import NodeId


class Received(msgspec.Struct, frozen=True):
    """A message from `sender`. `signed` is set if third parties must be able to verify the message too."""

    sender: NodeId
    value: Value
    signed: Signed | None = None

    @property
    def evidence(self) -> Signed:
        """The received message with its sender's signature, which others can verify. Use it only for kinds of message
        that are always signed.
        """
        assert self.signed is not None
        return self.signed


class Settled(msgspec.Struct, frozen=True):
    """The ledger settled the agreement."""

    event: Settlement
    proof: Proven


class TransactionRefused(msgspec.Struct, frozen=True):
    """The ledger refused a transaction of this agreement. `noun` is the transaction's type, and `status` the reason."""

    noun: str
    status: str
    detail: str


class Restarted(msgspec.Struct, frozen=True):
    """This node has restarted. It resends every message that still needs a response."""


class Abandoned(msgspec.Struct, frozen=True):
    """The node's state was restored from a backup. The node may have signed messages after the backup was taken, so it
    must make no further decisions in this job."""
