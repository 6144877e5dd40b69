"""`quorate tenant`: manages groups of users who share jobs and quotas. A tenant's *pool* account funds new people."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, TypeVar

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.access_views import (
    INVITATION_DAYS,
    NEWCOMER_MICRO,
    Quotas,
    RoleName,
    TenantInvitation,
    TenantView,
)

if TYPE_CHECKING:
    from quorate.client.teams.access import Access

T = TypeVar("T")
Name = Annotated[str, Parameter(help="The name of the tenant.")]
REFUSALS = (errors.InvalidField, errors.NotSignedIn, errors.NotAllowed, errors.UnknownAccess, *SYSTEM_ERRORS)
ADD = "quorate tenant add research --jobs-open 200 --spend-day 5000000"
INVITE = "quorate tenant invite research --role submitter"

app = App(
    name="tenant",
    help="Share your node with groups of people who cannot see each other's jobs.",
    help_epilogue=epilogue(f"{ADD}\n{INVITE}", *REFUSALS),
)
app.command("quorate.cli.access.log:app", name="log", help="Show or export the access log.")


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TenantOptions:
    jobs_open: int | None = None
    """The maximum number of concurrent jobs (initially 1,000)."""
    spend_day: int | None = None
    """The maximum spending on jobs per day (UTC), in micro-credits (initially no limit)."""
    upload_day: int | None = None
    """The maximum upload of programs, inputs and data sets per day, in bytes (initially 4 GiB)."""
    streams: int | None = None
    """The maximum number of open event streams (initially 100)."""
    rate: int | None = None
    """The rate limit for each person and token, in points per second; reading a status costs one (initially 1,000)."""
    credits: int | None = None
    """Micro-credits that each new person who may submit jobs gets from the tenant (initially 500,000,000)."""

    @property
    def quotas(self) -> dict[str, int]:
        named = {"jobs_open": self.jobs_open, "streams": self.streams, "rate": self.rate}
        named |= {"spend_day_micro": self.spend_day, "upload_day_bytes": self.upload_day}
        return {field: amount for field, amount in named.items() if amount is not None}


UNCHANGED = TenantOptions()


@app.command(help_epilogue=epilogue(ADD, errors.NameTaken, *REFUSALS))
def add(name: Name, /, *, terms: TenantOptions = UNCHANGED, output: OutputOptions = PLAIN) -> int:
    """Add a tenant: people who share their jobs and quotas."""
    credits_micro = NEWCOMER_MICRO if terms.credits is None else terms.credits
    return _run_request(
        output, lambda access: access.add_tenant(name, Quotas(**terms.quotas), credits_micro), _print_tenant
    )


@app.command(name="set", help_epilogue=epilogue("quorate tenant set research --jobs-open 500", *REFUSALS))
def change(name: Name, /, *, terms: TenantOptions = UNCHANGED, output: OutputOptions = PLAIN) -> int:
    """Change quotas of a tenant. Those that you omit are unchanged."""
    return _run_request(output, lambda access: access.set_tenant(name, terms.credits, **terms.quotas), _print_tenant)


@app.command(help_epilogue=epilogue(INVITE, errors.TooFewCredits, *REFUSALS))
def invite(
    name: Name, /, *, role: RoleName = "submitter", days: int = INVITATION_DAYS, output: OutputOptions = PLAIN
) -> int:
    """Print a secret invitation code with which one person joins a tenant.

    A newcomer's first credits come from the tenant's account, its pool. If the pool has too little, this command sends
    it the difference from your account.

    Parameters
    ----------
    role
        A viewer reads. A submitter also runs and cancels jobs. A manager also invites and creates tokens. An operator
        also runs the node, and at a governor's node invites and removes machines.
    days
        How long the invitation is valid, in days.
    """

    def say(made: TenantInvitation) -> None:
        render.say(f"join with: quorate tenant join {made.invitation}")
        render.say(f"one use, {render.plural(days, 'day')}; {made.role} of {made.tenant} at {made.url}")
        if made.credits_micro:
            render.say(
                f"the new person gets {render.money(made.credits_micro)} from the tenant's pool; you paid any shortfall"
            )
        if made.url.startswith("unix:"):
            render.note("only you can open this socket; for other people, start the node with --door ADDRESS")

    return _run_request(output, lambda access: access.invite(name, role, days), say)


@app.command(
    help_epilogue=epilogue(
        "quorate tenant join INVITATION",
        errors.InvitationRefused,
        errors.AlreadyJoined,
        errors.WrongNetwork,
        errors.InvalidField,
        *SYSTEM_ERRORS,
    )
)
def join(invitation: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Join a tenant. From then on, your commands go to its node, and its people see your jobs there.

    Parameters
    ----------
    invitation
        The code that `quorate tenant invite` printed, or a file with it.
    """
    from quorate.access.invitations import read_line
    from quorate.cli.terminal.invitation_input import invitation_from
    from quorate.client.teams.tenant_join import join_tenant

    line = invitation_from(invitation, read_line)
    foreground.on_interruption("interrupted; run the same command again within ten minutes")
    session = foreground.run(lambda: join_tenant(line.text))
    account = foreground.with_client(lambda client: client.account())
    if output.json:
        about = {"tenant": session.tenant, "role": session.role}
        render.say_json(about | {"account": account.account, "balance_micro": account.balance_micro})
    else:
        render.say(f"joined {render.printable(session.tenant)} as {session.role}")
        render.say(f"your account {render.short(account.account)} has {render.money(account.balance_micro)}")
    return 0


