"""Lets a provider work for its friends: for free, or on credit at its standing prices."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import NamedTuple

from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseState
from quorate.market.amount_formatting import in_credits
from quorate.market.friends import charged, favour_of, guarantor_of
from quorate.market.pricing import billed, job_price_at_most, meter_of, price, prices_for
from quorate.model.offer import Offer, Prices
from quorate.model.runs.trap import is_votable
from quorate.model.units import NodeId
from quorate.node.friends import Friends
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node


class _OnCredit(NamedTuple):
    guarantor: NodeId | None  # the friend on whose credit the buyer pays
    prices: Prices
    most_micro: int


class FriendSales:
    """Checks and bills the jobs of friends. `standing` returns the provider's public offer."""

    def __init__(self, node: Node, leases: Mapping[bytes, LeaseState], standing: Callable[[], Offer]) -> None:
        self.friends = node.part(Friends)
        self.friends.under_way = self._under_way
        self._node, self._leases, self._standing = node, leases, standing
        self._on_credit: dict[bytes, _OnCredit] = {}

    def _under_way(self) -> dict[NodeId, int]:
        leases, totals = self._leases, Counter[NodeId]()
        self._on_credit = {k: job for k, job in self._on_credit.items() if k in leases and lease.is_at_work(leases[k])}
        for key, job in self._on_credit.items():
            totals[leases[key].node] += job.most_micro
        return totals

    def refusal(self, node: NodeId, most_micro: int) -> str:
        """Return why `node` may not run a job worth up to `most_micro` as a friend, or "" if it may."""
        favour = favour_of(self.friends.circle, node, self._under_way())
        if favour is None:
            return "its operator has not named your node as a friend"
        if not favour.is_free and most_micro > favour.left_micro:
            left = f"you have {in_credits(favour.left_micro)} left there"
            return f"{left}, and the job may cost {in_credits(most_micro)}: lower its --budget"
        return ""

    def take(self, state: LeaseState) -> str:
        """Check the credit for an assignment, as one offer may serve many jobs, and reserve it. Return any refusal."""
        buy, circle = state.job.core.buy, self.friends.circle
        if buy is None or buy.way != "friend":
            return ""
        prices = prices_for(state.job.core, self._standing())
        max_micro = job_price_at_most(prices, state.job)
        refusal = self.refusal(state.node, max_micro)
        if not refusal and not (state.node in circle.rules and circle.rules[state.node].free):
            self._on_credit[state.agreement_id] = _OnCredit(guarantor_of(circle, state.node), prices, max_micro)
        return refusal

    def ran(self, state: LeaseState, turn: Turn) -> None:
        """Record the debt in the same turn that saves the claim, so that a restart neither loses nor doubles it."""
        job = self._on_credit.pop(state.agreement_id, None)
        if job is None or state.body is None or not is_votable(state.body.vote.status):
            return
        price_micro = min(job.most_micro, price(job.prices, *billed([state.body], meter_of(state.job))))
        now_ms = self._node.ports.clock.now_ms()
        self.friends.change(charged(self.friends.circle, state.node, job.guarantor, price_micro, now_ms), turn)
        self.friends.send_tab(state.node, turn)
