"""Stores a provider's price rule (`market/repricing.py`), measures its load, and posts an offer for each new price.

An offer is binding until it expires, so a new price never changes what an earlier offer has promised. The rule
(`tariff`) keeps its price (`level`) in units of 1/`FINE` micro-credit. *Standing* prices are those of the offer.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from quorate.errors import ContradictoryOptions, InvalidField, TooFast
from quorate.market.asks.answers import Seller
from quorate.market.repricing import FINE, PRICE_MAX, PriceRule, first_tariff, followed, prices_at
from quorate.model.offer import Offer, Prices
from quorate.model.responses.provider_price_views import PriceOrder, PriceView
from quorate.model.units import AMOUNT_MAX, HOUR_MS, Millis
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node

ROW = ("own_offer", b"tariff")  # the table and key of the saved price settings
SAMPLE_MS = 10_000  # the interval at which the load is sampled for automatic pricing
CHANGES_MAX, CHANGES_MS = 8, 2 * HOUR_MS
"""The rate limit of price changes. Each change is a new offer, and the ledger accepts only 16 at a time."""


class _Saved(msgspec.Struct, frozen=True):
    """The saved price settings. If the operator has set `proof_micro`, it does not scale with the price rule."""

    tariff: PriceRule
    changed_ms: tuple[int, ...] = ()  # the times of recent price changes, for the rate limit
    proof_micro: int | None = None
    proves: bool = True  # false if the operator has stopped selling proofs


class OwnPrices:
    """A provider's prices. `busy` returns the share of slots in use, per mille, and `offer` posts new prices."""

    def __init__(self, node: Node, busy: Callable[[], int], offer: Callable[[Prices, Turn], None]) -> None:
        self._node = node
        self._busy = busy
        self._offer = offer
        self._samples = self._busy_sum = 0
        self._next_sample = node.alarm("price", self._sample)

    def open(self, measured: Offer, proofs: tuple[int, ...] = ()) -> Offer:
        """Load the saved rule and return the first offer with its prices. The arguments have the configured prices."""
        self._listed, row = measured.prices.proving(proofs), self._node.ports.store.load(*ROW)
        self._saved = unpack(row, _Saved) if row else _Saved(first_tariff(measured.prices))
        self._schedule_sample()
        return msgspec.structs.replace(measured, prices=self._standing)

    def add_proofs(self, proofs: tuple[int, ...], turn: Turn) -> None:
        self._listed = self._listed.proving(proofs)
        self._offer(self._standing, turn)

    @property
    def _standing(self) -> Prices:
        return _standing(self._listed, self._saved)

    def seller(self, offer: Offer) -> Seller:
        """Return the inputs for a bid. Bids scale all prices, so a fixed proof price is divided by that scale first."""
        listed, saved = self._listed, self._saved
        if saved.proof_micro is not None or not saved.proves:
            own = listed.per_mega_fuel_micro * FINE or saved.tariff.level
            amounts = self._standing.prove_micro
            listed = listed.proving(min(one * max(1, own) // max(1, saved.tariff.level), AMOUNT_MAX) for one in amounts)
        return Seller(offer, listed, self._saved.tariff, self._busy())

    def view(self) -> PriceView:
        tariff, prices = self._saved.tariff, self._standing
        moves_ms = tariff.due_ms if tariff.auto else 0
        floor = tariff.floor // FINE
        rule = (tariff.auto, self._mean_load(), moves_ms)
        return PriceView(prices.per_mega_fuel_micro, floor, prices.base_micro, *rule, prices.prove_micro)

    async def change(self, order: PriceOrder) -> PriceView:
        """Change the prices, and return once the change is saved. Raise InvalidField or TooFast."""
        await in_turn(self._node.put, lambda turn: self._change(order, turn))
        return self.view()

    def _change(self, order: PriceOrder, turn: Turn) -> None:
        now, old = self._node.ports.clock.now_ms(), self._saved.tariff
        new = msgspec.structs.replace(self._with_proofs(order), tariff=_apply_order(old, order, now))
        is_offered = new.tariff.level != old.level or _standing(self._listed, new) != self._standing
        recent = tuple(time_ms for time_ms in self._saved.changed_ms if time_ms > now - CHANGES_MS)
        if is_offered and len(recent) >= CHANGES_MAX:
            fix = f"try again in {(recent[0] + CHANGES_MS - now) // 60_000 + 1} minutes"
            limit = f"{CHANGES_MAX} changes in two hours"
            raise TooFast(
                "the price was changed too often; each change posts a binding offer",
                field="standing",
                limit=limit,
                fix=fix,
            )
        self._keep(msgspec.structs.replace(new, changed_ms=(*recent, now) if is_offered else recent), turn)
        self._schedule_sample()

    def _with_proofs(self, order: PriceOrder) -> _Saved:
        saved, amount = self._saved, order.proof_micro
        if amount is not None and order.proves is False:
            raise ContradictoryOptions(
                "--proof cannot be combined with --no-proofs", field="proof", fix="pass only one of them"
            )
        if amount is not None and not 1 <= amount <= PRICE_MAX:
            limit = f"1 to {PRICE_MAX:,} micro-credits for the smallest proof"
            raise InvalidField(
                f"a price of {amount} micro-credits is out of range",
                field="proof",
                limit=limit,
                fix="choose a price in this range",
            )
        if (amount or order.proves) and not self._listed.prove_micro:
            fix = "wait a minute after the provider's first start; small devices cannot generate proofs"
            raise InvalidField(
                "this provider has not passed its self-test for generating proofs", field="proof", fix=fix
            )
        proves = bool(amount) or (saved.proves if order.proves is None else order.proves)
        return msgspec.structs.replace(saved, proof_micro=amount or saved.proof_micro, proves=proves)

    def _keep(self, saved: _Saved, turn: Turn) -> None:
        before = self._standing
        if saved.tariff.moved_ms != self._saved.tariff.moved_ms:
            self._samples = self._busy_sum = 0
        self._saved = saved
        turn.save(*ROW, pack(saved))
        if self._standing != before:
            self._offer(self._standing, turn)

    def _schedule_sample(self) -> None:
        self._next_sample.set(Millis(self._node.now() + SAMPLE_MS) if self._saved.tariff.auto else None)

    def _mean_load(self) -> int:
        return self._busy_sum // self._samples if self._samples else self._busy()

    def _sample(self, key: bytes, turn: Turn) -> None:
        self._samples, self._busy_sum = self._samples + 1, self._busy_sum + self._busy()
        tariff = followed(self._saved.tariff, self._mean_load(), self._node.ports.clock.now_ms())
        if tariff != self._saved.tariff:
            self._keep(msgspec.structs.replace(self._saved, tariff=tariff), turn)
        self._schedule_sample()


def _standing(listed: Prices, saved: _Saved) -> Prices:
    """Return the current prices. Larger classes of proofs keep their configured ratio to the smallest one."""
    prices, usual = prices_at(listed, saved.tariff.level), listed.prove_micro
    if not (saved.proves and usual):
        return prices.proving(())
    if (least := saved.proof_micro) is None:
        return prices
    return prices.proving(min(least * max(1, one) // max(1, usual[0]), AMOUNT_MAX) for one in usual)


def _apply_order(old: PriceRule, order: PriceOrder, now_ms: int) -> PriceRule:
    for field, amount in (("floor", order.floor_micro), ("standing", order.standing_micro)):
        if amount is not None and not 1 <= amount <= PRICE_MAX:
            limit = f"1 to {PRICE_MAX:,} micro-credits per million fuel"
            raise InvalidField(
                f"a price of {amount} micro-credits is out of range",
                field=field,
                limit=limit,
                fix="choose a price in this range",
            )
    floor = old.floor if order.floor_micro is None else order.floor_micro * FINE
    level = max(old.level, floor) if order.standing_micro is None else order.standing_micro * FINE
    if level < floor:
        limit = f"at least the floor of {floor // FINE:,} micro-credits"
        raise InvalidField(
            f"a standing price of {order.standing_micro} micro-credits is below the floor, the lowest price that this "
            "provider accepts",
            field="standing",
            limit=limit,
            fix="lower --floor too",
        )
    auto = old.auto if order.auto is None else order.auto
    return PriceRule(level, floor, auto, old.moved_ms if old.auto and auto else now_ms)
