"""Assignment: asks one member to run the job in one round, with the input key wrapped for this member. Also the small
messages around it (protocol message 5)."""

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
    """Signed by the requester's node. `cohort` is a salted digest of the members that were drawn for the round. `wrap`
    is the wrapped input key, and empty for a public job."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    cohort: Hash
    wrap: WrapBytes


class Brief(Value, frozen=True, tag="brief"):
    """Everything that a member needs to check its assignment: the signed job and agreement, the proof of the escrow,
    and the roster. If a channel pays, `escrow` proves its opening, and `offer` is the one in the roster: the member
    works out its pay from it."""

    job: Signed
    agreement: Signed
    escrow: Proven
    roster: Roster
    offer: Offer | None


class Ack(Value, frozen=True, tag="ack"):
    """The member has received the assignment. It measures the run time with its own monotonic clock. If it will not run
    the job, `refusal` says why."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    assignment: Hash
    refusal: Word


class Started(Value, frozen=True, tag="started"):
    """The member has fetched and checked everything, and the guest runs. This ends the transfer clock and starts the
    run clock. With `is_repeating`, the member is past the time limit, because it repeats a crashed run to find its
    bill."""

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
    """The member's answer to a cancellation. `started` says whether its guest had started. The member then earns the
    attempt fee, or the price of its `use`. The requester's node gets this answer only after the guest has stopped."""

    network: Hash
    agreement: Hash
    member: Node
    started: bool
    use: Annotated[RunUse | None, Since(10)] = None
