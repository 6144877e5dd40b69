"""The page of tenants, tokens and grants. The node, not this page, authorizes each action."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import cast, get_args

from quorate.client.formatting.units import age, plural
from quorate.dashboard.page import Care, Headline, Page, PageRequest, done
from quorate.model.responses.access_views import TOKEN_DAYS, Quotas, QuotaUse, RoleName, TokenView
from quorate.model.units import DAY_MS
from quorate.model.users.grant import did_of

LOG_LINES, LOG_SHOWN = 200, 12
SOON_MS = 3 * DAY_MS  # a token that expires within this time gets a warning


async def show(request: PageRequest) -> Page:
    access = request.client.access
    caller = await access.caller()
    manages = "tenant:manage" in caller.scopes
    tenants, tokens = (await access.tenants(), await access.tokens()) if manages else ((), ())
    lines = (await access.log(LOG_LINES)).lines if manages else ()
    uses = {one.name: (one.quotas, one.used) for one in tenants}
    if caller.quotas and caller.used:
        uses[caller.tenant] = (caller.quotas, caller.used)
    facts = {
        "caller_view": caller,
        "manages": manages,
        "tenants": tenants,
        "tokens": tokens,
        "grants": await request.client.grants.list(),
        "name_of": request.client.name_of,
        "me": did_of(request.client.parties.requester),
        "log": [line for line in lines if (line.caller, line.via) != (caller.name, caller.via)][:LOG_SHOWN],
        "roles": get_args(RoleName),
        "token_days": TOKEN_DAYS,
        "seen_by_token": {"": "all tenants"} | {one.name: one.name for one in tenants},
    }
    care = [*(one for name, use in uses.items() for one in _list_reached_quotas(name, *use)), *_list_expiring(tokens)]
    paused = "It has been paused since a restore. Remove the people who left after the backup, then resume it."
    care += [Care("warn", one.name, paused, f"#tenant-{one.name}") for one in tenants if one.paused]
    if caller.tenant:
        texts = (
            f"You are {caller.role} of {caller.tenant}",
            "You see the jobs of this tenant, and what is granted to you.",
        )
    else:
        texts = "You own this node", f"It has {plural(len(tenants), 'tenant')} and {plural(len(tokens), 'token')}."
    return Page("access", Headline("good", *texts), facts, care, again_s=5)


def _list_reached_quotas(tenant: str, quotas: Quotas, used: QuotaUse) -> Iterator[Care]:
    names = {
        "jobs_open": "open jobs",
        "spend_day_micro": "credits",
        "upload_day_bytes": "uploads",
        "streams": "streams",
    }
    for field, name in names.items():
        if (limit := getattr(quotas, field)) is not None and getattr(used, field) >= limit:
            yield Care("warn", tenant, f"Its quota of {name} is reached.", f"#tenant-{tenant}")


def _list_expiring(tokens: Sequence[TokenView]) -> Iterator[Care]:
    for token in tokens:
        if 0 < (left_ms := token.expires_ms - time.time_ns() // 1_000_000) < SOON_MS:
            yield Care("warn", token.name, f"This token expires in {age(left_ms)}. Create a new one.", "#tokens")


async def add_tenant(request: PageRequest) -> Page:
    jobs = request.number("jobs-open")
    quotas = Quotas(Quotas().jobs_open if jobs is None else jobs, request.micro_credits("spend-day-credits"))
    added = await request.client.access.add_tenant(request.text("name"), quotas)
    return done(f"Tenant {added.name} was added", "Now invite its people.")


async def resume_tenant(request: PageRequest) -> Page:
    resumed = await request.client.access.resume_tenant(request.text("tenant"))
    return done(f"The people of {resumed.name} can sign in again")


async def invite(request: PageRequest) -> Page:
    made = await request.client.access.invite(request.text("tenant"), cast(RoleName, request.text("role")))
    more = "It works once, for whoever has it. That person runs:"
    return done(f"The invitation to {made.tenant} was created", more, f"quorate tenant join {made.invitation}")


async def remove_person(request: PageRequest) -> Page:
    await request.client.access.remove_person(request.text("tenant"), request.text("account"))
    return done("The key was removed from the tenant")


async def new_token(request: PageRequest) -> Page:
    days = TOKEN_DAYS if (given := request.number("days")) is None else given
    made = await request.client.access.new_token(
        request.text("name"), request.texts("scope"), days, request.text("sees")
    )
    return done(f"Token {made.name} was created", "Copy it now: the node does not keep it.", made.token)


async def revoke_token(request: PageRequest) -> Page:
    await request.client.access.revoke_token(request.text("token"))
    return done("The token is revoked")


async def end_grant(request: PageRequest) -> Page:
    await request.client.grants.remove(request.text("grant"))
    return done("The grant has ended", "The recipient keeps anything already read.")
