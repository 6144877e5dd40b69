"""Views of the market. Amounts are micro-credits. Providers state their regions, and nobody checks them."""

from typing import Literal, NamedTuple

import msgspec

from quorate.model.units import Small

MarketOrder = Literal["near", "price", "reputation"]
REGIONS_STATED = "Regions are stated by the providers, not proven. Answer times are measured by your node."


class MarketFilter(NamedTuple):
    """A filter for the market. An offer must have `kind`, `function` and all `tiers`, and be in one of the `regions`.
    An empty field matches everything. An auction's price limit for a run must be at least `pays_micro`."""

    kind: str
    function: str
    tiers: tuple[str, ...]
    regions: tuple[str, ...]
    pays_micro: int


class MarketOffer(msgspec.Struct, frozen=True, kw_only=True):
    """One provider's offer, with the prices of the requested function, or else of programs. `answer_ms` is its response
    time, or None if it has never responded to this node. `confirmed` means that the ledger lists the offer."""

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
    sells: tuple[str, ...]  # its kinds of program, functions and privacy tiers


class MedianPrice(msgspec.Struct, frozen=True, kw_only=True):
    """How many providers sell a kind of program, a function or a privacy tier, and the median of each price."""

    what: str
    providers: Small
    operators: Small
    base_micro: int
    per_mega_fuel_micro: int
    per_minute_micro: int
    per_mebibyte_micro: int


class OpenAuction(msgspec.Struct, frozen=True, kw_only=True):
    """An auction of public jobs, as the buyer's `node` states it. A run may cost at most `price_micro`."""

    ask: str  # the id of the request for offers
    node: str
    needs: tuple[str, ...]  # the required capabilities and privacy tiers
    jobs: Small
    places: Small  # the operators that each job needs
    price_micro: int
    closes_in_ms: int


class MarketView(msgspec.Struct, frozen=True, kw_only=True):
    """What the node has found. `is_sample` means that the network may have more matching offers than were fetched."""

    offers: tuple[MarketOffer, ...]
    medians: tuple[MedianPrice, ...]
    auctions: tuple[OpenAuction, ...]
    is_sample: bool
