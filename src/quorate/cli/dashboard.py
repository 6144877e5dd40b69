"""`quorate dashboard`: serves the web dashboard on this machine until it is interrupted."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.keys.keyring import USER
from quorate.dashboard.sign_in import CODE_S, BrowserSession
from quorate.files.operating_system import IS_WINDOWS, is_terminal
from quorate.home.config import home_folder

if TYPE_CHECKING:
    from starlette.types import ASGIApp

PORT, PORT_MAX = 7171, 65_535

app = App(
    name="dashboard",
    help_epilogue=epilogue(
        "quorate dashboard\nquorate dashboard --port 0",
        errors.InvalidField,
        errors.MissingKey,
        errors.PortTaken,
        *SYSTEM_ERRORS,
    ),
)


@app.default
def dashboard(*, port: int = PORT, output: OutputOptions = PLAIN) -> int:
    """View your jobs and the network in a browser.

    This process decrypts results itself, so your keys never reach a node. The printed address works once, within 60
    seconds. Press Enter to get a new one for another browser.

    Parameters
    ----------
    port
        The port to listen on at 127.0.0.1; 0 picks a free one. From another machine, use ssh -L 7171:127.0.0.1:7171.
    """
    check_port(port)
    return foreground.run(lambda: _serve(port, output), is_server=True)


def check_port(port: int) -> None:
    if not 0 <= port <= PORT_MAX:
        raise errors.InvalidField(
            f"the port number {port} is out of range",
            field="port",
            limit=f"0 to {PORT_MAX}",
            fix="pass a port in this range, or --port 0 to pick a free one",
        )


async def _serve(port: int, output: OutputOptions) -> int:
    """Serve the dashboard with the keys in the directory `USER`. A provider has none, so it uses those of its node."""
    from quorate.client.client import aconnect
    from quorate.dashboard.app import dashboard_of

    async with await aconnect(user=USER if (home_folder() / USER).exists() else "node") as client:
        session = BrowserSession()
        foreground.on_interruption("the dashboard has stopped; your jobs keep running")
        return await serve_pages(dashboard_of(client, session), session, port, output)


async def serve_pages(
    pages: ASGIApp, session: BrowserSession, port: int, output: OutputOptions, name: str = "the dashboard"
) -> int:
    """Serve `pages` on loopback until the command is interrupted, and print a one-time login URL."""
    from quorate.api.uvicorn_server import answer_on
    from quorate.node.deployment.tcp_listener import listen_tcp

    def say_address() -> None:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/#{session.new_code()}"
        if output.json:
            render.say_json_line({"url": url, "valid_s": CODE_S})
        else:
            render.say(f"{url}      opens once, within {CODE_S} s; Ctrl-C stops {name}")

    with listen_tcp(f"127.0.0.1:{port}", field="port") as listener:
        say_address()
        _on_enter(say_address)
        await answer_on(listener, pages)
    return 0


def _on_enter(then: Callable[[], None]) -> None:
    """Call `then` whenever the user presses Enter. Only a terminal is read: other stdin may be a shell script."""

    loop = asyncio.get_running_loop()

    def read() -> None:
        with contextlib.suppress(OSError, RuntimeError):  # the terminal or the event loop has been closed
            while os.read(0, 1024):
                loop.call_soon_threadsafe(then)

    if is_terminal(0):
        if not IS_WINDOWS:
            signal.signal(signal.SIGTTIN, signal.SIG_IGN)  # in the background, reading would stop this process
        threading.Thread(target=read, daemon=True).start()
