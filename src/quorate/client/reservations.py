"""Reserves machines for a user. It opens the channel that pays for them, so the user need not know of channels."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable

from msgspec.structs import replace

from quorate.api.endpoints import reservations
from quorate.api.endpoints.registry import HEX
from quorate.client.api_client import ApiClient
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.channels import Channels
from quorate.client.draft import Draft
from quorate.errors import (
    ContradictoryOptions,
    InvalidField,
    QuorateError,
    UnaffordableJob,
    UnknownReservation,
    UserError,
)
from quorate.market.reservations import require_bookable
from quorate.model.buying import Buy, Hold
from quorate.model.preemption import NOTICE_MS, ReservationOrder, ReservationView, ReservationWish
from quorate.model.units import Millis


class Reservations:
    """`client.reservations`. Times are milliseconds since 1970, and a `from_ms` of 0 is now."""

    def __init__(self, api: ApiClient, channels: Channels, now_ms: Callable[[], int]) -> None:
        self._api = api
        self._channels = channels
        self._now_ms = now_ms

    async def add(self, until_ms: int, from_ms: int = 0, machines: int = 1, budget_micro: int = 0) -> ReservationView:
        """Reserves machines at the cheapest provider. Every minute is paid, used or not, and all of them cost at most
        `budget_micro` if that is given. Raises ReservationInPast, AboveCapacity, UnaffordableJob and TooFewCredits."""
        return await self._add(ReservationWish(until_ms, from_ms, machines), budget_micro)

    async def list(self) -> tuple[ReservationView, ...]:
        """Those that have not ended, and those of the last 30 days."""
        return (await self._api.ask(reservations.reservations, None)).reservations

    async def end(self, reservation: str) -> ReservationView:
        """Ends the reservation whose id begins so. What is paid stays paid. Raises UnknownReservation."""
        if not HEX.fullmatch(reservation):
            raise InvalidField(ascii(reservation[:40]), field="reservation", fix="quorate reservation list")
        return await self._api.ask(reservations.end_reservation, reservations.ReservationName(reservation))

    async def _add(self, wish: ReservationWish, budget_micro: int) -> ReservationView:
        now_ms = self._now_ms()
        require_bookable(Hold("reserved", Millis(wish.from_ms or now_ms), Millis(wish.until_ms), wish.machines), now_ms)
        offer = await self._api.ask(reservations.reservation_offer, wish)
        if budget_micro and offer.total_micro > budget_micro:
            what, limit = f"the reservation costs {offer.total_micro:,}", f"{budget_micro:,} micro-credits"
            raise UnaffordableJob(what, field="budget", limit=limit, fix=f"--budget {offer.total_micro}, or less time")
        channel = await self._channels.open(offer.provider, offer.total_micro)
        try:
            return await self._api.ask(reservations.reserve, ReservationOrder(offer.reservation, channel.channel))
        except UserError:
            with contextlib.suppress(QuorateError):
                await self._channels.close(channel.channel)
            raise

    async def for_job(
        self, draft: Draft, key: str = "", told: Callable[[ReservationView, bool], None] | None = None
    ) -> Draft:
        """Finds or makes the reservation for a draft that buys `reserved`, and waits until it begins. The returned
        draft names it exactly. `told` hears of it, and whether it is new. Any other draft comes back as it is."""
        buy = draft.buy
        if buy is None or buy.way != "reserved":
            return draft
        known = next((view for view in await self.list() if _covers(view, buy, self._now_ms())), None)
        if known is None and not buy.until_ms:
            raise UnknownReservation("you have none that fits", field="until", fix="name an end, such as --until +1h")
        if known is None and key:
            fix = "first: quorate reservation add; then leave out --until"
            raise ContradictoryOptions("each try would reserve machines anew", field="key", fix=fix)
        needs = draft.program.capabilities, draft.limits.memory_bytes
        view = known or await self._add(
            ReservationWish(buy.until_ms, buy.from_ms, buy.machines, *needs), draft.budget_micro
        )
        if told:
            told(view, known is None)
        await asyncio.sleep(max(0, max(view.from_ms, buy.from_ms) - self._now_ms()) / 1000)
        exact = replace(buy, from_ms=view.from_ms, until_ms=view.until_ms, machines=view.machines)
        return dataclasses.replace(draft, buy=exact)


def _covers(view: ReservationView, buy: Buy, now_ms: int) -> bool:
    begins = not buy.until_ms or view.from_ms <= (buy.from_ms or now_ms)
    lasts = view.until_ms >= max(buy.until_ms, max(buy.from_ms, now_ms) + NOTICE_MS)
    return view.stage == "kept" and begins and lasts and view.machines >= buy.machines


class BlockingReservations(Blocking[Reservations]):
    """`Reservations` without asyncio."""

    add = blocking(Reservations.add)
    list = blocking(Reservations.list)
    end = blocking(Reservations.end)
    for_job = blocking(Reservations.for_job)
