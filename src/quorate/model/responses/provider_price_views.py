"""Requests and views for a provider's price. Prices are for 10^6 of fuel."""

import msgspec

from quorate.model.units import Small


class PriceOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to change prices; None keeps a setting. `proof_micro` is the price of the smallest size of proof."""

    floor_micro: int | None = None
    standing_micro: int | None = None
    auto: bool | None = None
    proof_micro: int | None = None
    proves: bool | None = None  # whether the provider sells proofs


class PriceView(msgspec.Struct, frozen=True):
    """A provider's prices. `standing_micro` is the posted price, and `floor_micro` its minimum. A run also costs
    `base_micro`. With `auto`, the price follows the load and next changes at `moves_ms`. `busy_per_mille` is the share
    of slots in use since the last change, or now without `auto`. `prove_micro` has a price per proof size, if sold."""

    standing_micro: int
    floor_micro: int
    base_micro: int
    auto: bool
    busy_per_mille: Small
    moves_ms: int
    prove_micro: tuple[int, ...] = ()
