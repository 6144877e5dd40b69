"""Requests the quote of a draft from the node, either to print it or to reject a job before it is sent. To *fit* a
draft is to choose its open limits and proof method from the offers. A script's `lanes` are native and WebAssembly."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import time
from typing import TYPE_CHECKING

from msgspec.structs import asdict, replace

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.jobs.explain_output import print_quote, print_short_quote, refusal
from quorate.cli.jobs.run_summary import announce_packages, is_favour
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.market.amount_formatting import in_credits
from quorate.verify.methods import method_of

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.client.drafting.defaults import Fitted

RETRIES_MAX = 4
RETRY_DELAY_S = 0.2
FIRST_PROOF_S = 60
"""Providers offer proofs only after a test proof. On a network younger than this, wait for them to finish it."""


async def fitted_soon(client: Client, draft: Draft) -> Fitted:
    """Fit the draft to the network, and retry briefly if providers are too few, because they may be just starting."""

    await _await_provers(client, draft)
    for _ in range(RETRIES_MAX):
        with contextlib.suppress(errors.CohortTooLarge):
            return await _fitted(client, draft)
        await asyncio.sleep(RETRY_DELAY_S)
    return await _fitted(client, draft)


async def _await_provers(client: Client, draft: Draft) -> None:

    until_s = client.genesis.created_ms / 1000 + FIRST_PROOF_S
    has_notified = False
    while method_of(draft.proof).is_proved and 0 < until_s - time.time() <= FIRST_PROOF_S:
        from quorate.market.shortage_report import NO_PROVER

        if not (await client.quote(draft)).detail.startswith(NO_PROVER):
            return
        if not has_notified:
            render.note_field("waiting", "the network is new, and its providers may still be testing their provers")
        has_notified = True
        await asyncio.sleep(RETRY_DELAY_S)


async def _fitted(client: Client, draft: Draft) -> Fitted:
    """Fit the draft to the network. If no provider can take it now, fail at once and not at the match timeout."""
    fitted = await client.fit(draft)
    if error := refusal(fitted.quote):
        await _require_ledger(client)
        fix = "run quorate quote to see which providers were excluded, and why"
        if (cores := draft.resources.cpu_cores) > 1 and draft.lanes:
            fix += f"; if they have too few cores, pass --cores a number below {cores}"
        error.fix = error.fix or fix
        raise error
    return fitted


async def _require_ledger(client: Client) -> None:
    """Raise the ledger's error if a wrong clock has halted it. It then lists no offers, so providers seem absent."""
    from quorate.jobs.ledger_refusals import build_unavailable_error, is_about_clock

    if is_about_clock(halted := (await client.ledger_state()).halted):
        raise build_unavailable_error(halted)


async def unused_channel(client: Client, fitted: Fitted) -> str:
    """Return a note if the user's open channels are all too small to pay for this one-provider job, or else ""."""

    draft = fitted.draft
    if draft.is_here or draft.buy or draft.call or method_of(draft.proof).places > 1 or client.sender_facts():
        return ""
    needs = {one.provider: one.most_micro + one.attempt_micro for one in fitted.quote.offers}
    own = []
    with contextlib.suppress(errors.UserError, errors.WorldError):  # an optional note must not fail the job
        own = [one for one in await client.channels.list() if one.payer == client.parties.requester.hex()]
        booked = {(one.provider, one.total_micro) for one in await client.reservations.list()} if own else set()
        own = [one for one in own if (one.payee, one.amount_micro) not in booked]  # skip reservations' channels
    usable = [one for one in own if one.stage == "open" and one.payee in needs]
    if not usable or any(one.left_micro >= needs[one.payee] for one in usable):
        return ""
    best = max(usable, key=lambda one: one.left_micro)
    return (
        f"not used: the channel to {best.payee_name or best.payee[:8]} has {in_credits(best.left_micro)} left, and "
        f"this job may cost {in_credits(needs[best.payee])}; add --budget {best.left_micro} (micro-credits)"
    )


async def print_quote_of(client: Client, draft: Draft, share: int, details: bool, output: OutputOptions) -> int:
    """Print the quote of a draft, and return the exit code. `share` is the share of colluders, in thousandths."""
    from quorate.client.chains.rules import SEGMENTS_ADD_UP
    from quorate.client.drafting.defaults import list_build_times_ms

    fitted = draft = await client.lanes.chosen(draft)
    if not output.json:
        announce_packages(draft)
    await _await_provers(client, draft)
    with contextlib.suppress(errors.CohortTooLarge):  # the quote then lists the excluded providers
        fitted = (await client.fit(draft)).draft
    found = await client.quote(fitted, share)
    if found.is_here and not draft.is_here:
        with contextlib.suppress(errors.UserError):  # no provider offers to run it
            away = await client.fit(dataclasses.replace(draft, is_placed=True))
            found = replace(found, ways=(*found.ways, *away.quote.ways))
    builds_ms = [] if found.is_here else list_build_times_ms(draft.program, draft.module)
    if builds_ms and not output.json:
        message = f"a provider first builds {render.plural(len(builds_ms), 'package')}, unless it has them"
        render.say_field(
            "builds", f"{message}; it gets {math.ceil(sum(builds_ms) / 60_000)} minutes for that, at no charge"
        )
    is_anonymous = "anonymous" in client.sender_facts()
    if output.json:
        facts = client.sender_facts() | (draft.origin.runtime_as_data() if draft.origin else {})
        render.say_json(asdict(found) | facts | ({"build_ms_max": sum(builds_ms)} if builds_ms else {}))
    elif details:
        print_quote(found, as_friend=is_favour(draft), is_anonymous=is_anonymous, kind=draft.program.kind)
    else:
        print_short_quote(found, as_friend=is_favour(draft), is_anonymous=is_anonymous)
    error = refusal(found)
    if draft.segment and not (error or output.json):
        render.say_field("chain", SEGMENTS_ADD_UP)
    if error is None or output.json:
        return 0 if error is None else exit_code(error)
    raise error