@app.command(name="list", help_epilogue=epilogue("quorate tenant list\nquorate tenant list research", *REFUSALS))
def listing(name: Name = "", /, *, output: OutputOptions = PLAIN) -> int:
    """Show the tenants and what they use, or one tenant with its people."""
    if name:
        return _run_request(output, lambda access: access.tenant(name), _print_tenant)

    async def ask(access: Access) -> dict[str, list[TenantView]]:
        return {"tenants": await access.tenants()}

    return _run_request(output, ask, lambda found: _print_tenants(found["tenants"]))


@app.command(
    help_epilogue=epilogue(
        "quorate tenant remove research --person 3fa9c1d2\nquorate tenant remove research", *REFUSALS
    )
)
def remove(name: Name, /, *, person: str | None = None, output: OutputOptions = PLAIN) -> int:
    """Remove one person, or a whole tenant. Their sessions, streams, tokens and invitations end at once.

    Parameters
    ----------
    person
        The person to remove, as an account from `quorate tenant list NAME` (default: the whole tenant).
    """
    if person is not None:
        return _run_request(output, lambda access: access.remove_person(name, person), _print_tenant)

    async def ask(access: Access) -> dict[str, str]:
        await access.remove_tenant(name)
        return {"removed": name}

    return _run_request(
        output,
        ask,
        lambda _: render.say(f"removed {name}; its jobs keep running, and the credits left in its pool are yours"),
    )


@app.command(help_epilogue=epilogue("quorate tenant resume research", *REFUSALS))
def resume(name: Name, /, *, output: OutputOptions = PLAIN) -> int:
    """Let the people of a tenant sign in again after a backup was restored. First remove those who have left since."""
    return _run_request(output, lambda access: access.resume_tenant(name), _print_tenant)


def _run_request(
    output: OutputOptions, request: Callable[[Access], Awaitable[T]], print_result: Callable[[T], None]
) -> int:
    foreground.on_interruption("interrupted; quorate tenant list shows what has happened")
    found = foreground.with_client(lambda client: request(client.access))
    (render.say_json if output.json else print_result)(found)
    return 0


def _format_usage(view: TenantView) -> tuple[str, str, str]:
    used, quotas = view.used, view.quotas
    spent = in_credits(used.spend_day_micro, unit=False) + (
        "" if quotas.spend_day_micro is None else f" of {in_credits(quotas.spend_day_micro, unit=False)}"
    )
    sent = f"{render.size(used.upload_day_bytes)} of {render.size(quotas.upload_day_bytes)}"
    return f"{used.jobs_open:,} of {quotas.jobs_open:,}", spent, sent


def _print_tenants(views: list[TenantView]) -> None:
    if views:
        titles = ("tenant", "people", "open jobs", "credits today", "sent today")
        render.say_table(titles, ((view.name, len(view.people), *_format_usage(view)) for view in views))
        if paused := [view.name for view in views if view.paused]:
            render.note(f"paused since a restore: {', '.join(paused)}; see quorate tenant list {paused[0]}")
    else:
        render.say("no tenants; create one with quorate tenant add NAME")


def _print_tenant(view: TenantView) -> None:
    jobs, spent, sent = _format_usage(view)
    render.say_field("tenant", view.name)
    if view.paused:
        render.say_field(
            "paused", f"this list of people comes from a backup; review it, then run quorate tenant resume {view.name}"
        )
    render.say_field("open", f"{jobs} jobs, {view.used.streams} of {view.quotas.streams:,} streams")
    render.say_field("today", f"{spent} credits, {sent}")
    render.say_field(
        "each",
        f"{view.quotas.rate:,} request points a second (a status request costs 1); {render.money(view.credits_micro)} "
        "at joining",
    )
    for person in view.people:
        render.say_field(person.role, person.account)
    if not view.people:
        render.say_field("people", f"none; quorate tenant invite {view.name} --role submitter")
