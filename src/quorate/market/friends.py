"""Tracks which nodes get free service or credit at a provider, and their debts (docs/adr/market.md).

Only the operator's rules grant free service or credit. A friend with credit may vouch for its own friends, each of
which then gets a tenth of that credit. Their debts count against the credit of this guarantor, and become its own debt
after `DUE_MS`. So the provider never risks more than the sum of the credits that its operator has granted.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from quorate.model.units import DAY_MS, NodeId

VOUCHED_ONE_IN = 10
DUE_MS = 30 * DAY_MS


class FriendRule(msgspec.Struct, frozen=True):
    """The operator's rule for one friend. With `vouch`, this node guarantees that friend's debts at other providers."""

    free: bool
    credit_micro: int
    vouch: bool = False

    @property
    def gives(self) -> bool:
        return self.free or self.credit_micro > 0


class Debt(msgspec.Struct, frozen=True):
    """A node's debt, its start time and its guarantor. Once the node has defaulted, nobody can vouch for it again."""

    owed_micro: int = 0
    since_ms: int = 0
    guarantor: NodeId | None = None
    has_defaulted: bool = False


class Circle(msgspec.Struct, frozen=True):
    """A node's friend rules and the debts owed to it. `vouched` lists the nodes for which each friend vouches."""

    rules: dict[NodeId, FriendRule] = {}
    debts: dict[NodeId, Debt] = {}
    vouched: dict[NodeId, tuple[NodeId, ...]] = {}


class Favour(NamedTuple):
    """The service that a node is entitled to: free, or else on credit up to a remaining `left_micro`."""

    is_free: bool
    left_micro: int


def guarantor_of(circle: Circle, node: NodeId) -> NodeId | None:
    """Return the friend on whose credit `node` may buy, or None. The guarantor does not change while `node` has a
    debt."""
    debt = circle.debts.get(node, Debt())
    if (node in circle.rules and circle.rules[node].gives) or debt.has_defaulted:
        return None
    backers = [
        friend for friend, rule in circle.rules.items() if rule.credit_micro and node in circle.vouched.get(friend, ())
    ]
    if debt.owed_micro:
        return debt.guarantor if debt.guarantor in backers else None
    return max(backers, key=lambda friend: (circle.rules[friend].credit_micro, friend), default=None)


def favour_of(circle: Circle, node: NodeId, under_way: Mapping[NodeId, int]) -> Favour | None:
    """Return the free service or remaining credit of `node`, or None if it is entitled to neither.

    `under_way` has, for each node, the most that its running jobs can still cost.
    """
    rule, guarantor = circle.rules.get(node), guarantor_of(circle, node)
    if rule is not None and rule.gives:
        return Favour(rule.free, _credit_left(circle, node, under_way))
    if guarantor is None:
        return None
    tenth = circle.rules[guarantor].credit_micro // VOUCHED_ONE_IN
    own_left = tenth - circle.debts.get(node, Debt()).owed_micro - under_way.get(node, 0)
    return Favour(False, max(0, min(own_left, _credit_left(circle, guarantor, under_way))))


def _credit_left(circle: Circle, friend: NodeId, under_way: Mapping[NodeId, int]) -> int:
    owed = sum(debt.owed_micro for node, debt in circle.debts.items() if friend in (node, debt.guarantor))
    running = sum(most for node, most in under_way.items() if friend in (node, guarantor_of(circle, node)))
    return max(0, circle.rules[friend].credit_micro - owed - running)


def charged(circle: Circle, node: NodeId, guarantor: NodeId | None, price_micro: int, now_ms: int) -> Circle:
    """Return the circle with a job's price added to the debt of `node`. `guarantor` is the friend that vouched for
    `node` when the job was accepted."""
    debt = circle.debts.get(node, Debt())
    if not debt.owed_micro:
        debt = replace(debt, since_ms=now_ms, guarantor=guarantor)
    return _with_debt(circle, node, replace(debt, owed_micro=debt.owed_micro + price_micro))


def repaid(circle: Circle, node: NodeId, amount_micro: int) -> Circle:
    debt = circle.debts[node]
    return _with_debt(circle, node, replace(debt, owed_micro=debt.owed_micro - amount_micro))


def with_defaults(circle: Circle, now_ms: int) -> Circle:
    """Return the circle with each overdue debt transferred to its guarantor."""
    for node, debt in sorted(circle.debts.items()):
        if debt.guarantor is not None and now_ms >= debt.since_ms + DUE_MS:
            circle = _with_debt(circle, node, Debt(has_defaulted=True))
            circle = charged(circle, debt.guarantor, None, debt.owed_micro, debt.since_ms + DUE_MS)
    return circle


def _with_debt(circle: Circle, node: NodeId, debt: Debt) -> Circle:
    others = {other: kept for other, kept in circle.debts.items() if other != node}
    return replace(circle, debts=others | ({node: debt} if debt.owed_micro or debt.has_defaulted else {}))
