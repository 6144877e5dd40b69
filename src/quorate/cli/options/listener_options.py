"""The `--door` options, which serve a node's HTTP API over TCP, for every command that creates or starts a node."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from cyclopts import Parameter

from quorate.cli.terminal import render
from quorate.errors import ContradictoryOptions
from quorate.home.config import TcpListener, api_url


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ListenerOptions:
    """The options of a node's TCP listener. Later starts remember all four together."""

    door: str | None = None
    """Also serve the HTTP API at HOST:PORT, such as 127.0.0.1:7070. Later starts remember it; --door none turns it
    off."""
    door_certificate: str = ""
    """A PEM file with the TLS certificate for --door. It is required for any address except loopback."""
    door_key: str = ""
    """The file with the private key of that certificate."""
    door_origin: tuple[str, ...] = ()
    """A web origin whose pages may call the API, such as https://app.example.org. Repeatable."""

    def tcp_listener(self) -> TcpListener | None:
        """Return the requested listener: an empty one for `--door none`, or None if no option was given."""
        files = [os.path.abspath(path) if path else "" for path in (self.door_certificate, self.door_key)]
        if self.door and self.door != "none":
            return TcpListener(self.door, files[0], files[1], self.door_origin)
        if any(files) or self.door_origin:
            raise ContradictoryOptions(
                "--door-certificate, --door-key and --door-origin need an address for the API to listen on",
                field="door",
                fix="add --door HOST:PORT",
            )
        return None if self.door is None else TcpListener()


def listener_json(home: Path) -> dict[str, str]:
    """Return the URL of the TCP listener as a field for `--json`, or an empty dict if there is no listener."""
    return {"url": url} if (url := api_url(home / "node")) else {}


def say_listener(home: Path) -> None:
    for url in listener_json(home).values():
        render.say(f"API {url}, documented at /docs; callers need a token: quorate token new")
