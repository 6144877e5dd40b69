"""The dashboard page that lists the contracts deployed from this device, and shows the selected contract's state."""

from __future__ import annotations

from pathlib import Path

from quorate.client.formatting.units import money, plural, short
from quorate.dashboard.job_labels import contract_name
from quorate.dashboard.page import Headline, Page, PageRequest, Section
from quorate.verify.methods import method_of

LISTED_MAX = 50


async def show(request: PageRequest) -> Page:
    client = request.client
    await client.node_state()  # fails if the node is down, so that this page reports it too
    deployed, chosen = client.contracts(), request.text("contract").lower()
    listed = {"deployed": deployed, "names": {one: contract_name(client, one) for one in deployed[:LISTED_MAX]}}
    if not chosen:
        title = f"This device has deployed {plural(len(deployed), 'contract') if deployed else 'no contract'}"
        more = "Open one to see its state." if deployed else "Deploy one with quorate contract deploy FILE."
        return Page("contracts", Headline("good" if deployed else "plain", title, more), {**listed, "head": None})
    head = (await client.contract(chosen)).head
    assert head is not None
    entries = list((await client.contract_state(chosen)).items())
    needed = method_of(head.deployment.proof).least
    title = f"Contract {client.name_of(chosen) or short(chosen)} is at version {head.version:,}"
    headline = Headline("good", title, f"It holds {money(head.balance_micro)} and {plural(len(entries), 'entry')}.")
    facts = {**listed, "chosen": chosen, "head": head, "entries": entries, "needed": needed}
    return Page("contracts", headline, facts, again_s=5)


CONTRACTS_SECTION = Section("contracts", Path(__file__).with_name("templates"), pages={"/contracts": show})
