"""`quorate cover`: the contract that holds the money of a clause."""

from __future__ import annotations

from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import WORLD, epilogue
from quorate.client.client import Client
from quorate.client.money import checked_amount
from quorate.model.contract import ID_BYTES
from quorate.node.config import home_folder
from quorate.products.clauses.client import covers
from quorate.products.clauses.client.covers import cover_called, read_cover
from quorate.products.clauses.rules.cover import CoverTerms

NEW = (
    "quorate cover new cover --needed 2 --most 500000 --fund 900000 \\\n"
    "    --witness auditor --witness insurer --witness farmers-union"
)
KNOWN = (errors.InvalidField, errors.UnknownContract, errors.BadContract)
CoverName = Annotated[str, Parameter(help="The name that a clause gives as `pay`, or the cover's id.")]

app = App(
    name="cover",
    help="Put money aside that witnesses pay out, once for each event.",
    help_epilogue=epilogue(f"{NEW}\nquorate cover show cover", *KNOWN, *WORLD),
)


@app.command(
    help_epilogue=epilogue(
        NEW,
        errors.InvalidField,
        errors.NameTaken,
        errors.UnknownAccount,
        errors.CohortTooLarge,
        errors.UnaffordableJob,
        *WORLD,
    )
)
def new(
    name: str, /, *, witness: tuple[str, ...], needed: int, most: int, fund: int = 0, output: OutputOptions = PLAIN
) -> int:
    """Deploy a cover, pay money into it, and name it for your clauses.

    Its terms never change. Money leaves it only when enough witnesses approve: you cannot take it back alone.

    Parameters
    ----------
    name
        What your clauses call it: pay = "NAME".
    witness
        A did:quorate, or the name of a key on this machine. Repeat it for each witness.
    needed
        How many witnesses must approve the same payment.
    most
        The most that one event pays, in micro-credits.
    fund
        Micro-credits to pay in now.
    """
    home = home_folder()
    if covers.name_file(home, name).exists():
        raise errors.NameTaken(f"you have a cover {name}", field="name", fix=f"quorate cover fund {name} AMOUNT")
    if fund:
        checked_amount(fund)

    async def work(client: Client) -> int:
        accounts = [await covers.account_called(client, home, one) for one in witness]
        contract = await covers.deploy_cover(
            client, CoverTerms(tuple(one[:ID_BYTES] for one in accounts), needed, most)
        )
        covers.name_cover(home, name, contract)
        if fund:
            try:
                await covers.fund_cover(client, contract, fund)
            except errors.QuorateError as fault:
                fault.fix = f"{fault.fix}; the cover is made, so then: quorate cover fund {name} {fund}".lstrip("; ")
                raise
        return await _shown(client, name, contract, output)

    return foreground.with_client(work)


@app.command(
    name="fund", help_epilogue=epilogue("quorate cover fund cover 500000", *KNOWN, errors.UnaffordableJob, *WORLD)
)
def top_up(name: CoverName, amount: int, /, *, output: OutputOptions = PLAIN) -> int:
    """Pay more money into a cover. Cases that wait for money then go on.

    Parameters
    ----------
    amount
        Micro-credits.
    """
    contract, amount_micro = covers.cover_called(home_folder(), name), checked_amount(amount)

    async def work(client: Client) -> int:
        await covers.fund_cover(client, contract, amount_micro)
        return await _shown(client, name, contract, output)

    return foreground.with_client(work)


@app.command(help_epilogue=epilogue("quorate cover show cover", *KNOWN, *WORLD))
def show(name: CoverName, /, *, output: OutputOptions = PLAIN) -> int:
    """Show the terms of a cover, its money, and what it has paid."""
    contract = cover_called(home_folder(), name)
    return foreground.with_client(lambda client: _shown(client, name, contract, output))


async def _shown(client: Client, name: str, contract: str, output: OutputOptions) -> int:
    cover = await read_cover(client, contract)
    terms, paid = cover.terms, cover.payouts()
    paid_micro = sum(one.amount_micro for one in paid)
    if output.json:
        money = {"most_micro": terms.most_micro, "balance_micro": cover.balance_micro, "paid_micro": paid_micro}
        people = {"witnesses": [one.hex() for one in terms.witnesses], "needed": terms.needed}
        render.say_json({"name": name, "contract": contract, **people, **money, "events_paid": len(paid)})
        return 0
    render.say(f"{name} is {contract}")
    render.say(
        f"it pays when {terms.needed} of {len(terms.witnesses)} witnesses agree, at most {terms.most_micro:,} an event"
    )
    render.say(f"it holds {render.money(cover.balance_micro)}; events paid: {len(paid)}, with {paid_micro:,} in all")
    return 0
