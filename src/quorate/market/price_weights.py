"""Lowers the weight in the draw of a provider that charges more than the median (docs/adr/market.md).

The weight is multiplied by (median price / own price) squared. So twice the price gets a quarter of the jobs, and half
of the money. The factor is at most 1, or else colluders could fill a cohort by offering low prices.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.market.offer_book import Listing
from quorate.market.pricing import Meter, meter_of, price, price_at_most
from quorate.model.job import Job, JobCore
from quorate.model.offer import Prices
from quorate.model.units import NodeId

FULL_PPM = 1_000_000
"""The factor of a provider that charges at most the median, in parts per million."""
DEAR_BELOW_PPM = 900_000
"""A provider with a lower factor charges over 5 % more than the median. It gets no extra jobs for being idle, because
the draw keeps it idle on purpose. Smaller price differences must not stop a batch from being spread evenly."""


def compute_price_factors(job: Job, listings: Sequence[Listing]) -> dict[NodeId, int]:
    """Return the factor for the weight of each provider, in parts per million. The offers are priced for the job.

    Each of the amounts of `_list_costs` is compared with its own median, and the lowest factor counts. So a provider
    cannot hide one high part of its price behind another.
    """
    meter = meter_of(job)
    costs = [_list_costs(listing.offer.prices, job.core, meter) for listing in listings]
    factors = {listing.offer.provider: FULL_PPM for listing in listings}
    for amounts in zip(*costs, strict=True):
        median = _find_median(listings, amounts)
        for listing, amount in zip(listings, amounts, strict=True):
            if amount > median:
                provider = listing.offer.provider
                factors[provider] = min(factors[provider], FULL_PPM * median**2 // amount**2)
    return factors


def _list_costs(prices: Prices, core: JobCore, meter: Meter) -> tuple[int, int, int]:
    """Return the most and the least that the job can cost at these prices, and the least with an attempt fee."""
    least = price(prices, core.fuel_least, min(1, meter.seconds_max), meter.input_bytes, meter.is_proved)
    return price_at_most(prices, core.fuel_most, meter), least, least + prices.attempt_micro


def _find_median(listings: Sequence[Listing], amounts: Sequence[int]) -> int:
    """Return the median of the operators' prices. Each operator counts once, however many offers it has.

    This is the upper median, because half of the operators may charge nothing.
    """
    highest: dict[str, int] = {}
    for listing, amount in zip(listings, amounts, strict=True):
        highest[listing.operator] = max(amount, highest.get(listing.operator, 0))
    return sorted(highest.values())[len(highest) // 2]
