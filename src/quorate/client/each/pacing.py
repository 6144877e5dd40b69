"""Decides whether the next job of a list of runs may start, and how much of the user's budget it gets."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import msgspec

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.client.batches.records import Batch
from quorate.client.batches.terms import compute_most_micro, limit_price
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import CONFIRM, Fitted
from quorate.client.each.run_work import ARRAY_FUEL
from quorate.client.functions.pacer import Pacer
from quorate.model.demands import Proof
from quorate.model.units import MicroCredits
from quorate.verify.methods import uses_check

PRICE_MARGIN = 16
"""A job's share of the budget also limits its fuel, so the share is at least this multiple of the highest price yet."""
SHARE_MARGIN = 2
"""A share of the budget that is this multiple of a job's highest price leaves its fuel as it is."""
ARRAY_FUEL_MAX = 8 * ARRAY_FUEL
"""Runs share a job because earlier ones were short. If they are long after all, this limit ends the job within about a
minute, and each gets its own job with its full limits."""


class Pacing:
    """The rules for jobs that together cost at most `budget_micro`, of which `spent_micro` is paid already.

    In the methods, `held_micro` is the most that the jobs under way can still cost.
    """

    pacer: Pacer | None = None
    """The rules for the number of jobs and for new draws, if they differ from those of a command that waits."""

    def __init__(
        self, budget_micro: int | None, spent_micro: int, announce: Callable[[Fitted], None] | None = None
    ) -> None:
        self.budget_micro = budget_micro
        self._spent_micro = spent_micro
        self._dearest_micro = 0
        self._announce = announce

    def add_price(self, price_micro: int) -> None:
        self._spent_micro += price_micro
        self._dearest_micro = max(self._dearest_micro, price_micro)

    def is_wanted(self) -> bool:
        return True

    def has_share(self, held_micro: int) -> bool:
        """Return whether enough of the budget is free for another job beside those under way."""
        if self.budget_micro is None:
            return True
        return self.budget_micro - self._spent_micro - held_micro >= self._find_least_share_micro()

    def fit(self, compute: Quorate, draft: Draft, held_micro: int, jobs: int) -> Fitted:
        """Fit one of this many `jobs` that are about to start, and that share what is left of the budget."""
        if self.budget_micro is not None:
            left_micro = self.budget_micro - self._spent_micro - held_micro
            share_micro = min(left_micro, max(left_micro // jobs, self._find_least_share_micro()))
            draft = replace(draft, budget_micro=MicroCredits(max(1, share_micro)))
            if uses_check(draft.proof):  # only a named budget gets no spare for a dispute
                draft = replace(draft, hold="named", spare_micro=0)
        fitted = compute.fit(draft)
        if fitted.quote.error == errors.UnaffordableJob.__name__ and self.budget_micro is not None:
            message = "the budget, which is for all runs together, does not cover the next job"
            raise errors.UnaffordableJob(message, field="budget", fix="run it again with a higher --budget")
        if fitted.quote.error:
            raise error_named(fitted.quote.error, fitted.quote.detail)
        return fitted

    def begin_job(self, fitted: Fitted) -> int:
        """Note that this job is about to be submitted, and return how much of the budget it holds until it ends."""
        if self._announce:
            self._announce(fitted)
            self._announce = None
        return fitted.draft.budget_micro + fitted.draft.spare_micro

    def _find_least_share_micro(self) -> int:
        """Return the part of the budget that a job needs. Until a price is known, that is all of it."""
        return PRICE_MARGIN * self._dearest_micro or self.budget_micro or 0


class BatchPacing(Pacing):
    """The rules for a batch, which also keeps the proof and the highest price that `submit` has printed."""

    def __init__(self, batch: Batch, run_ms: int, is_wanted: Callable[[], bool]) -> None:
        self._order = order = batch.read_order()
        payments = batch.read_payments().values()
        super().__init__(order.most_micro if order.has_budget else None, sum(payments))
        self.pacer: Pacer = Pacer(order.proof, run_ms, order.operators)
        self.is_short_of_credits = False
        self._dearest_micro = max(payments, default=0)
        self._is_wanted = is_wanted

    def is_wanted(self) -> bool:
        return self._is_wanted()

    def fit(self, compute: Quorate, draft: Draft, held_micro: int, jobs: int) -> Fitted:
        if draft.elements > 1 and "fuel" in draft.left_open:
            fuel = min(draft.limits.fuel, ARRAY_FUEL_MAX // draft.elements)
            draft = replace(draft, limits=msgspec.structs.replace(draft.limits, fuel=fuel))
        # Left open, the vote would follow the providers that are online, and a shrunk pool would get a weaker one.
        draft = replace(draft, proof=self._choose_proof(draft), left_open=draft.left_open - {"proof"}, is_placed=True)
        fitted = super().fit(compute, draft, held_micro, jobs)
        self.pacer.observe_quote(fitted.quote)
        self.is_short_of_credits = fitted.draft.hold == "shrunk"
        left_micro = self._order.most_micro - self._spent_micro - held_micro
        most_micro = compute_most_micro(fitted)
        if uses_check(draft.proof) and not held_micro:  # no job will return credits, so it does with a smaller spare
            most_micro = min(most_micro, max(left_micro, fitted.quote.escrow_micro))
        fitted = fitted._replace(draft=limit_price(fitted.draft, most_micro))
        if most_micro > left_micro:
            message = "the next job could take the batch above its highest price"
            raise errors.UnaffordableJob(message, field="budget", fix="submit it again with a higher --budget")
        if draft.elements == 1:
            self._require_enough_fuel(fitted)
        return fitted

    def begin_job(self, fitted: Fitted) -> int:
        return compute_most_micro(fitted)

    def _choose_proof(self, draft: Draft) -> Proof:
        """Return the batch's proof. The default vote of an earlier release becomes a check, because the odds that were
        printed for it relied on rules that no longer exist."""
        order = self._order
        is_default = "proof" in draft.left_open and "proof" not in order.options
        can_be_checked = not (draft.privacy or draft.buy or draft.demands.bond_micro)
        if order.has_former_vote and is_default and can_be_checked:
            return msgspec.structs.replace(CONFIRM, replicas=min(CONFIRM.replicas, order.proof.replicas))
        return order.proof

    def _require_enough_fuel(self, fitted: Fitted) -> None:
        """Raise UnaffordableJob if the money that is left buys less fuel than an earlier job has used. Such a job would
        probably be paid for, and fail."""
        if "fuel" not in fitted.draft.left_open or fitted.quote.most_micro >= self._dearest_micro:
            return
        if self.is_short_of_credits:
            fix = "add credits to your account, and submit the batch again"
            raise errors.UnaffordableJob("your balance does not cover the next run", field="balance", fix=fix)
        if self.budget_micro is not None and fitted.draft.budget_micro < self._find_least_share_micro():
            fix = "submit it again with a higher --budget"
            raise errors.UnaffordableJob("the rest of the budget does not cover the next run", field="budget", fix=fix)

    def _find_least_share_micro(self) -> int:
        """Return no more than a job can use, so that long runs need not wait for each other to learn their price."""
        share_micro = super()._find_least_share_micro()
        return min(share_micro, SHARE_MARGIN * self._order.run_most_micro or share_micro)
