"""Reserves machines for a user, and automatically opens the payment channel that pays for them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable

from msgspec.structs import replace

from quorate.api.endpoints import reservations
from quorate.api.endpoints.registry import HEX
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.draft import Draft
from quorate.client.payments.channels import Channels
from quorate.client.transport.api_client import ApiClient
from quorate.errors import (
    ContradictoryOptions,
    InvalidField,
    QuorateError,
    UnaffordableJob,
    UnknownReservation,
    UserError,
)
from quorate.market.amount_formatting import in_credits
from quorate.market.reservations import require_bookable
from quorate.model.buying import Buy, Hold
from quorate.model.market.preemption import NOTICE_MS, ReservationOrder, ReservationView, ReservationWish
from quorate.model.units import Millis


class Reservations:
    """Reserves machines at a provider for a period of time. It is available as `client.reservations`."""

    def __init__(self, api: ApiClient, channels: Channels, now_ms: Callable[[], int]) -> None:
        self._api = api
        self._channels = channels
        self._now_ms = now_ms

    async def add(self, until_ms: int, from_ms: int = 0, machines: int = 1, budget_micro: int = 0) -> ReservationView:
        """Reserve machines at the cheapest provider. You pay for every minute, whether you use it or not.

        Args:
            until_ms: The end of the reservation, in milliseconds since 1970.
            from_ms: The start, in milliseconds since 1970. Default: 0, which means now.
            machines: The number of machines. Default: 1.
            budget_micro: The maximum total price, in micro-credits. Default: 0, which means no limit.

        Raises:
            ReservationInPast: The period is in the past.
            AboveCapacity: No provider has that many machines free for the whole period.
            UnaffordableJob: The price exceeds the budget.
            TooFewCredits: Your free balance does not cover the price.
        """
        return await self._add(ReservationWish(until_ms, from_ms, machines), budget_micro)

    async def list(self) -> tuple[ReservationView, ...]:
        """Return your current and future reservations, and those of the last 30 days."""
        return (await self._api.ask(reservations.reservations, None)).reservations

    async def end(self, reservation: str) -> ReservationView:
        """End a reservation early. What you have paid is not refunded.

        Args:
            reservation: The id of the reservation, or a unique prefix of it.

        Raises:
            UnknownReservation: There is no such reservation.
        """
        if not HEX.fullmatch(reservation):
            raise InvalidField(
                f"{reservation[:40]!a} is not a reservation id",
                field="reservation",
                fix="look it up with quorate reservation list",
            )
        return await self._api.ask(reservations.end_reservation, reservations.ReservationName(reservation))

    async def _add(self, request: ReservationWish, budget_micro: int) -> ReservationView:
        now_ms = self._now_ms()
        require_bookable(
            Hold("reserved", Millis(request.from_ms or now_ms), Millis(request.until_ms), request.machines), now_ms
        )
        offer = await self._api.ask(reservations.reservation_offer, request)
        if budget_micro and offer.total_micro > budget_micro:
            what = f"the reservation costs {in_credits(offer.total_micro)}, which is more than the budget"
            limit = f"{in_credits(budget_micro)}"
            raise UnaffordableJob(
                what,
                field="budget",
                limit=limit,
                fix=f"pass --budget {offer.total_micro} (micro-credits), or reserve less time",
            )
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
        """Find or create the reservation for a draft that buys `reserved`, and wait until it starts.

        Args:
            draft: The job. Any other kind of draft is returned unchanged.
            key: The idempotency key with which the job will be submitted, if any.
            told: Called with the reservation, and with whether it is new.

        Returns:
            A draft that specifies exactly that reservation.
        """
        buy = draft.buy
        if buy is None or buy.way != "reserved":
            return draft
        known = next((view for view in await self.list() if _covers(view, buy, self._now_ms())), None)
        if known is None and not buy.until_ms:
            raise UnknownReservation(
                "you have no reservation that fits this job",
                field="until",
                fix="specify when a new one ends, such as --until +1h",
            )
        if known is None and key:
            fix = "run quorate reservation add first, then omit --until"
            raise ContradictoryOptions(
                "each retry with this client key would reserve machines again", field="key", fix=fix
            )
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
