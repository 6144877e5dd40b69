"""The assignment, which orders one member to run the job in one round and carries the input key wrapped for that
member, and the small messages that go with it (protocol message 5)."""

from typing import Annotated

from quorate.model.agreement import Roster
from quorate.model.offer import Offer
from quorate.model.protocols import Since
from quorate.model.runs.run_use import RunUse
from quorate.model.serialization.codec import Value
from quorate.model.shares.mpc_owners import WrapBytes
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import Count, Hash, Node, Word


class Assignment(Value, frozen=True, tag="assignment"):
    """An order to one member to run the job, signed by the requester's node. `cohort` is a salted digest of the members
    that were drawn for the round. `wrap` is the wrapped input key, and is empty for a public job."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    cohort: Hash
    wrap: WrapBytes


class Brief(Value, frozen=True, tag="brief"):
    """Everything that a member needs to check its assignment: the signed job and agreement, the proof of the escrow,
    and the roster. If a payment channel pays, `escrow` proves that the channel was opened, and `offer` is the member's
    offer in the roster, from which the member computes its pay."""

    job: Signed
    agreement: Signed
    escrow: Proven
    roster: Roster
    offer: Offer | None


class Ack(Value, frozen=True, tag="ack"):
    """A member's acknowledgement of its assignment. The member measures the run time with its own monotonic clock. If
    it will not run the job, `refusal` gives the reason."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    assignment: Hash
    refusal: Word


class Started(Value, frozen=True, tag="started"):
    """A member's notice that it has fetched and checked everything and started the guest. The transfer timeout ends and
    the run timeout begins. `is_repeating` means that the member is past the time limit, because it is repeating a
    crashed run to compute its bill."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    is_repeating: Annotated[bool, Since(13)] = False


class CancelOrder(Value, frozen=True, tag="cancel_order"):
    """The requester's node orders the member to stop the guest."""

    network: Hash
    agreement: Hash


class CancelAck(Value, frozen=True, tag="cancel_ack"):
    """A member's response to a cancellation, sent only after the guest has stopped. If the guest had `started`, the
    member earns the attempt fee, or the price of its `use`."""

    network: Hash
    agreement: Hash
    member: Node
    started: bool
    use: Annotated[RunUse | None, Since(10)] = None
