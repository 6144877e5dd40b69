"""Customers: the real client library, whose questions reach the real API without a socket.

A question dies with the node that was asked, as a connection would.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

from starlette.types import ASGIApp, Message
from tests.world.simulation.clock import VirtualTime
from tests.world.simulation.computers import Computer

from quorate.api import routes
from quorate.client import client, wall_clock
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.client import Client
from quorate.client.keys.keyring import Keyring
from quorate.client.keys.sealing import Parties
from quorate.client.submission import submitter
from quorate.client.transport.api_client import ApiClient, SignInKey
from quorate.client.transport.connection import Broken, HttpAnswer
from quorate.crypto.signing import Identity
from quorate.model.network import Genesis


class InnerDoor(ApiClient):
    """Asks the API's application itself. With a key it signs in. It hangs up after `listens_s`."""

    listens_s = 10.0**6

    def __init__(self, computer: Computer, key: SignInKey | None = None, token: str = "", tcp: bool = False) -> None:
        super().__init__(Path("door.sock"), key)
        self._computer = computer
        self._authorization = token and f"Bearer {token}"
        self._tcp = tcp
        self._app: tuple[object, ASGIApp] = (None, None)  # type: ignore[assignment]

    def apart(self, key: SignInKey | None = None) -> InnerDoor:
        return type(self)(self._computer, key, tcp=self._tcp)

    async def _answer(
        self, method: str, path: str, body: bytes | None, patience_s: float, session: str = ""
    ) -> HttpAnswer:
        life = self._computer.life
        if life.over:
            raise Broken("nobody is there")
        if self._app[0] is not self._computer.handlers:
            door = routes.ApiApp(self._computer.handlers)
            self._app = (self._computer.handlers, door.over_tcp if self._tcp else door.at_socket)
        asked = life.begin(
            _ask(self._app[1], method, path, body or b"", session or self._authorization, self.listens_s)
        )
        done, _ = await asyncio.wait([asked], timeout=patience_s)
        if not done:
            asked.cancel()
            raise TimeoutError
        if asked.cancelled():
            raise Broken("killed")
        return asked.result()


async def _ask(app: ASGIApp, method: str, target: str, body: bytes, session: str, listens_s: float) -> HttpAnswer:
    path, _, query = target.partition("?")
    scope = {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": method,
        "scheme": "http",
        "path": path,
        "raw_path": path.encode(),
        "query_string": query.encode(),
        "root_path": "",
        "headers": [(b"host", b"door"), (b"content-length", b"%d" % len(body)), (b"authorization", session.encode())],
        "client": ("192.0.2.1", 1),
    }
    status, pieces = 0, []
    unread = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive() -> dict[str, object]:
        """After the body, the connection stays open and silent."""
        return unread.pop() if unread else await asyncio.sleep(listens_s, {"type": "http.disconnect"})

    async def send(message: Message) -> None:
        nonlocal status
        status = message.get("status", status)
        pieces.append(message.get("body", b""))

    await app(scope, receive, send)
    return HttpAnswer(status, b"".join(pieces))


def customer(
    computer: Computer, identity: Identity, genesis: Genesis, folder: Path, dice: Random, door: InnerDoor | None = None
) -> Client:
    """The client of one user at the API of the requester's node on `computer`."""
    draw_verifier = DrawVerifier(identity, genesis, dice.randbytes)
    parties = Parties(draw_verifier.network, identity.node_id, computer.node_id)
    with patch.object(submitter, "secrets", SimpleNamespace(token_bytes=dice.randbytes)):
        return Client(parties, draw_verifier, Keyring(folder), door or InnerDoor(computer))


@contextmanager
def virtual_time() -> Iterator[None]:
    """Clients read the time of the loop."""
    with ExitStack() as patches:
        for module in (client, wall_clock, submitter):
            patches.enter_context(patch.object(module, "time", VirtualTime))
        yield
