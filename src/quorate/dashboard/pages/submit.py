"""The form that sends a job. It shows the quote first, and sends nothing that costs more than that quote."""

from __future__ import annotations

import asyncio
import secrets
from dataclasses import replace

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.drafting.request_to_job import SUFFIXES
from quorate.client.formatting.units import money
from quorate.client.job_forms import draft_of
from quorate.dashboard.page import Elsewhere, Headline, Page, PageRequest
from quorate.errors import InvalidField, PolicyRefused, UnaffordableJob, UserError
from quorate.model.responses.views import Quote
from quorate.model.units import MicroCredits
from quorate.privacy.tiers import TIERS
from quorate.verify.methods import METHODS, uses_check

NOTHING_YET = Headline("plain", "Choose a program to see its price", "Nothing is paid until you send the job.")


async def show(request: PageRequest) -> Page:
    return _page(NOTHING_YET)


def _page(headline: Headline, **quoted: object) -> Page:
    facts = {"tiers": TIERS, "methods": METHODS, "suffixes": (*SUFFIXES, ".mhb"), "quote": None, **quoted}
    return Page("submit", headline, facts, again_s=0)


async def quote(request: PageRequest) -> Page:
    if not request.files("program"):
        return _page(NOTHING_YET)
    notes: list[str] = []
    try:
        headline, facts = priced(await _fitted(request, notes))
    except UserError as error:
        return _page(Headline("bad", "This job cannot be sent", str(error)))
    return _page(headline, notes=notes, **facts)


def priced(fitted: Fitted) -> tuple[Headline, dict[str, object]]:
    """Return a quote's headline and data, with a new idempotency key so that a double click starts only one job."""
    draft, found = fitted
    return price_headline(draft, _cost(found)), {
        "quote": found,
        "is_check": uses_check(draft.proof),
        "most": _cost(found),
        "key": secrets.token_hex(16),
    }


def price_headline(draft: Draft, most_micro: int) -> Headline:
    if draft.is_here:
        return Headline("good", "Your own node runs this, free", "It reads input and result. Nobody checks the result.")
    readers = draft.tier.words.note.format(providers="the providers that run it")
    return Headline("good", f"This costs at most {money(most_micro)}", f"Input and result: {readers}.")


async def send(request: PageRequest) -> Elsewhere:
    draft = as_agreed(request, await _fitted(request, []))
    return Elsewhere(f"/jobs/{await request.client.submit(draft, request.text('key'))}")


def as_agreed(request: PageRequest, fitted: Fitted) -> Draft:
    """Return the draft with the quote as its budget. Raises if that exceeds the price that the user has agreed to."""
    agreed, key = request.number("agreed"), request.text("key")
    if agreed is None or not key:
        raise InvalidField(
            "the job was sent before its price was shown", field="quote", fix="wait for the price, then send the job"
        )
    draft, found = fitted
    if _cost(found) > agreed:
        text = f"the job's price has risen to {money(_cost(found))}"
        raise UnaffordableJob(text, field="price", limit=money(agreed), fix="get a new quote")
    # The escrow of a check grows in a dispute, up to the quoted price.
    budget_micro = max(1, found.escrow_micro - found.bond_micro, _cost(found) * uses_check(draft.proof))
    return replace(draft, budget_micro=MicroCredits(budget_micro), spare_micro=0)


def _cost(found: Quote) -> int:
    return found.most_micro + found.attempts_micro


async def _fitted(request: PageRequest, notes: list[str]) -> Fitted:
    return await with_quote(request, await asyncio.to_thread(draft_of, request, notes))


async def with_quote(request: PageRequest, draft: Draft) -> Fitted:
    fitted = await request.client.fit(draft)
    if fitted.quote.error:
        text = "; ".join((fitted.quote.detail, *fitted.quote.removed[:3]))
        raise PolicyRefused(text, field="providers", fix="lower a limit, or choose fewer providers")
    return fitted
