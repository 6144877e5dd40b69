"""The pages of providers and of their prices. A `Care` is an item that needs the user's attention."""

from __future__ import annotations

from statistics import median_low

from quorate.client.formatting.rates import rates
from quorate.client.formatting.units import age, money, plural, short
from quorate.dashboard.page import Care, Headline, Page, PageRequest
from quorate.market.pricing import price
from quorate.model.offer import prices_of
from quorate.model.responses.monitoring_views import ProviderList, ProviderView

CARE_MAX = 5  # the most providers that are listed as needing attention
FUELS = {"Run of 1 billion": 10**9, "Run of 100 billion": 10**11}
"""The amounts of fuel for which prices are compared."""
NOBODY = Headline("bad", "No provider is ready", "No job can run. Run quorate node status on a provider's machine.")


async def providers(request: PageRequest) -> Page:
    listed = await request.client.providers()
    return Page("providers", readiness(listed), {"providers": listed.providers}, care(listed))


async def prices(request: PageRequest) -> Page:
    listed, counts = await request.client.providers(), await request.client.counts(per="hour", last=24)
    ready, median = offers(listed), median_price(listed)
    more = f"That is the median of {plural(len(ready), 'offer')}. Instructions cost extra, and each provider is paid."
    headline = Headline("good", f"A run has a base price of {money(median)}", more) if ready else NOBODY
    runs = {
        one.node: [
            price(prices_of(one.base_micro, one.per_mega_fuel_micro, one.attempt_micro), fuel)
            for fuel in FUELS.values()
        ]
        for one in ready
    }
    sold = [(function, one, rates(function.prices)) for one in ready for function in one.functions]
    facts = {"offers": ready, "median": median, "runs": runs, "fuels": FUELS, "counts": counts}
    facts |= {"sold": sorted(sold, key=lambda row: row[0].name), "market": await request.client.market()}
    return Page("prices", headline, facts)


def offers(listed: ProviderList) -> list[ProviderView]:
    """Return the providers that accept jobs, the cheapest first."""
    return sorted((one for one in listed.providers if one.state == "ready"), key=lambda one: one.base_micro)


def median_price(listed: ProviderList) -> int:
    return median_low([one.base_micro for one in offers(listed)] or [0])


def readiness(listed: ProviderList) -> Headline:
    ready, silent = offers(listed), sum(one.state == "silent" for one in listed.providers)
    if not ready:
        return NOBODY
    count = silent or len(ready)
    subject = f"{count} of {plural(len(listed.providers), 'provider')} {'is' if count == 1 else 'are'}"
    more = f"Jobs can use {plural(sum(one.slots for one in ready), 'worker')}"
    more += f" of {plural(len({one.operator for one in ready}), 'operator')}."
    return Headline("warn", f"{subject} not responding", more) if silent else Headline("good", f"{subject} ready", more)


def care(listed: ProviderList) -> list[Care]:
    return [_absent(one, listed.now_ms) for one in listed.providers if one.state != "ready"][:CARE_MAX]


def _absent(one: ProviderView, now_ms: int) -> Care:
    since = f" (for {age(now_ms - one.absent_since_ms)})" if one.absent_since_ms else ""
    text = f"It {one.why}{since}. Its operator can find the reason with quorate node status."
    return Care("warn", one.name or short(one.node), text, f"/providers#p{short(one.node)}")
