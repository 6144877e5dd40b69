"""`quorate function`: the functions that the providers of this machine sell."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING, Any

from cyclopts import App
from msgspec.structs import asdict

from quorate import errors
from quorate.cli import render
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import epilogue
from quorate.client.formatting.rates import rates
from quorate.model.offer import FunctionOffer, Prices, prices_of
from quorate.node.config import BASE_MICRO, MEGA_FUEL_MICRO, home_folder
from quorate.node.home import is_local

if TYPE_CHECKING:
    from quorate.node.roles.provider.functions import FunctionStore

OFFERED_WITHIN_S = 20.0

app = App(
    name="function",
    help="Sell functions of installed Python packages.",
    help_epilogue=epilogue("quorate function list\nquorate function add search", errors.NoSuchFunction),
)


@app.command(
    help_epilogue=epilogue(
        "quorate function add search\nquorate function add matmul --per-minute 3000000",
        errors.NoSuchFunction,
        errors.BrokenFunction,
        errors.InvalidField,
        errors.AboveCap,
        errors.UnsupportedMachine,
        errors.WorldError,
        done="the function is for sale",
    )
)
def add(
    name: str,
    /,
    *,
    per_call: int | None = None,
    per_minute: int | None = None,
    per_mebibyte: int | None = None,
    per_mega_fuel: int | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Test a function in the jail and sell it, or change its prices. Running providers offer it at once.

    Its package is loaded with your rights, so add only what you trust. Prices are in micro-credits and add up. Without
    any, it costs as much as a program: 100 a call, and 10 for a million of fuel. A busy minute is then 3,000,000.

    Parameters
    ----------
    name
        The function, as `quorate function list` names it.
    per_call
        The price of each call.
    per_minute
        The price of a minute on the clock. Each second begun is billed.
    per_mebibyte
        The price of a MiB of input and result.
    per_mega_fuel
        The price of a million of fuel. A function counts no instructions: a second of the processor is 5,000 million.
    """
    given = {"base": per_call, "minute": per_minute, "mebibyte": per_mebibyte, "mega_fuel": per_mega_fuel}
    named = {what: amount for what, amount in given.items() if amount is not None}
    function = _store().add(name, prices_of(**named) if named else usual_prices())
    _wait_for_offers(name, function)
    return output.answer(
        _plain(function), f"{name} is for sale: {rates(function.prices)}; {'' if function.exact else 'not '}exact"
    )


def usual_prices() -> Prices:
    return prices_of(BASE_MICRO, MEGA_FUEL_MICRO)


@app.command(name="list", help_epilogue=epilogue("quorate function list\nquorate function list --json"))
def list_functions(*, output: OutputOptions = PLAIN) -> int:
    """Show the functions of the installed packages, and which of them you sell."""
    from quorate.execute.functions.installed import installed_functions

    sold = {one.name: one for one in _store().listed()}
    packages = dict.fromkeys(sold, "not installed") | {one.name: one.package for one in installed_functions()}
    rows = [(name, package, sold.get(name)) for name, package in sorted(packages.items())]
    if output.json:
        found = [{"name": name, "package": package, "sold": one and _plain(one)} for name, package, one in rows]
        render.say_json({"functions": found})
        return 0
    shown = [(name, package, rates(one.prices) if one else "not for sale") for name, package, one in rows]
    render.say_table(("function", "package", "micro-credits"), shown)
    return 0


@app.command(help_epilogue=epilogue("quorate function remove search", errors.InvalidField, errors.WorldError))
def remove(name: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Stop selling a function. Its package stays installed, and calls that are running go on.

    Parameters
    ----------
    name
        The function, as `quorate function list` names it.
    """
    if removed := _store().remove(name):
        _wait_for_offers(name, None)
    return output.answer(
        {"name": name, "removed": removed}, f"{name} is no longer for sale" if removed else f"{name} was not for sale"
    )


def _store() -> FunctionStore:
    from quorate.node.roles.provider.functions import FunctionStore

    return FunctionStore(home_folder())


def _plain(function: FunctionOffer) -> dict[str, Any]:
    digests = {"id": function.id.hex(), "build": function.build.hex()}
    return asdict(function) | digests | {"prices": asdict(function.prices)}


def _wait_for_offers(name: str, function: FunctionOffer | None) -> None:
    """If a local network is up, waits until its node has the new offers. The next command may be `quorate run`."""
    from quorate import connect
    from quorate.client.drafting.builder import Builder
    from quorate.client.drafting.defaults import AskedLimits, least_demanding

    if not is_local(str(home_folder())):
        return
    draft = least_demanding(Builder().function(name).everyday(AskedLimits()).build().variants[0])
    until, wanted = time.monotonic() + OFFERED_WITHIN_S, rates(function.prices) if function else None
    with contextlib.suppress(errors.QuorateError), connect() as client:
        providers = client.network().standing_offers
        while [rates(line) for line in client.quote(draft).offers] != ([wanted] * providers if function else []):
            if time.monotonic() > until:
                render.note("not all providers have followed yet; their logs may say why")
                return
            time.sleep(0.1)
