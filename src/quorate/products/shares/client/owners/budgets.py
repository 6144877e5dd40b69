"""An owner's privacy budgets: one for all its averages, and one for the studies of each table that it has named."""

from __future__ import annotations

import math
from collections.abc import Callable
from itertools import count
from typing import NamedTuple

from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import digest
from quorate.errors import BudgetSpent, InvalidField
from quorate.model.network_membership import check_name
from quorate.model.units import Digest
from quorate.products.shares.client.owners.noise import epsilon_of_all

_LOCK = "the account of epsilon"


class Budget(NamedTuple):
    """The charges that the keyring has under the name `record`, and their `limit`, which `option` sets.

    `table` is empty for averages. `is_refunded` says whether a proposal can no longer get the owner's keys.
    """

    keyring: Keyring
    is_refunded: Callable[[Digest], bool]
    limit: float
    record: str = "epsilon"
    option: str = "--epsilon-budget"
    table: str = ""

    def _list_charges(self) -> dict[Digest, int]:
        proposals = (one for one in self.keyring.proposals_with(self.record) if not self.is_refunded(one))
        return {one: int(self.keyring.paper(one, self.record)) for one in proposals}

    @property
    def spent(self) -> float:
        return epsilon_of_all(charges.values()) if (charges := self._list_charges()) else 0

    def has_charge(self, proposal: Digest) -> bool:
        return self.keyring.has_paper(proposal, self.record)

    def require_room(self, proposal: Digest, epsilon_milli: int) -> None:
        after = epsilon_of_all((self._list_charges() | {proposal: epsilon_milli}).values())
        if not round(after, 3) <= self.limit:
            what = f"study would bring the table {self.table}'s" if self.table else "average would bring your total"
            message = f"this {what} privacy loss (epsilon) to {after:.3g}, which exceeds your budget"
            fix = f"do not join, or increase {self.option}"
            raise BudgetSpent(message, field="epsilon", limit=f"{self.limit:g}", fix=fix)

    def charge(self, proposal: Digest, epsilon_milli: int) -> None:
        """Record a proposal's epsilon, once. Raises BudgetSpent."""
        lock = self.keyring.claim(_LOCK)
        try:
            self.require_room(proposal, epsilon_milli)
            self.keyring.keep_paper(proposal, self.record, b"%d" % epsilon_milli)
        finally:
            lock.release()


def open_table_budget(
    keyring: Keyring, is_refunded: Callable[[Digest], bool], table: str, limit: float | None
) -> Budget:
    """Return the budget of a table. A `limit` stays in force for later studies, even if this one is declined.

    Raises InvalidField for a new name without a limit, so that a misspelt name does not start a fresh budget.
    """
    check_name(table, "protect")
    name = digest("table budget", table.encode())
    number = next(at for at in count() if not keyring.has_paper(name, f"limit-{at}"))  # a record is never rewritten
    last = float(keyring.paper(name, f"limit-{number - 1}")) if number else None
    if limit is None and last is None:
        fix = "correct the name, or for its first study set the total epsilon, as in --table-budget 3"
        raise InvalidField(f"no table named {table} has a privacy budget yet", field="protect", fix=fix)
    if limit is not None and limit != last:
        if not 0 < limit < math.inf:
            raise InvalidField(f"the budget {limit:g} is not positive", field="table-budget", fix="pass one such as 3")
        last = float(keyring.keep_paper(name, f"limit-{number}", repr(float(limit)).encode()))
        if last != limit:  # another process has just stated its own
            return open_table_budget(keyring, is_refunded, table, limit)
    assert last is not None
    return Budget(keyring, is_refunded, last, f"charge-{name.hex()[:32]}", "--table-budget", table)
