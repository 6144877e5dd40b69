"""`quorate ledger invite | join | status | confirm-clock`: add validators, inspect the ledger and confirm its clock."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints import admission
from quorate.cli.machines.admission import REFUSALS, print_invitation
from quorate.cli.machines.node_join import JOIN_REFUSALS, become_member, read_invitation
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.wall_clock import now_ms
from quorate.home.config import home_folder
from quorate.model.responses.admission_views import USUAL_MINUTES, InvitationOrder
from quorate.model.responses.views import LedgerView

invite_app = App(name="invite", help_epilogue=epilogue("quorate ledger invite --operator acme", *REFUSALS))
join_app = App(
    name="join",
    help_epilogue=epilogue(
        "quorate ledger join 10.0.0.1:7700/HASH/SECRET --listen 10.0.0.4:7700",
        errors.MissingEngine,
        *JOIN_REFUSALS,
        errors.PolicyRefused,
        errors.WorldError,
        done="this machine votes",
    ),
)
status_app = App(name="status", help_epilogue=epilogue("quorate ledger status", errors.LedgerHalted, *SYSTEM_ERRORS))
confirm_app = App(
    name="confirm-clock",
    help_epilogue=epilogue("quorate ledger confirm-clock", errors.ClockSkew, errors.PolicyRefused, *SYSTEM_ERRORS),
)


@invite_app.default
def invite(*, operator: str = "", minutes: int = USUAL_MINUTES, output: OutputOptions = PLAIN) -> int:
    """Print an invitation code for one more validator. Run it on a governor's machine.

    The code contains a secret. Anyone who has it can get a vote on the ledger, so share it privately.

    Parameters
    ----------
    operator
        The organisation that runs the validator. Each may have one (default: a new operator).
    minutes
        How long the invitation is valid, in minutes.
    """
    made = foreground.ask(admission.invite, InvitationOrder(operator=operator, role="validator", minutes=minutes))
    if output.json:
        render.say_json(made)
    else:
        print_invitation(made, minutes)
    return 0


@join_app.default
def join(
    invitation: Annotated[str, Parameter(allow_leading_hyphen=True)] = "",
    /,
    *,
    name: str = "",
    listen: str | None = None,
    consensus_key: Path | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Become a validator with this machine: fetch a snapshot of the ledger, catch up, then vote.

    If the program cometbft is missing, this builds it first, which takes some minutes. quorate node start, stop and
    install work as for any other node.

    Parameters
    ----------
    invitation
        The code from quorate ledger invite, a file with it, or - for standard input (default: QUORATE_INVITATION).
    name
        Its name in the network (default: the host name and the beginning of its id).
    listen
        HOST:PORT at which others reach it. CometBFT uses the next port (default: two free ports).
    consensus_key
        A file with a new key for its votes, if the network uses ML-DSA (default: an Ed25519 key is generated).
    """
    from quorate.node.deployment import control
    from quorate.node.deployment import join as joining
    from quorate.node.deployment.validator_keys import run_with_engine

    home, invited = home_folder(), read_invitation(invitation)
    settings = joining.JoinSettings("validator", name, listen, consensus_key=consensus_key)
    run_with_engine(lambda: become_member(home, invited, settings), consensus_key, render.note)
    render.note_field("starting", "it votes when it has caught up")
    control.start(home)
    control.await_service(home, render.note, control.VALIDATOR_START_S)
    print_ledger(foreground.ask(endpoints.ledger_state, None), output)
    return 0


@status_app.default
def status(*, output: OutputOptions = PLAIN) -> int:
    """Show who orders the ledger, and whether it is making progress, as the node of this machine sees it."""
    view = foreground.ask(endpoints.ledger_state, None)
    print_ledger(view, output)
    if view.halted and not output.json:
        raise errors.LedgerHalted(view.halted)
    return 0


@confirm_app.default
def confirm_clock(*, output: OutputOptions = PLAIN) -> int:
    """Confirm that this machine's clock is correct, so that its ledger resumes after a clock jump.

    Check the date first: the ledger's time never goes back.
    """
    import time

    replica = next((name for name in ("sequencer", "validator") if (home_folder() / name).is_dir()), "")
    foreground.ask(endpoints.confirm_clock, None, process=replica)
    return output.answer(
        {"confirmed_ms": now_ms()}, f"the ledger now accepts this clock: {time.strftime('%Y-%m-%d %H:%M %Z')}"
    )


def print_ledger(view: LedgerView, output: OutputOptions) -> None:
    if output.json:
        render.say_json(view)
        return
    if total := sum(one.power for one in view.validators):
        rows = [
            (
                one.name or one.id[:8],
                one.operator,
                f"{one.power / total:.0%}" if one.power else "no seat",
                "yes" if one.reached else "no",
            )
            for one in view.validators
        ]
        render.say_table(("validator", "operator", "votes", "reached"), rows)
    render.say(view.tolerance + (f" This one is at block {view.height:,}." if view.height else ""))
