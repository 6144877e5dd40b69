"""`quorate market`: who offers what, the median prices, and the open auctions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyclopts import App, Parameter
from msgspec.structs import asdict

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.cli.terminal.foreground import with_client
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.market_views import REGIONS_STATED, MarketOffer, MarketOrder, MarketView

if TYPE_CHECKING:
    from quorate.client.client import Client

ROWS_MAX = 20

app = App(
    name="market",
    help="Show who offers what, the median prices, and the open auctions.",
    help_epilogue=epilogue(
        "quorate market\nquorate market --function search --by price", errors.InvalidField, *SYSTEM_ERRORS
    ),
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Only:
    kind: str = ""
    """Show only offers for this kind of program, such as wasm, runtime or container."""
    function: str = ""
    """Show only offers for this function."""
    privacy: str = ""
    """Privacy tiers, such as shares,enclave. A provider must support all of them."""
    region: str = ""
    """Regions as stated by providers, such as eu,us. Any one of them matches."""
    pays: int = 0
    """Show only auctions that may pay at least this many micro-credits for a run."""


EVERYTHING = Only()


@app.default
def market(*, only: Only = EVERYTHING, by: MarketOrder = "near", output: OutputOptions = PLAIN) -> int:
    """Show who offers what, the median prices, and the open auctions. Your node asks the other nodes for them.

    Parameters
    ----------
    by
        How to sort the providers. near sorts them by response time.
    """

    async def work(client: Client) -> int:
        # Nodes find offers by the digest of the region's name, so each letter case needs a separate query.
        for region in dict.fromkeys((only.region, only.region.upper(), only.region.lower())):
            found = await client.market(only.kind, only.function, only.privacy, region, by=by, pays_micro=only.pays)
            if found.offers:
                break
        if output.json:
            render.say_json(asdict(found))
        else:
            print_market(found, is_narrowed=only != EVERYTHING)
        return 0

    return with_client(work)


def print_market(found: MarketView, *, is_narrowed: bool) -> None:
    if found.offers:
        _print_offers(found)
    else:
        render.say(
            "nobody offers this; quorate market shows what there is" if is_narrowed else "nobody offers anything"
        )
    if found.auctions:
        render.title("Open auctions, as their buyers state them")
        rows = [
            (one.ask[:8], ", ".join(one.needs), one.jobs, _credits(one.price_micro), render.duration(one.closes_in_ms))
            for one in found.auctions[:ROWS_MAX]
        ]
        render.say_table(("auction", "needs", "jobs", "max credits", "closes in"), rows)


def _print_offers(found: MarketView) -> None:
    titles = ("provider", "operator", "stated region", "responds in", "score", "credits a run", "functions")
    render.say_table(titles, map(_row, found.offers[:ROWS_MAX]))
    if more := len(found.offers[ROWS_MAX:]):
        render.say(f"and {more} more; --json lists all")
    render.title("Median prices, in credits")
    rows = [
        (
            one.what,
            one.providers,
            _credits(one.base_micro),
            _credits(one.per_mega_fuel_micro),
            _credits(one.per_minute_micro),
            _credits(one.per_mebibyte_micro),
        )
        for one in found.medians
    ]
    render.say_table(("what", "providers", "a run", "10^6 fuel", "a minute", "a MiB"), rows)
    render.note(REGIONS_STATED)
    if found.is_sample:
        render.note("The network has more providers. Your node stops searching when it has found enough.")
    if not all(one.confirmed for one in found.offers):
        render.note("The ledger is unreachable, and has not confirmed the offers without a score.")


def _credits(micro: int) -> str:
    return in_credits(micro, unit=False)


def _row(one: MarketOffer) -> tuple[object, ...]:
    functions = ", ".join(what.removeprefix("function:") for what in one.sells if what.startswith("function:"))
    answers = "-" if one.answer_ms is None else f"{one.answer_ms} ms"
    score = one.reputation if one.confirmed else "-"
    return (
        one.name or one.node[:8],
        one.operator,
        one.stated_region,
        answers,
        score,
        _credits(one.base_micro),
        functions or "-",
    )
