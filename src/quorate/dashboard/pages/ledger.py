"""The page of the user's money, and of the ledger's sequencer or validators. A `Care` is an item needing attention."""

from __future__ import annotations

from quorate.client.formatting.units import money, short
from quorate.dashboard import job_labels
from quorate.dashboard.page import Care, Headline, Page, PageRequest, sentence
from quorate.errors import WorldError

PAYMENTS = 10  # how many jobs are fetched for the list of payments


async def show(request: PageRequest) -> Page:
    client, account = request.client, None
    ledger, network = await client.ledger_state(), await client.network()
    counts = await client.counts(per="hour", last=24)
    headline = Headline("bad", "The ledger has halted", sentence(ledger.halted))
    try:
        account = None if ledger.halted else await client.account()
    except WorldError as error:
        headline = Headline("bad", "The ledger does not respond", str(error))
    if account:
        more = f"The ledger is at block {network.ledger_height:,}. {sentence(ledger.tolerance)}"
        headline = Headline(
            "good" if account.balance_micro else "warn", f"You have {money(account.balance_micro)}", more
        )
    paid = [(job_labels.name(client, job), job) for job in await client.list(PAYMENTS) if job.settled]
    care = [
        Care("warn", one.name or short(one.id), "Your node has no connection to this validator.", "#validators")
        for one in ledger.validators
        if one.power and not one.reached
    ]
    facts = {"ledger": ledger, "network": network, "account": account, "counts": counts, "paid": paid}
    return Page("ledger", headline, facts | {"channels": await client.channels.list()}, care)
