"""`quorate account` and `quorate stake`: shows and moves the money of a user or of a provider."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.jobs.job_ids import member_names, named
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.client import Client
from quorate.client.keys.keyring import USER
from quorate.home.config import home_folder, load_config
from quorate.market.amount_formatting import in_credits
from quorate.model.payments.money import AccountView

LEAVING_LINES = 3  # how many pending withdrawals of stake ("leaving") get a line each; the rest are summed
Amount = Annotated[
    int,
    Parameter(help="The amount in micro-credits, such as 5000 or 5,000. One credit is 1,000,000 micro-credits."),
]
Owner = Annotated[
    str,
    Parameter(
        help="The directory with the account's key: a name under QUORATE_HOME, or a path with a slash (default: "
        "client; on a provider's machine: node)."
    ),
]

account = App(
    name="account",
    help="Show your credits, and send some.",
    help_epilogue=epilogue("quorate account\nquorate account --of provider-1", errors.MissingKey, *SYSTEM_ERRORS),
)
stake = App(
    name="stake",
    help="Add to a provider's stake, its deposit against cheating, or withdraw some.",
    help_epilogue=epilogue("quorate stake add 100000\nquorate stake take 50000", *SYSTEM_ERRORS),
)


@account.default
def show(*, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Show your credits, and send some."""
    if not output.json and provider_folder(of) != of:
        _run_and_print("node", output, lambda client: client.account())
        render.say("\nyour jobs are paid from this account:")
    return _run_and_print(of, output, lambda client: client.account())


