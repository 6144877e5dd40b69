"""The ways in which a job can be bought now, each with its price. A way that nobody sells has no line."""

from __future__ import annotations

from quorate.jobs.preemption import held_lines
from quorate.model.buying import ANSWER_MS, FIRM, NOW
from quorate.model.job import JobCore
from quorate.model.views import Quote, WayLine
from quorate.verify.methods import method_of

AUCTION_NOTE = "the lowest sealed bids win; never more than now"


def way_lines(core: JobCore, quote: Quote, auction_per_mille: int) -> tuple[WayLine, ...]:
    """`auction_per_mille` is what the winners of this node's last auction have bid, compared with standing prices."""
    if quote.error or core.call or core.disputes or quote.session or not method_of(core.proof).is_bought:
        return ()
    if core.buy and (core.buy.hold != FIRM or core.buy.way == "friend"):
        return ()  # this quote has the prices of its own way
    prices = (quote.least_micro, quote.most_micro)
    least, most = (-(-amount * auction_per_mille // 1000) for amount in prices)
    wait_ms = core.buy.answer_ms if core.buy else ANSWER_MS
    return (
        WayLine(NOW, *prices, is_estimate=False, starts_in_ms=0, note="runs to the end"),
        WayLine("auction", least, most, is_estimate=True, starts_in_ms=wait_ms, note=AUCTION_NOTE),
        *held_lines(core, quote.offers),
    )
