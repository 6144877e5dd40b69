"""The privacy budget of one table, under the name that its owner gives it. It covers all studies with noise."""

from __future__ import annotations

import math
from collections.abc import Callable

import msgspec

from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import digest
from quorate.errors import BudgetSpent, InvalidField
from quorate.model.network_membership import check_name
from quorate.model.units import Digest
from quorate.products.shares.client.owners.noise import epsilon_of_all


class _Charge(msgspec.Struct, frozen=True):
    """One study's epsilon. The charge with the highest `number` has the `budget` that is in force."""

    number: int
    epsilon_milli: int
    budget: float


class TableBudget:
    """`budget` is the total epsilon that the owner allows, or None for the one that it stated last. `is_refunded` says
    whether a proposal can no longer get this owner's keys."""

    def __init__(
        self, keyring: Keyring, name: str, budget: float | None, is_refunded: Callable[[Digest], bool]
    ) -> None:
        check_name(name, "protect")
        if budget is not None and not 0 < budget < math.inf:
            raise InvalidField(f"the budget {budget:g} is not positive", field="table-budget", fix="pass one such as 3")
        self.name = name
        self._keyring = keyring
        self._step = f"charge-{digest('table budget', name.encode()).hex()[:32]}"
        self._stated = budget
        self._is_refunded = is_refunded

    def _load_charges(self) -> dict[Digest, _Charge]:
        proposals = self._keyring.proposals_with(self._step)
        return {one: msgspec.msgpack.decode(self._keyring.paper(one, self._step), type=_Charge) for one in proposals}

    def _add_up(self, charges: dict[Digest, _Charge]) -> float:
        each = [charge.epsilon_milli for one, charge in charges.items() if not self._is_refunded(one)]
        return epsilon_of_all(each) if each else 0

    @property
    def spent(self) -> float:
        return self._add_up(self._load_charges())

    @property
    def budget(self) -> float:
        """Raises InvalidField for a new name without a budget, so that a misspelt name does not start a fresh one."""
        if self._stated is not None:
            return self._stated
        if not (charges := self._load_charges()):
            fix = "correct the name, or for its first study set the total epsilon, as in --table-budget 3"
            raise InvalidField(f"no table named {self.name} has a privacy budget yet", field="protect", fix=fix)
        return max(charges.values(), key=lambda charge: charge.number).budget

    def charge(self, proposal: Digest, epsilon_milli: int) -> None:
        """Record a study's epsilon, once. Raises BudgetSpent."""
        lock = self._keyring.claim("the account of epsilon")
        try:
            charges = self._load_charges()
            charge = _Charge(len(charges), epsilon_milli, self.budget)
            if not round(after := self._add_up(charges | {proposal: charge}), 6) <= charge.budget:
                message = f"this study would bring the privacy loss (epsilon) of the table {self.name} to {after:.3g}"
                fix = "do not join, ask the proposer for a smaller epsilon, or increase --table-budget"
                raise BudgetSpent(message, field="epsilon", limit=f"{charge.budget:g}", fix=fix)
            self._keyring.keep_paper(proposal, self._step, msgspec.msgpack.encode(charge))
        finally:
            lock.release()
