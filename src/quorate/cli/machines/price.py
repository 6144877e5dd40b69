"""`quorate node price`: shows and sets a provider's prices."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.endpoints import prices
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.provider_price_views import PriceOrder

price_app = App(
    name="price",
    help_epilogue=epilogue(
        "quorate node price --floor 2 --auto\nquorate node price --proof 500",
        errors.PolicyRefused,
        errors.TooFast,
        *SYSTEM_ERRORS,
    ),
)


@price_app.default
def price(
    *,
    floor: int | None = None,
    standing: int | None = None,
    auto: Annotated[bool | None, Parameter(negative="--fixed")] = None,
    proof: int | None = None,
    proofs: Annotated[bool | None, Parameter(negative="--no-proofs")] = None,
    of: str = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Show or set the price of this provider, in micro-credits per million fuel. The prices for a run and for an
    attempt move in proportion.

    Parameters
    ----------
    floor
        The lowest price accepted in an auction, a negotiation or with --auto, in micro-credits per million fuel.
    standing
        The price of the standing offer, in micro-credits per million fuel. If it is above the median in quorate market,
        you get so many fewer jobs that you earn less.
    auto
        Once an hour, move the price by at most an eighth: up if more than half of the slots were busy, else down.
    proof
        The price of the smallest proof (--proof stark), in micro-credits. Larger ones cost more in proportion.
    proofs
        Whether the provider sells proofs.
    of
        A provider of a local network, such as provider-1.
    """
    order = PriceOrder(floor, standing, auto, proof, proofs)
    try:
        if order == PriceOrder():
            view = foreground.ask(prices.own_price, None, process=of)
        else:
            foreground.on_interruption("interrupted; quorate node price shows whether the price has changed")
            view = foreground.ask(prices.set_price, order, process=of)
    except errors.PolicyRefused:
        fix = "run this command on a provider's machine; on a local network, add --of provider-1"
        raise errors.PolicyRefused("this node is not a provider, so it has no price", field="node", fix=fix) from None
    if output.json:
        render.say_json(view)
        return 0
    render.say_field(
        "price", f"{in_credits(view.standing_micro)} per million fuel, and {in_credits(view.base_micro)} per run"
    )
    amounts = view.prove_micro
    render.say_field(
        "proof",
        f"{in_credits(amounts[0], unit=False)} to {in_credits(amounts[-1])}, by the length of the run"
        if amounts
        else "not sold",
    )
    render.say_field("floor", in_credits(view.floor_micro))
    moves = f"follows the load, next at {datetime.fromtimestamp(view.moves_ms / 1000):%H:%M}"
    render.say_field("rule", f"{moves if view.auto else 'fixed'}; {view.busy_per_mille / 10:g} % busy")
    return 0
