"""The words for a provider's runs and earnings, which the command line and the dashboard share."""

from __future__ import annotations

from quorate.client.formatting.units import duration, plural
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.earnings_views import EarningsView, WorkOutcome

OUTCOMES: dict[WorkOutcome, str] = {
    "open": "still open",
    "paid": "paid",
    "billed": "billed to a channel",
    "attempt_fee": "attempt fee only",
    "lost_place": "lost its place",
    "cancelled": "cancelled",
    "outvoted": "outvoted",
    "no_result": "ended without a result",
    "gave_up": "gave up",
    "unknown": "settled while offline",
}


def describe_earned(view: EarningsView) -> str:
    runs = sum(total.runs for total in view.totals if total.outcome in ("paid", "attempt_fee"))
    line = f"{in_credits(view.earned_micro)} for {plural(runs, 'run')}"
    return f"{line}, and {in_credits(view.billed_micro)} billed to payment channels" if view.billed_micro else line


def describe_unpaid(view: EarningsView) -> str:
    line = f"{plural(view.unpaid_runs, 'run')}, {duration(view.unpaid_ms)} of work" if view.unpaid_runs else "no run"
    for total in view.totals:
        if total.outcome == "attempt_fee":
            line += f"; only the attempt fee for {plural(total.runs, 'run')}, {duration(total.duration_ms)} of work"
    return line
