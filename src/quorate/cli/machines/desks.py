"""`quorate network desk` and `quorate node reconnect`. A desk is a governor's admission endpoint, where nodes join."""

from __future__ import annotations

from cyclopts import App

from quorate import errors
from quorate.cli.machines.node_control import print_node
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.invitation_input import invitation_from
from quorate.home.config import home_folder
from quorate.node.admission.invitation import Invitation

desk_app = App(
    name="desk",
    help_epilogue=epilogue(
        "quorate network desk 10.0.0.2:7710\nquorate network desk --new-key", errors.PolicyRefused, *SYSTEM_ERRORS
    ),
)
reconnect_app = App(
    name="reconnect",
    help_epilogue=epilogue(
        "quorate node reconnect 10.0.0.2:7710/HASH", errors.WrongNetwork, errors.NotAMember, *SYSTEM_ERRORS
    ),
)
_INTERRUPTED = "interrupted; run the same command again"


@desk_app.default
def desk(address: str = "", /, *, listen: str = "", new_key: bool = False, output: OutputOptions = PLAIN) -> int:
    """Show, open or change the admission endpoint.

    At this endpoint, the machine admits new members and renews their certificates. A change restarts the node, and
    invitations that it has printed stop working. Members trust the endpoint for as long as this machine is a governor.

    Parameters
    ----------
    address
        HOST:PORT at which others reach the endpoint.
    listen
        HOST:PORT to listen on, if it differs, for example behind a forwarded port (default: the address).
    new_key
        Replace authority.key, if it is lost or stolen. Members get new certificates by themselves.
    """
    from quorate.node.deployment import admission_endpoint, control

    home = home_folder()
    if address or listen or new_key:
        admission_endpoint.check_endpoint(home, address, listen)
        foreground.on_interruption(_INTERRUPTED)
        control.down(home)
        admission_endpoint.set_endpoint(home, address, listen, new_key=new_key)
        control.start(home, say=render.note)
    own = admission_endpoint.load_own_endpoint(home)
    if output.json:
        render.say_json({"address": own.address, "hash": own.fingerprint.hex(), "line": str(own)})
    else:
        render.say(str(own))
        render.note("members trust this endpoint while this machine is a governor: quorate network governors")
    return 0


@reconnect_app.default
def reconnect(line: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Reconnect through another admission endpoint.

    Use it if all the addresses at which this node renews its certificate have gone or moved. It restarts the node.

    Parameters
    ----------
    line
        The ADDRESS/HASH that quorate network desk prints on a governor that you trust, or a file with it.
    """
    from quorate.node.deployment import admission_endpoint, control

    home = home_folder()
    try:
        trusted = invitation_from(line, Invitation.parse)
    except errors.InvalidField:
        fix = "pass what quorate network desk prints on a governor's machine"
        raise errors.InvalidField(
            "the argument is neither ADDRESS/HASH nor a readable file that contains it; ADDRESS/HASH identifies the "
            "endpoint at which a governor admits new nodes",
            field="line",
            fix=fix,
        ) from None
    endpoints = admission_endpoint.fetch_governors_at(home, trusted)
    foreground.on_interruption(_INTERRUPTED)
    control.down(home)
    admission_endpoint.adopt_endpoints(home, endpoints)
    control.start(home, say=render.note)
    print_node(home, control.await_service(home, render.note), output)
    return 0
