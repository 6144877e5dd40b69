"""What a provider reports to its operator about the jobs that it has run, and what they have paid."""

from typing import Literal

import msgspec

WorkOutcome = Literal[
    "open", "paid", "billed", "attempt_fee", "lost_place", "cancelled", "outvoted", "no_result", "gave_up", "unknown"
]
UNPAID: tuple[WorkOutcome, ...] = ("lost_place", "cancelled", "outvoted", "no_result", "gave_up")


class WorkView(msgspec.Struct, frozen=True, gc=False):
    """One job that the provider accepted at `accepted_ms`. Its program ran for `duration_ms`, without the wait for a
    slot. `pay_micro` is what the ledger has paid, before the network's fee. If the `outcome` is `billed`, it is what a
    payment channel owes for the run. `detail` says why the provider gave up. `number` counts the provider's runs."""

    number: int
    job: str
    accepted_ms: int
    outcome: WorkOutcome = "open"
    duration_ms: int = 0
    pay_micro: int = 0
    detail: str = ""


class WorkTotal(msgspec.Struct, frozen=True):
    """The sums of all runs with one `outcome`."""

    outcome: WorkOutcome
    runs: int = 0
    duration_ms: int = 0
    pay_micro: int = 0


class EarningsView(msgspec.Struct, frozen=True):
    """A page of the `runs` of the provider `node`, newest first, and the cursor of the `next` page, or 0.

    The sums cover every run that the provider has recorded, including those that it no longer lists. `earned_micro` was
    paid by the ledger, and `billed_micro` was billed to payment channels. Unpaid runs have earned nothing.
    """

    node: str
    earned_micro: int
    billed_micro: int
    unpaid_runs: int
    unpaid_ms: int
    totals: tuple[WorkTotal, ...]
    runs: tuple[WorkView, ...]
    next: int
