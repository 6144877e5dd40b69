"""The restrictions and prices of two purchase modes (`way`): a preemptible ("stoppable") job, which its provider may
stop early, and a job on a machine that was reserved in advance. Any other job is "firm" (docs/adr/market.md)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import ContradictoryOptions
from quorate.execute.kinds import kind_of
from quorate.market.offer_book import Listing
from quorate.market.reservations import STOPPABLE_PER_MILLE, for_nothing, minute_micro, stoppable
from quorate.model.job import JobCore
from quorate.model.offer import prices_of
from quorate.model.responses.views import OfferLine, WayLine
from quorate.verify.methods import method_of


def require_preemptible_options(core: JobCore) -> None:
    """Raise ContradictoryOptions if a job that its provider may stop early, or that runs on a reserved machine, has a
    privacy tier or proof method that rules this out.
    """
    if core.buy is None or core.buy.hold.kind == "firm":
        return
    way = core.buy.way
    method = method_of(core.proof)
    if core.privacy:
        message = f"a job with privacy {core.privacy[0]} cannot be stopped and resumed"
        raise ContradictoryOptions(message, field="buy", fix=f"omit --buy {way} or --privacy")
    if method.is_checked_by_owner:
        message = f"the proof method {core.proof.method} cannot check a result that depends on when the job was stopped"
        raise ContradictoryOptions(message, field="proof", fix=f"pass --proof trust, or omit --buy {way}")
    if way == "reserved" and method.places > 1:
        message = (
            f"the proof method {core.proof.method} needs {method.places} operators, but reserved machines belong to one"
        )
        raise ContradictoryOptions(message, field="proof", fix="pass --proof trust, or omit --buy reserved")


def list_preemptible_prices(core: JobCore, offers: Sequence[OfferLine]) -> tuple[WayLine, ...]:
    """Return the rows of a price quote for running the job preemptibly (its provider may stop it) and on a reserved
    machine, as far as the job can use them.

    `offers` have the providers' usual prices, from which both rows are derived.
    """
    if core.privacy or core.program.function or method_of(core.proof).is_proved or not offers:
        return ()
    price_range = min(offer.least_micro for offer in offers), max(offer.most_micro for offer in offers)
    least, most = (-(-amount * STOPPABLE_PER_MILLE // 1000) for amount in price_range)
    minutes = sorted(minute_micro(prices_of(mega_fuel=offer.per_mega_fuel_micro)) for offer in offers)
    lines = (
        WayLine(
            way="stoppable",
            least_micro=least,
            most_micro=most,
            is_estimate=True,
            starts_in_ms=0,
            note="one provider; may stop after 30 s notice, resumes from its save",
        ),
        WayLine(
            way="reserved",
            least_micro=minutes[0],
            most_micro=minutes[-1],
            is_estimate=False,
            starts_in_ms=0,
            note="for each minute of one machine, used or not",
        ),
    )
    # A native script cannot save its progress, and a segment of a chain must run to its end.
    return lines[1:] if kind_of(core.program).has_wheels or core.segment else lines


def reprice_listings(core: JobCore, listings: Sequence[Listing]) -> Sequence[Listing]:
    """Return the providers' offers with the prices that apply to the job's purchase mode, for a quote.

    A preemptible job gets a discount. A job on a reserved machine is free, as the reservation is paid by the minute.
    """
    reprice = {"stoppable": stoppable, "reserved": for_nothing}.get(core.buy.way if core.buy else "")
    return [listing._replace(offer=reprice(listing.offer)) for listing in listings] if reprice else listings
