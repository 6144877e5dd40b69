"""Detects forged ledger history in a receipt, by comparing it through the local node with the validators' history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import msgspec

from quorate import errors
from quorate.cli.terminal import render
from quorate.model.history.history_pin import NO_VALIDATORS, OTHER_NETWORK, HistoryClaim, HistoryView

WAIT_MS = 30_000
NO_NODE = "no node of this network responds here"
Report = TypeVar("Report", bound=Any)


def with_history(report: Report, claims: Callable[[], Sequence[HistoryClaim]]) -> tuple[Report, dict[str, str]]:
    """Have the local node check the receipt's ledger history, and return the report and further fields for --json.

    The report becomes invalid if the history is forged. A file that only a sequencer has signed gets no fields, unless
    the node knows that the sequencer has handed over to validators.
    """
    from quorate.receipt.history import names_validators

    if report.outcome == "invalid" or not (claimed := claims()):
        return report, {}
    view = _compare(claimed)
    if view.detail.startswith((NO_VALIDATORS, OTHER_NETWORK, NO_NODE)) and not names_validators(claimed):
        return report, {}
    if view.history == "forged":
        line = f"INVALID: former validators have signed a false history: {view.detail}"
        withdrawn = {name: False for name in ("accepted", "settled", "finished") if name in report.__struct_fields__}
        report = msgspec.structs.replace(report, outcome="invalid", line=line, **withdrawn)
    return report, {"history": view.history, "history_detail": view.detail}


def say_history(fields: dict[str, str], lead: str = "\n") -> None:
    """Print the comparison's result, if any, after `lead`. "unpinned" means that the history is unconfirmed."""
    if "history" in fields:
        render.say(f"{lead}history    {fields['history']}: {render.printable(fields['history_detail'])}")
    if fields.get("history") == "unpinned":
        render.note(
            "former validators could have forged this file; verify it on a machine that runs a node of this network"
        )


def _compare(claims: Sequence[HistoryClaim]) -> HistoryView:
    from quorate.api.endpoints.overview import compare_history
    from quorate.cli.terminal import foreground

    views: list[HistoryView] = []
    try:
        for claim in dict.fromkeys(claims):
            views.append(foreground.ask(compare_history, claim, wait_ms=WAIT_MS))
            if views[-1].detail in (NO_VALIDATORS, OTHER_NETWORK):
                break
    except errors.QuorateError as error:
        views.append(HistoryView("unpinned", f"{NO_NODE} ({type(error).__name__})"))
    return min(views, key=lambda view: ("forged", "unpinned", "pinned").index(view.history))
