"""Converts cycles to micro-credits under several tariffs, by the billing rule of jobs with cycles in place of fuel."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from quorate.cli.terminal.render import short
from quorate.market.pricing import price
from quorate.model import offer
from quorate.model.contracts.contract import Contract
from quorate.model.offer import Prices
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket

if TYPE_CHECKING:
    from quorate.client.client import Client


class Tariff(NamedTuple):
    """The prices of one provider. `provider` is the label that is printed beside them."""

    provider: str
    prices: Prices


def tariff(provider: str, base_micro: int, per_mega_cycle_micro: int) -> Tariff:
    """Return a tariff that charges `base_micro` per run, and `per_mega_cycle_micro` per started million cycles."""
    return Tariff(provider, offer.prices_of(base_micro, per_mega_cycle_micro))


def prices_of(cycles: int | None, limit: int, tariffs: Sequence[Tariff]) -> list[int | None]:
    """Return the price of `cycles` under each tariff, or None for each if `cycles` is None. Cycles are rounded up to a
    billing bucket, but never cost more than `limit` cycles do."""
    return [None if cycles is None else _price(one.prices, cycles, limit) for one in tariffs]


def _price(prices: Prices, cycles: int, limit: int) -> int:
    return min(price(prices, bucket(cycles, FUEL_BUCKET_MIN)), price(prices, limit))


async def tariffs_of_network(client: Client, contract: Contract) -> list[Tariff]:
    """Return the tariffs of the providers that could run a call of `contract` now."""
    from quorate.client.drafting.defaults import TRUST

    quote = await client.deployment_quote(contract, TRUST)
    return [tariff(short(line.provider), line.base_micro, line.per_mega_fuel_micro) for line in quote.calls.offers]
