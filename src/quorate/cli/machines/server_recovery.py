"""Commands for replacing a lost server: `quorate network recovery-file`, `network recover` and `ledger continue`. The
server is the sequencer's machine. Its *keepers* are the members that store encrypted copies of its ledger."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from pathlib import Path

from cyclopts import App

from quorate import errors
from quorate.cli.machines.node_control import print_node
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder

COPY_WAIT_S = 10

recovery_file_app = App(
    name="recovery-file",
    help_epilogue=epilogue("quorate network recovery-file /media/stick/lab.zip", errors.PolicyRefused, *SYSTEM_ERRORS),
)
recover_app = App(
    name="recover",
    help_epilogue=epilogue(
        "quorate --home ~/server network recover lab.zip --listen 10.0.0.2:7700",
        errors.BadBackup,
        errors.AlreadyJoined,
        errors.NetworkRunning,
        errors.PolicyRefused,
        errors.LedgerHalted,
        *SYSTEM_ERRORS,
    ),
)
continue_app = App(
    name="continue", help_epilogue=epilogue("quorate ledger continue", errors.PolicyRefused, *SYSTEM_ERRORS)
)


@recovery_file_app.default
def recovery_file(file: Path, /, *, output: OutputOptions = PLAIN) -> int:
    """Write the file with which another machine can replace this server. The server can keep running.

    Parameters
    ----------
    file
        A new file. It is not encrypted: whoever reads it controls the network.
    """
    from quorate.node.deployment.server_recovery import write_recovery_file

    made = write_recovery_file(home_folder(), file)
    if output.json:
        render.say_json({"file": str(file), "size_bytes": made.size_bytes})
        return 0
    render.say(f"wrote {file}: {made.size_bytes:,} bytes")
    render.note("it contains the network's keys and is not encrypted: keep it secret, and off this machine")
    return 0


@recover_app.default
def recover(
    file: Path, /, *, listen: str, copy: Path | None = None, public_host: str = "", output: OutputOptions = PLAIN
) -> int:
    """Continue a network whose server is lost.

    Run it with a new --home, on the machine of a member that stores a copy of the ledger.

    Parameters
    ----------
    file
        A file that quorate network recovery-file wrote.
    listen
        HOST:PORT of this machine. The next two ports are used too.
    copy
        The home directory of the member that has the ledger's copy. Its node keeps running (default: the usual home).
    public_host
        The address or name that others connect to (default: that of --listen).
    """
    from quorate.home.paths import default_home_path
    from quorate.model.nodes.ledger_copies import COPIED
    from quorate.node.deployment import control
    from quorate.node.deployment.server_recovery import recover_server

    home = home_folder()
    render.note("checking the file, the copy, and that the old server has stopped")
    mark = recover_server(home, file, copy or Path(default_home_path()), listen, public_host)
    foreground.on_interruption("interrupted; the server is restored: quorate node start")
    saved = datetime.fromtimestamp(mark.time_ms / 1000, UTC).astimezone()
    render.note(f"restored the ledger of {saved:%Y-%m-%d %H:%M:%S}; asking the members whether it is the newest")
    render.note("the server's own open jobs, tokens, grants and --door have ended")
    control.start(home, say=render.note)
    deadline = time.monotonic() + control.START_TIMEOUT_S
    view = control.await_service(home, render.note)
    while time.monotonic() < deadline and not (view.ledger_copies.startswith(COPIED) and view.service == "serving"):
        if view.ledger_copies:  # The ledger is running, but its copy for the keepers may be slow, so wait briefly.
            deadline = min(deadline, time.monotonic() + COPY_WAIT_S)
        time.sleep(0.2)
        view = control.node_view(home) or view
    if not view.ledger_copies:
        fix = "see quorate node status; the server keeps trying"
        waiting = errors.LedgerHalted("the members have not confirmed the ledger yet", field="ledger", fix=fix)
        raise control.diagnose_deployment(home, view) or waiting
    print_node(home, view, output)
    return 0


@continue_app.default
def continue_ledger(*, output: OutputOptions = PLAIN) -> int:
    """Stop waiting for the ledger's copies.

    The sequencer waits until the members that store copies of the ledger confirm that none is newer, and halts if one
    is. This command overrides both, and the blocks of any newer copy are lost. Use it only if no other machine has
    replaced this server.
    """
    from quorate.node.deployment.server_recovery import consent_to_continue

    consent_to_continue(home_folder())
    if output.json:
        render.say_json({"waiting": False})
    else:
        render.say("the sequencer no longer waits for its members")
    return 0
