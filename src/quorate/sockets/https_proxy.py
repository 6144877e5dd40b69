"""Connects to a hub or an admission endpoint, directly or through the proxy of HTTPS_PROXY (RFC 9110, CONNECT).

The direct connection is tried first, because many machines set the variable for downloads but have their hub nearby.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import ipaddress
import os
import re
import socket
import threading
from collections.abc import Mapping
from concurrent.futures import Future, InvalidStateError
from dataclasses import dataclass, field
from urllib.parse import unquote_to_bytes, urlsplit

from quorate.errors import NoNetwork
from quorate.model.nodes.addresses import NodeAddress

HEAD_START_S = 1.0
REFUSED_PAUSE_S = 30
"""A refusal lasts until somebody changes a setting, so early retries would only fill the proxy's log."""
_RESPONSE_BYTES_MAX = 16_384
_INTERIM_RESPONSES = re.compile(rb"\A(?:HTTP/1\.\d 1\d\d.*?\n\r?\n)+", re.DOTALL)
"""Responses with a status of 1xx may precede the final one (RFC 9110, 15.2)."""
_DEFAULT_PORT = 1080
_VARIABLES = ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")


@dataclass(frozen=True)
class Proxy:
    """The proxy in `variable`. The URL is parsed on use, so an invalid one does not stop a node that needs none."""

    variable: str
    url: str = field(repr=False)

    def parse(self) -> tuple[NodeAddress, bytes]:
        """Return the address and the login, which may be empty. No error quotes the URL, which may have a password."""
        with contextlib.suppress(ValueError):
            parts = urlsplit(self.url if "://" in self.url else f"http://{self.url}")
            if parts.scheme == "http" and parts.hostname and "@" not in parts.path + parts.query + parts.fragment:
                has_login = bool(parts.username or parts.password)  # a token may come without a user name
                login = unquote_to_bytes(f"{parts.username}:{parts.password or ''}") if has_login else b""
                return NodeAddress(parts.hostname.encode("idna").decode(), parts.port or _DEFAULT_PORT), login
        raise NoNetwork(
            "a direct connection failed, and this variable is not the address of an http:// proxy",
            field=self.variable,
            fix="write it as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with a percent-encoded login",
        )

    def build_error(self, problem: str, fix: str) -> NoNetwork:
        message = f"a direct connection failed, and the proxy at {self.parse()[0]} {problem}"
        return NoNetwork(message, field=self.variable, fix=fix)

    def build_inspection_error(self, target: NodeAddress) -> NoNetwork:
        return self.build_error(
            f"inspects TLS, or {target} belongs to another network: the network's certificate was not presented",
            f"ask the proxy's administrator to exempt {target.host} from TLS inspection, or check the address",
        ).after(REFUSED_PAUSE_S)


def find_proxy(host: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy that curl would use for `host`, but none for loopback, which would be the proxy's own."""
    exempt = environment.get("no_proxy") or environment.get("NO_PROXY", "")
    entries = ["localhost", "127.0.0.0/8", "::1", *exempt.lower().replace(",", " ").split()]
    if exempt == "*" or any(_matches(host, entry) for entry in entries):
        return None
    return next((Proxy(name, environment[name]) for name in _VARIABLES if environment.get(name)), None)


def _matches(host: str, entry: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".endswith("." + entry.removeprefix(".").removesuffix("."))
    try:
        return address in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        return False


async def connect_either(target: NodeAddress, proxy: Proxy, timeout_s: float) -> tuple[socket.socket, Proxy | None]:
    """Return the first connection that opens, with the proxy if it was used. If both fail, raise the proxy's error."""
    attempts = [asyncio.create_task(connect(target, None, timeout_s))]
    chosen = None
    try:
        done, _ = await asyncio.wait(attempts, timeout=HEAD_START_S)
        if not done or attempts[0].exception():
            attempts.append(asyncio.create_task(connect(target, proxy, timeout_s)))
        pending = set(attempts)
        while pending and chosen is None:
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            chosen = next((one for one in attempts if one in done and not one.exception()), None)
        return (chosen or attempts[-1]).result(), None if chosen is attempts[0] else proxy
    finally:
        for attempt in attempts:
            if attempt is not chosen and not attempt.cancel() and not attempt.cancelled() and not attempt.exception():
                attempt.result().close()


async def connect(target: NodeAddress, proxy: Proxy | None, timeout_s: float) -> socket.socket:
    """Return a non-blocking connection to `target`. Raise NoNetwork with a proxy, and OSError without one."""
    try:
        async with asyncio.timeout(timeout_s):
            connection = await _open_socket(proxy.parse()[0] if proxy else target, timeout_s)
            with contextlib.ExitStack() as on_failure:
                on_failure.enter_context(connection)
                if proxy:
                    _check_status(await _request_tunnel(connection, target, proxy.parse()[1]), target, proxy)
                on_failure.pop_all()
            return connection
    except OSError as error:
        if proxy is None:
            raise
        problem = f"did not open a connection to {target}: {error.strerror or 'timed out'}"
        raise proxy.build_error(problem, "check both addresses, and that both machines run") from None


async def _open_socket(address: NodeAddress, timeout_s: float) -> socket.socket:
    """Connect on a new thread. Behind a firewall, a name lookup may hang, and must not occupy the loop's pool."""
    result: Future[socket.socket] = Future()

    def run() -> None:
        with contextlib.suppress(InvalidStateError), contextlib.ExitStack() as if_cancelled:
            try:
                connection = if_cancelled.enter_context(socket.create_connection(address, timeout_s))
                connection.setblocking(False)
                result.set_result(connection)
                if_cancelled.pop_all()
            except OSError as error:
                result.set_exception(error)

    threading.Thread(target=run, name="connect", daemon=True).start()
    return await asyncio.wrap_future(result)


async def _request_tunnel(connection: socket.socket, target: NodeAddress, login: bytes) -> int:
    """Return the response's status, or 0 if it is not HTTP. No data follows it, because the TLS client sends first."""
    loop = asyncio.get_running_loop()
    lines = [f"CONNECT {target} HTTP/1.1", f"Host: {target}"]
    if login:
        lines.append(f"Proxy-Authorization: Basic {base64.b64encode(login).decode()}")
    await loop.sock_sendall(connection, "\r\n".join([*lines, "", ""]).encode())
    response = b""
    while not re.search(rb"\n\r?\n", final := _INTERIM_RESPONSES.sub(b"", response)):
        room = _RESPONSE_BYTES_MAX - len(response)
        if not room or not (data := await loop.sock_recv(connection, room)):
            return 0
        response += data
    status = re.match(rb"HTTP/1\.\d (\d{3})", final)
    return int(status[1]) if status else 0


def _check_status(status: int, target: NodeAddress, proxy: Proxy) -> None:
    if 200 <= status < 300:
        return
    if not status:
        raise proxy.build_error("did not send a valid HTTP response", "check the proxy's address and port")
    if status >= 500:
        raise proxy.build_error(f"could not reach {target} (HTTP {status})", "check that the node there is running")
    if status in (401, 407):  # tinyproxy responds to a wrong password with 401
        problem = "rejected the login" if proxy.parse()[1] else "requires a login"
        fix = f"set {proxy.variable}=http://USER:PASSWORD@{proxy.parse()[0]}; only Basic authentication is supported"
    else:
        problem = f"refuses connections to {target}"
        fix = "ask its administrator to allow this host and port"
        fix += "" if target.port == 443 else ", or ask a governor for an address on port 443"
    raise proxy.build_error(f"{problem} (HTTP {status})", fix).after(REFUSED_PAUSE_S)
