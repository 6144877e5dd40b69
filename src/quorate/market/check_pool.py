"""The pool of a check: every operator whose recent offer fits the job, awake or not (docs/adr/check.md).

Colluders must not be able to shrink it. So an operator that cannot be asked, because it is too expensive or this node
lacks its offer, stays in the roster as a *silent* entry.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import median_low
from typing import NamedTuple

from quorate.market.offer_book import Listing
from quorate.market.offer_fit import misfit, unwanted
from quorate.model.agreement import NO_OFFER, RosterEntry
from quorate.model.checks import SLEEP_MS_MAX
from quorate.model.job import JobCore
from quorate.model.offer import Prices, prices_of
from quorate.model.units import CLOCK_SKEW_MS_MAX, COHORT_MAX, NodeId


class Absentee(NamedTuple):
    """A provider of the ledger's list for which this node has no valid offer. `last` is the newest one that it has."""

    provider: NodeId
    operator: str
    neighbourhood: str
    reputation: int
    is_asleep: bool
    last: Listing | None

    def get_usable_offer(self, now_ms: int) -> Listing | None:
        """Return the offer under which the ledger lets a sleeper be asked, or None."""
        if self.is_asleep and self.last and now_ms + CLOCK_SKEW_MS_MAX < self.last.offer.expires_ms + SLEEP_MS_MAX:
            return self.last._replace(operator=self.operator, neighbourhood=self.neighbourhood)
        return None

    def may_fit(self, core: JobCore) -> bool:
        """Return whether the provider could run the job, for all that this node knows."""
        if self.provider in (core.node, core.requester) or self.reputation < core.demands.reputation_min:
            return False
        return not unwanted(core.demands, self.operator) and not (self.last and misfit(core, self.last.offer))


class Silent(NamedTuple):
    provider: NodeId
    operator: str
    neighbourhood: str

    @classmethod
    def of(cls, listing: Listing) -> Silent:
        return cls(listing.offer.provider, listing.operator, listing.neighbourhood)


def select_silent(askable: Sequence[Listing], others: Iterable[Silent]) -> list[Silent]:
    """Return one provider of each operator that has none among the `askable`, as far as the roster has room."""
    present = {listing.operator for listing in askable}
    firsts = {one.operator: one for one in sorted(others, reverse=True) if one.operator not in present}
    return sorted(firsts.values())[: COHORT_MAX - len(askable)]


def add_silent_entries(entries: Sequence[RosterEntry], silent: Iterable[Silent]) -> tuple[RosterEntry, ...]:
    """Return the sorted roster with the silent operators, each at the median weight."""
    weight = median_low(entry.weight for entry in entries)
    added = (RosterEntry(NO_OFFER, one.provider, one.operator, one.neighbourhood, weight) for one in silent)
    return tuple(sorted((*entries, *added), key=lambda entry: entry.provider))


def find_highest_prices(listings: Sequence[Listing]) -> Prices:
    tariffs = {listing.offer.prices for listing in listings}
    return prices_of(
        base=max(prices.base_micro for prices in tariffs),
        mega_fuel=max(prices.per_mega_fuel_micro for prices in tariffs),
        minute=max(prices.per_minute_micro for prices in tariffs),
        mebibyte=max(prices.per_mebibyte_micro for prices in tariffs),
    )


def describe_unknown_majority(silent: Sequence[Silent], pool: int) -> str:
    names = ", ".join(sorted(one.operator for one in silent)[:8])
    return (
        f"{len(silent)} of the {pool} operators cannot be asked, because this node has no recent offer of theirs "
        f"({names}); fix: submit the job again when they are online, or name the others with --operators"
    )
