"""`quorate friend`: manages the rules by which a node runs other nodes' jobs for free or on credit."""

from __future__ import annotations

from typing import Annotated, TypeVar

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.endpoints import Endpoint, friends
from quorate.cli.machines.money import Amount
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.formatting.friends import friend_line
from quorate.client.user_text.friend_names import node_named
from quorate.model.market.friends import FriendList, FriendOrder, Repayment

Request = TypeVar("Request")
NodeName = Annotated[str, Parameter(help="A name or an id from `quorate network members`.")]
Whose = Annotated[
    str, Parameter(help="In a local network, the node to act on, such as provider-1 (default: your node).")
]

app = App(
    name="friend",
    help="Give a friend's node free service or credit. The friend runs its jobs with --buy friend.",
    help_epilogue=epilogue("quorate friend add anna --free\nquorate friend list", *SYSTEM_ERRORS),
)


@app.command(
    help_epilogue=epilogue(
        "quorate friend add anna --free\nquorate friend add ben --credit 500000\nquorate friend add carl --vouch",
        errors.UnknownAccount,
        errors.ContradictoryOptions,
        errors.InvalidField,
        *SYSTEM_ERRORS,
    )
)
def add(
    node: NodeName,
    /,
    *,
    free: bool = False,
    credit: int = 0,
    vouch: bool = False,
    of: Whose = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Add a friend, or replace the rule for an existing one.

    Parameters
    ----------
    free
        Run the friend's jobs for free.
    credit
        Run the friend's jobs on credit at your standing prices, up to a debt of this many micro-credits.
    vouch
        Let the friend use a tenth of the credit that providers give you. You owe what it has not paid after 30 days.
    """
    return _request_and_print(of, output, friends.add_friend, FriendOrder(node_named(node), free, credit, vouch))


@app.command(name="list", help_epilogue=epilogue("quorate friend list", *SYSTEM_ERRORS))
def listing(*, of: Whose = "", output: OutputOptions = PLAIN) -> int:
    """Show your friends, their friends, and who owes what."""
    return _request_and_print(of, output, friends.friends, None)


@app.command(
    help_epilogue=epilogue("quorate friend remove anna", errors.UnknownFriend, errors.UnknownAccount, *SYSTEM_ERRORS)
)
def remove(node: NodeName, /, *, of: Whose = "", output: OutputOptions = PLAIN) -> int:
    """Remove a friend. Its debt remains."""
    return _request_and_print(of, output, friends.remove_friend, friends.FriendName(node_named(node)))


@app.command(
    help_epilogue=epilogue("quorate friend paid ben 5000", errors.InvalidField, errors.UnknownAccount, *SYSTEM_ERRORS)
)
def paid(node: NodeName, amount: Amount, /, *, of: Whose = "", output: OutputOptions = PLAIN) -> int:
    """Record that a friend has repaid you, for example with `quorate account send`."""
    return _request_and_print(of, output, friends.note_repayment, Repayment(node_named(node), amount))


def _request_and_print(
    of: str, output: OutputOptions, endpoint: Endpoint[Request, FriendList], request: Request
) -> int:
    views = foreground.ask(endpoint, request, process=of).friends
    if output.json:
        render.say_json({"friends": views})
    elif not views:
        render.say("no friends: every job is paid")
    else:
        width = max(len(view.name) for view in views)
        for view in views:
            render.say(f"{view.name:{width}}   {friend_line(view)}")
    return 0
