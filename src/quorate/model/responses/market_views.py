"""Views of the market. Amounts are micro-credits. Providers state their regions, and nobody checks them."""

from typing import Literal, NamedTuple

import msgspec

from quorate.model.units import Small

MarketOrder = Literal["near", "price", "reputation"]
REGIONS_STATED = "Regions are stated by the providers, not proven. Answer times are measured by your node."


class MarketFilter(NamedTuple):
    """An offer must have `kind`, `function` and all `tiers`, and be in one of the `regions`. What is empty asks for
    nothing. An auction must pay up to `pays_micro` for a run."""

    kind: str
    function: str
    tiers: tuple[str, ...]
    regions: tuple[str, ...]
    pays_micro: int


class MarketOffer(msgspec.Struct, frozen=True, kw_only=True):
    """One provider. The prices are those of the function that was asked for, or else of a program. `answer_ms` is
    missing if it has not answered a question of this node. It is `confirmed` if the ledger has listed the offer."""

    node: str
    name: str
    operator: str
    stated_region: str
    answer_ms: int | None
    reputation: Small
    confirmed: bool
    base_micro: int
    per_mega_fuel_micro: int
    per_minute_micro: int
    per_mebibyte_micro: int
    sells: tuple[str, ...]


class MedianPrice(msgspec.Struct, frozen=True, kw_only=True):
    """How many sell a kind of program, a function or a privacy tier, and the median of each of their prices."""

    what: str
    providers: Small
    operators: Small
    base_micro: int
    per_mega_fuel_micro: int
    per_minute_micro: int
    per_mebibyte_micro: int


class OpenAuction(msgspec.Struct, frozen=True, kw_only=True):
    """An auction of public jobs, as the buyer's `node` states it. A run may cost at most `price_micro`."""

    ask: str
    node: str
    needs: tuple[str, ...]
    jobs: Small
    places: Small
    price_micro: int
    closes_in_ms: int


class MarketView(msgspec.Struct, frozen=True, kw_only=True):
    """What the node has found. It `is_sample` if the network may have more such offers than the node looks for."""

    offers: tuple[MarketOffer, ...]
    medians: tuple[MedianPrice, ...]
    auctions: tuple[OpenAuction, ...]
    is_sample: bool
