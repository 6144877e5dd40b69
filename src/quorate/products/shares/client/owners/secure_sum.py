"""Implements the `SecureSum` interface with a proposal for an average. No number is rounded or scaled down."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from fractions import Fraction

from quorate.errors import BadProposal, OwnerRange, RevealingPlan
from quorate.model.users.grant import did_of
from quorate.products.shares.client.owners.inputs import OR_ASK
from quorate.products.shares.client.owners.join import Joiner

EXACT_DIGITS = 15
"""A vector is converted to floats before it is shared. They represent this many decimal digits exactly."""


class ExactAverage:
    """One owner's side of an average. Raises RevealingPlan or BadProposal for any other kind of proposal."""

    def __init__(self, joiner: Joiner) -> None:
        work, fix = joiner.work, "ask the proposer for quorate shares propose average, with --range"
        if not work.is_average:
            raise RevealingPlan(
                "the proposal computes more than the sum of one vector per owner", field="into", fix=fix
            )
        if work.sheet.clip:
            raise BadProposal("the proposal would scale your numbers down (--clip)", field="into", fix=fix)
        self._joiner = joiner
        self._column = work.columns[0]
        if max(-self._column.low, self._column.high) > 10**EXACT_DIGITS:
            reason = (
                f"the proposed range and decimal places need more than {EXACT_DIGITS} digits, so they are not exact"
            )
            raise BadProposal(reason, field="into", fix="ask the proposer for a narrower --range or fewer --places")
        self.proposal = joiner.reading.id
        self.recipient = did_of(work.proposal.proposer)
        self.owners = {owner.name: owner.account.hex()[:16] for owner in work.proposal.owners}
        self.least = work.proposal.least
        self.operators = work.proposal.operators
        self.lines = joiner.reading.lines

    def check(self, numbers: Sequence[Decimal]) -> None:
        self._joiner.check(self._convert_numbers(numbers))

    def contribute(self, numbers: Sequence[Decimal]) -> None:
        self._joiner.join(self._convert_numbers(numbers))

    async def release_keys(self, wait_s: float, waiting: Callable[[], None]) -> str:
        return await self._joiner.keys_when_drawn(wait_s, waiting)

    def _convert_numbers(self, numbers: Sequence[Decimal]) -> list[float]:
        column = self._column
        for position, number in enumerate(numbers, 1):
            scaled = Fraction(number) * 10**column.places
            if scaled.denominator != 1:
                reason = "has more decimal places than the proposal keeps"
            elif not column.low <= scaled <= column.high:
                reason = "is outside the proposed range"
            else:
                continue
            fix = f"refuse the request, {OR_ASK}"
            raise OwnerRange(f"the value {number} {reason}", field=f"number {position}", limit=str(column), fix=fix)
        return [float(number) for number in numbers]
