"""`quorate token`: manage API tokens. These commands need no user key, so they also work on a provider's machine."""

from __future__ import annotations

from cyclopts import App

from quorate import errors
from quorate.api.endpoints import access
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.teams.access import in_range, token_named
from quorate.client.wall_clock import now_ms
from quorate.model.responses.access_views import TOKEN_DAYS, TokenOrder, TokenView

REFUSALS = (errors.InvalidField, errors.NotSignedIn, errors.NotAllowed, errors.UnknownAccess, *SYSTEM_ERRORS)
NEW = "quorate token new grafana --scope metrics:read --days 90"

app = App(
    name="token",
    help="Manage tokens, which let a program use the node without a key.",
    help_epilogue=epilogue(NEW, *REFUSALS),
)


@app.command(help_epilogue=epilogue(NEW, errors.NameTaken, *REFUSALS))
def new(
    name: str, /, *, scope: list[str], days: int = TOKEN_DAYS, tenant: str = "", output: OutputOptions = PLAIN
) -> int:
    """Print a new token. The node keeps only its hash, so nobody can show it again.

    Parameters
    ----------
    name
        The token's name, as shown in the access log.
    scope
        What the token may do; one or more of jobs:read, jobs:submit, jobs:cancel, results:read, grants:write,
        tenant:manage,
        node:operate, metrics:read, clauses:read and clauses:write.
    days
        How long the token is valid, in days; at most 90.
    tenant
        The tenant whose jobs the token can see (default: the jobs that you can see).
    """
    scopes = tuple(word for given in scope for word in given.split(","))
    foreground.on_interruption("interrupted; nobody has seen this token, so nobody can use it")
    issued = foreground.ask(access.new_token, in_range(TokenOrder(name, scopes, days, tenant)))
    if output.json:
        render.say_json(issued)
    else:
        render.say(issued.token)
        render.note(f"{' '.join(issued.scopes)} for {issued.tenant or 'the whole node'}, {render.plural(days, 'day')}")
        render.note(f"the token is shown only now; to revoke it: quorate token revoke {issued.id}")
    return 0


@app.command(name="list", help_epilogue=epilogue("quorate token list", *REFUSALS))
def listing(*, output: OutputOptions = PLAIN) -> int:
    """Show the valid tokens, without their secrets."""
    views = foreground.ask(access.tokens, None)
    titles = ("id", "name", "tenant", "scopes", "expires in")
    return output.table(
        {"tokens": views}, titles, map(_format_row, views), "no tokens; create one with quorate token new"
    )


def _format_row(view: TokenView) -> tuple[str, ...]:
    left = render.age(view.expires_ms - now_ms())
    return view.id, view.name, view.tenant or "(all)", " ".join(view.scopes), left


@app.command(help_epilogue=epilogue("quorate token revoke grafana", *REFUSALS))
def revoke(token: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Revoke a token and close its open streams.

    Parameters
    ----------
    token
        Its id or name from `quorate token list`, or the token itself.
    """
    foreground.on_interruption("interrupted; quorate token list shows whether it is revoked")
    view = foreground.ask(access.revoke_token, token_named(token))
    return output.answer(view, f"revoked {view.name} ({view.id})")
