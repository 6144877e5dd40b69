"""Settlement: the payments from one escrow, and the changes of reputation. This ledger event ends its agreement."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.units import Count, Hash, Job32, Micro, MicroCredits, Ms, Node, Word

Reason = Literal["price", "attempt", "refund", "slash", "deposit", "transfer"]


class Payment(Part, frozen=True):
    """A payment of `amount_micro` from the escrow to `account`. For a slash, the money comes from the stake of
    `source`; for a transfer, from the contract `source`. Deposits go to a contract's account, which is its id."""

    source: Node
    account: Node
    amount_micro: Micro
    reason: Reason


class ReputationEvent(Part, frozen=True):
    """A record of an account's behaviour. Every `kind` except attempted, dissented and cleared changes its operator's
    score. Each `absent` counts one hour. An account is `cleared` if a second jury overturns the jury that refuted it
    and confirms the account's result. The event `Refuted` then carries the new score."""

    account: Node
    kind: Literal["agreed", "attempted", "dissented", "withheld", "equivocated", "refuted", "cleared", "absent"]


class CallSettled(Part, frozen=True):
    """How a contract call ended. `state` and `version` are those of the contract's *head*, its newest state,
    afterwards.

    `applied`: the head has advanced, and the payments include the deposit and the transfers. `read`: the call succeeded
    and changed nothing. The other results change nothing and refund the deposit. `failed`: the members agree that the
    call failed. `conflict`: another call was settled first. `unpayable`: the call pays an id that no account has.
    `unseen`: the outcome was not posted to the ledger. `void`: no outcome was accepted and delivered.
    """

    contract: Hash
    result: Literal["applied", "read", "failed", "conflict", "unpayable", "unseen", "void"]
    state: Hash
    version: Count


class Settlement(Value, frozen=True, tag="settlement"):
    """Ledger event: an agreement was settled. `verdict` is the digest of the verdict that the ledger computed. `call`
    is set for a contract call, and describes how it ended."""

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
