"""What `quorate network members` shows of each member beside its identity: its offer, and its problems."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from quorate import errors
from quorate.api.endpoints import monitoring
from quorate.cli.terminal import foreground, render
from quorate.execute.runtimes.published import published
from quorate.model.monitoring_views import ProviderView
from quorate.model.node_problems import describe_problem_code
from quorate.model.program import CONTAINER, NATIVE
from quorate.model.units import MIB
from quorate.model.upgrade_views import MemberRelease

OFFER_TITLES = ("runtimes", "memory", "slots")


class OfferSummary(NamedTuple):
    """A provider's valid offer. `memory_bytes` is for one program, and None if the node is too old to report it."""

    runtimes: tuple[str, ...]
    memory_bytes: int | None
    slots: int


def fetch_offers() -> dict[str, OfferSummary] | None:
    """Return the valid offers by member id, or None if the node does not follow offers or the caller may not read
    them."""
    try:
        providers = foreground.ask(monitoring.providers, None).providers
    except errors.UserError:
        return None
    return {one.node: summarize_offer(one) for one in providers if one.is_listed or one.state == "ready"}


def summarize_offer(provider: ProviderView) -> OfferSummary:
    """Return the offer of `provider`, with its runtimes under the names that `quorate runtime add` uses."""
    kinds = {word.partition(":")[0] for word in provider.capabilities}
    names = [kind for kind in (NATIVE, CONTAINER) if kind in kinds]
    for known in published():
        if any(variant.capability in provider.capabilities for variant in known.variants):
            names.append(known.name)
    return OfferSummary(tuple(names), provider.memory_bytes, provider.slots)


def format_offer_cells(offer: OfferSummary | None) -> tuple[str, str, str]:
    """Return the table cells under `OFFER_TITLES`."""
    if offer is None:
        return "-", "-", "-"
    memory = "?" if offer.memory_bytes is None else f"{offer.memory_bytes // MIB:,} MiB"
    return ",".join(offer.runtimes) or "none", memory, str(offer.slots)


def note_problems(members: Iterable[MemberRelease]) -> None:
    """Print one line for each problem that some of `members` report. The table already shows who is drained."""
    names: dict[str, list[str]] = {}
    for member in members:
        for code in member.problems:
            names.setdefault(code, []).append(member.name)
    names.pop("not_serving", None)
    for code, affected in names.items():
        summary = describe_problem_code(code).summary
        render.note_field("problem", f"{', '.join(affected)}: {summary}; quorate node status there shows the fix")
