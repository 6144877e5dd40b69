"""`quorate node earnings`: lists a provider's runs, with what each has earned."""

from __future__ import annotations

from datetime import datetime

import msgspec
from cyclopts import App

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints.earnings import LatestWork, own_earnings
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.formatting.earnings import OUTCOMES, describe_earned, describe_unpaid
from quorate.client.formatting.units import duration
from quorate.market.amount_formatting import in_credits
from quorate.model.payments.money import AccountView
from quorate.model.responses.earnings_views import WorkView

earnings_app = App(
    name="earnings",
    help_epilogue=epilogue(
        "quorate node earnings\nquorate node earnings --unpaid --limit 50",
        errors.InvalidField,
        errors.PolicyRefused,
        *SYSTEM_ERRORS,
    ),
)


@earnings_app.default
def earnings(
    *, unpaid: bool = False, limit: int = 5, cursor: int = 0, of: str = "", output: OutputOptions = PLAIN
) -> int:
    """List the runs of this provider with their outcomes and pay, and show its totals, stake and score.

    Parameters
    ----------
    unpaid
        List only the runs that have earned nothing, or only the attempt fee.
    limit
        The number of runs to list, newest first. The provider keeps its latest 5,000.
    cursor
        Continue an earlier list, with the number that it has printed.
    of
        A provider of a local network, such as provider-1.
    """
    try:
        view = foreground.ask(own_earnings, LatestWork(limit, cursor, unpaid), process=of)
    except (errors.PolicyRefused, errors.NotAllowed):
        fix = "run this command on a provider's machine; on a local network, add --of provider-1"
        raise errors.PolicyRefused("you do not own a provider here, so it has no runs", field="node", fix=fix) from None
    account = _fetch_account(view.node, of)
    if output.json:
        stake_micro, score = (account.stake_micro, account.reputation) if account else (None, None)
        render.say_json(msgspec.structs.asdict(view) | {"stake_micro": stake_micro, "score": score})
        return 0
    render.say_field("earned", describe_earned(view))
    render.say_field("unpaid", describe_unpaid(view))
    if account:
        render.say_field("stake", f"{in_credits(account.stake_micro)}; the score is {account.reputation:,} of 10,000")
    if view.runs:
        render.say_table(("accepted", "job", "outcome", "ran", "credits"), [_format_run(run) for run in view.runs])
    if view.next:
        render.note_field("more", f"repeat the command with --cursor {view.next}, or with a higher --limit")
    return 0


def _fetch_account(node: str, process: str) -> AccountView | None:
    """Return the provider's account, or None if the ledger does not respond. The runs can be listed without it."""
    try:
        return foreground.ask(endpoints.account, endpoints.AccountName(node), process=process)
    except errors.WorldError as error:
        render.note(f"stake and score are unknown, because {error.message}")
        return None


def _format_run(run: WorkView) -> tuple[str, ...]:
    return (
        f"{datetime.fromtimestamp(run.accepted_ms / 1000):%d %b %H:%M}",
        render.short(run.job),
        OUTCOMES[run.outcome] + (f" ({render.printable(run.detail)})" if run.detail else ""),
        duration(run.duration_ms) if run.duration_ms else "-",
        "-" if run.outcome in ("open", "unknown") else in_credits(run.pay_micro, unit=False),
    )
