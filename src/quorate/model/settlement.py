"""Settlement: the payments from one escrow, and the changes of reputation. This ledger event ends its agreement."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.units import Count, Hash, Job32, Micro, MicroCredits, Ms, Node, Word

Reason = Literal["price", "attempt", "refund", "slash", "deposit", "transfer"]


class Payment(Part, frozen=True):
    """`account` gets `amount_micro` from the escrow. For a slash, the money comes from the stake of `source`; for a
    transfer, from the contract `source`. A contract's id is also its account, which gets deposits."""

    source: Node
    account: Node
    amount_micro: Micro
    reason: Reason


class ReputationEvent(Part, frozen=True):
    """`kind` says what the account did. All but attempted, dissented and cleared change its operator's score. `absent`
    stands for one hour. An account is `cleared` if the jury that had refuted it is refuted in turn,
    with the account's own result. The event `Refuted` then has its new score."""

    account: Node
    kind: Literal["agreed", "attempted", "dissented", "withheld", "equivocated", "refuted", "cleared", "absent"]


class CallSettled(Part, frozen=True):
    """How a call ended. `applied`: the head is now `state` at `version`, and the payments include the deposit and the
    transfers. `read`: the call succeeded and changed nothing. All other calls changed nothing, and their deposits were
    paid back. `failed`: the members agree that the call failed. `conflict`: another call was settled first.
    `unpayable`: the call pays an id that no account has. `unseen`: nobody showed the ledger the outcome. `void`: there
    is no outcome that was accepted and delivered. `state` and `version` are those of the head after the settlement."""

    contract: Hash
    result: Literal["applied", "read", "failed", "conflict", "unpayable", "unseen", "void"]
    state: Hash
    version: Count


class Settlement(Value, frozen=True, tag="settlement"):
    """`verdict` is the digest of the verdict that the ledger computed. `cause` is settle, cancel, expire or force.
    `call` says how the call ended, if the job is one."""

    network: Hash
    agreement: Hash
    job: Job32
    cause: Literal["settle", "cancel", "expire", "force"]
    verdict: Hash
    accepted: bool
    call: CallSettled | None
    payments: Annotated[tuple[Payment, ...], msgspec.Meta(max_length=1024)]
    reputation: Annotated[tuple[ReputationEvent, ...], msgspec.Meta(max_length=1024)]
    height: Count
    time_ms: Ms
    note: Word

    @property
    def paid_micro(self) -> MicroCredits:
        """The sum that members were paid from the escrow: prices and attempt fees, without refunds and bonds."""
        return MicroCredits(sum(item.amount_micro for item in self.payments if item.reason in ("price", "attempt")))