@account.command(
    help_epilogue=epilogue(
        "quorate account send 5000 --to provider-1", errors.TooFewCredits, errors.UnknownAccount, *SYSTEM_ERRORS
    )
)
def send(amount: Amount, /, *, to: str, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Send credits to another account. This cannot be undone.

    Parameters
    ----------
    to
        A name or an id from `quorate network members`, or the full id that `quorate account` shows to the receiver.
    """
    return _run_and_print(
        of, output, lambda client: client.send(amount, to), lambda _: f"sent {in_credits(amount)} to {to}"
    )


@account.command(
    help_epilogue=epilogue(
        "quorate account scores --recompute", errors.BadCommitment, errors.ResultGone, *SYSTEM_ERRORS
    )
)
def scores(*, recompute: bool = False, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Show the reputation score of every operator.

    Parameters
    ----------
    recompute
        Recompute the scores from the ledger's events, and compare them with the published ones.
    """

    async def fetch(client: Client) -> dict[str, int]:
        if not recompute:
            return await client.scores()
        found, page = await client.recomputed_scores()
        if wrong := sorted(name for name, _ in found.items() ^ (page.scores or {}).items()):
            raise errors.BadCommitment(
                f"the published score of {wrong[0]} does not match the ledger's events, from which that provider's "
                "reputation was recomputed",
                field="scores",
            )
        return found

    by_operator = foreground.with_client(fetch, user=folder_of(of))
    if output.json:
        render.say_json({"scores": by_operator, "recomputed": recompute})
        return 0
    if by_operator:
        ranked = sorted(by_operator, key=lambda name: (-by_operator[name], name))
        render.say_table(("operator", "score"), [(name, by_operator[name]) for name in ranked])
    checked = "; recomputed from the ledger's events" if recompute else ""
    render.say(f"all {'other ' if by_operator else ''}operators have 500 of 10,000{checked}")
    return 0


@stake.command(help_epilogue=epilogue("quorate stake add 100000", errors.TooFewCredits, *SYSTEM_ERRORS))
def add(amount: Amount, /, *, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Move available credits to your stake, the deposit that backs your jobs."""
    return _run_and_print(
        provider_folder(of), output, lambda client: client.add_stake(amount), lambda _: f"staked {in_credits(amount)}"
    )


@stake.command(
    help_epilogue=epilogue("quorate stake take 50000", errors.TooFewCredits, errors.StakeLocked, *SYSTEM_ERRORS)
)
def take(amount: Amount, /, *, of: Owner = "", output: OutputOptions = PLAIN) -> int:
    """Withdraw stake. It is released when no job that it backed can still be disputed, usually after eight days."""

    def headline(view: AccountView) -> str:
        if not view.leaving:
            return f"{in_credits(amount)} were withdrawn, but immediately forfeited as a bond"
        due = _to_local_time(view.leaving[-1].due_ms)
        return f"{in_credits(amount)} are yours on {due.day} {due:%B}; until then they still back your jobs"

    return _run_and_print(provider_folder(of), output, lambda client: client.take_stake(amount), headline)


def _run_and_print(
    of: str,
    output: OutputOptions,
    request: Callable[[Client], Awaitable[AccountView]],
    headline: Callable[[AccountView], str] | None = None,
) -> int:
    """Run `request` and print the resulting account. Commands that move money pass a `headline` to print first."""

    async def asked(client: Client) -> tuple[AccountView, dict[str, str]]:
        if headline:
            foreground.on_interruption("interrupted; quorate account shows whether the money has moved")
        view = await request(client)
        others = () if headline or output.json else (moved.other for moved in view.movements)
        return view, await member_names(client, others)

    view, names = foreground.with_client(asked, user=folder_of(of))
    if output.json:
        render.say_json(view)
        return 0
    if headline:
        render.say(headline(view))
    else:
        render.say_field("account", view.account)
    if view.name and not headline:
        role = f"{view.role} of {view.operator}" if view.operator else view.role
        render.say_field("name", f"{view.name}, {'former ' if view.removed else ''}{role}")
    _print_balances(view)
    if not headline:
        _print_history(view, names)
    return 0


def _print_history(view: AccountView, names: dict[str, str]) -> None:
    if view.operator:
        render.say_field("score", f"{view.reputation:,} of 10,000 ({view.operator})")
    if promised := view.uptime.promised_per_mille:
        missed = f"missed {view.uptime.missed_hours:,} of {view.uptime.hours:,} hours"
        render.say_field("uptime", f"promised {promised / 10:g} %; {missed}")
    if view.machines:
        render.say_field("earned", ", ".join(f"{in_credits(one.earned_micro)} by {one.name}" for one in view.machines))
    for moved in view.movements:
        job = f"job {moved.job[:8]}" if moved.job else ""
        amount = ("+" if moved.amount_micro >= 0 else "") + in_credits(moved.amount_micro, unit=False)
        render.say(f"{amount:<9} {job:<14} {named(moved.line, names)}")


def provider_folder(of: str) -> str:
    """Return the key directory that holds the stake: `of`, or by default "node" if the node both sells and buys."""
    path = home_folder() / "node" / "config.json"
    return "node" if not of and path.exists() and {"provider", "requester"} <= {*load_config(path).roles} else of


def folder_of(of: str) -> str:
    if os.sep in of:
        return str(Path(of).absolute())
    return of or (USER if (home_folder() / USER).is_dir() else "node")


def _print_balances(view: AccountView) -> None:
    render.say_field("free", in_credits(view.balance_micro))
    render.say_field("stake", f"{in_credits(view.stake_micro)}, the deposit that a provider loses if it cheats")
    if view.channels_micro:
        render.say_field("aside", f"{in_credits(view.channels_micro)} in channels")
    if view.payout_note_micro:
        render.say_field("payouts", f"go into notes of {in_credits(view.payout_note_micro)}")
    for part in view.leaving[:LEAVING_LINES]:
        due = _to_local_time(part.due_ms)
        render.say_field("leaving", f"{in_credits(part.amount_micro)}, until {due.day} {due:%B, %H:%M}")
    if later := view.leaving[LEAVING_LINES:]:
        render.say_field("leaving", f"{in_credits(sum(part.amount_micro for part in later))} later")
    if view.lent_micro:
        render.say_field("lent", f"{in_credits(view.lent_micro)} of the stake belong to the treasury")


def _to_local_time(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms / 1000, UTC).astimezone()
