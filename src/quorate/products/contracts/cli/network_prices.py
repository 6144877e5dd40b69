"""The prices of the running network's providers for calls of a contract, which need not be deployed."""

from __future__ import annotations

from quorate.cli.render import short
from quorate.client.client import Client
from quorate.client.drafting.defaults import TRUST
from quorate.model.contract import Contract
from quorate.products.contracts.cli.prices import Tariff, tariff


async def tariffs_of_network(client: Client, contract: Contract) -> list[Tariff]:
    """The tariffs of the providers that could run a call of `contract` now."""
    quote = await client.deployment_quote(contract, TRUST)
    return [tariff(short(line.provider), line.base_micro, line.per_mega_fuel_micro) for line in quote.calls.offers]
