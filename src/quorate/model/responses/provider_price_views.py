"""Requests and views for a provider's price. Prices are for 10^6 of fuel."""

import msgspec

from quorate.model.units import Small


class PriceOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """None leaves a setting as it is. `proof_micro` is the price of a proof of the smallest class."""

    floor_micro: int | None = None
    standing_micro: int | None = None
    auto: bool | None = None
    proof_micro: int | None = None
    proves: bool | None = None


class PriceView(msgspec.Struct, frozen=True):
    """A run also costs `base_micro`. With `auto`, the price next moves at `moves_ms`. `busy_per_mille` is the share of
    the slots in use since it last moved; without `auto`, at this moment. `prove_micro` is the price of a proof for
    each class of table, and empty if the provider sells none."""

    standing_micro: int
    floor_micro: int
    base_micro: int
    auto: bool
    busy_per_mille: Small
    moves_ms: int
    prove_micro: tuple[int, ...] = ()
