"""The restrictions and prices of preemptible and reserved jobs (docs/adr/0116)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import ContradictoryOptions
from quorate.execute.kinds import kind_of
from quorate.market.offer_book import Listing
from quorate.market.reservations import STOPPABLE_PER_MILLE, for_nothing, minute_micro, stoppable
from quorate.model.job import JobCore
from quorate.model.offer import prices_of
from quorate.model.views import OfferLine, WayLine
from quorate.verify.methods import method_of


def require_holdable(core: JobCore) -> None:
    """Raises ContradictoryOptions."""
    if core.buy is None or core.buy.hold.kind == "firm":
        return
    way, method = core.buy.way, method_of(core.proof)
    if core.privacy:
        what = f"a job with privacy {core.privacy[0]} cannot be stopped and go on"
        raise ContradictoryOptions(what, field="buy", fix=f"leave out --buy {way} or --privacy")
    if method.is_checked_by_owner:
        what = f"{core.proof.method} cannot check a result that depends on when the job was stopped"
        raise ContradictoryOptions(what, field="proof", fix=f"--proof trust, or leave out --buy {way}")
    if way == "reserved" and method.places > 1:
        what = f"{core.proof.method} needs {method.places} operators, and reserved machines belong to one"
        raise ContradictoryOptions(what, field="proof", fix="--proof trust, or leave out --buy reserved")


def held_lines(core: JobCore, offers: Sequence[OfferLine]) -> tuple[WayLine, ...]:
    """The lines of a quote's table. `offers` have the standing prices."""
    if core.privacy or core.program.function or method_of(core.proof).is_proved or not offers:
        return ()
    runs = min(one.least_micro for one in offers), max(one.most_micro for one in offers)
    least, most = (-(-amount * STOPPABLE_PER_MILLE // 1000) for amount in runs)
    minutes = sorted(minute_micro(prices_of(mega_fuel=one.per_mega_fuel_micro)) for one in offers)
    lines = (
        WayLine("stoppable", least, most, True, 0, "one provider; may stop after 30 s notice, goes on from its save"),
        WayLine("reserved", minutes[0], minutes[-1], False, 0, "for each minute of one machine, used or not"),
    )
    return lines[1:] if kind_of(core.program).has_wheels else lines  # a native script cannot save


def as_held(core: JobCore, listings: Sequence[Listing]) -> Sequence[Listing]:
    """For a quote: the standing offers with the prices that this job will be offered."""
    answer = {"stoppable": stoppable, "reserved": for_nothing}.get(core.buy.way if core.buy else "")
    return [one._replace(offer=answer(one.offer)) for one in listings] if answer else listings
