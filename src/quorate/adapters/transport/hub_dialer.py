"""Connects a spoke (a node that is not a hub) to each hub, directly or through a proxy."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
import time
from collections.abc import Awaitable, Callable, Coroutine
from math import inf

from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.crypto.tls_certificates import certificates_in, issuer_among
from quorate.errors import NoNetwork, QuorateError
from quorate.model.nodes.addresses import NodeAddress, parse_endpoint
from quorate.sockets.https_proxy import Proxy, connect, connect_either, find_proxy
from quorate.sockets.socket_relay import relay

_LOG = logging.getLogger(__name__)
_CONNECT_S = 5.0
_PROXY_PAUSE_S = 2.0
_PROBE_VALID_S = 30.0

OpenSession = Callable[[str], Awaitable[None]]
"""Opens a session that dials an address, or raises QuorateError."""


class HubDialer:
    def __init__(self, settings: MeshSettings, spawn: Callable[[Coroutine[None, None, None]], None]) -> None:
        self._settings = settings
        self._spawn = spawn
        self._logged: dict[str, str] = {}
        self._paused_until: dict[str, float] = {}
        self._probed_at: dict[str, float] = {}
        self._reachable: set[str] = set()

    async def dial(self, address: str, open_session: OpenSession) -> bool:
        """Return whether a session to the hub has opened. A failure is logged once, until its cause changes."""
        target = parse_endpoint(address, "hub")
        proxy = find_proxy(target.host) if self._settings.links[0] == "tls" else None
        is_paused = time.monotonic() < self._paused_until.get(address, -inf)
        try:
            if is_paused:  # pause only the proxy, because a hub on the LAN may just be restarting
                (await connect(target, None, _PROXY_PAUSE_S)).close()
                proxy = None
            await (self._dial_either(target, proxy, open_session) if proxy else open_session(address))
        except (QuorateError, OSError) as error:
            if is_paused:
                return False
            line = f"no hub responds at {address}; retrying"
            if isinstance(error, NoNetwork):
                line = str(error)
                self._paused_until[address] = time.monotonic() + (error.retry_after_s or _PROXY_PAUSE_S)
            if self._logged.get(address) != line:
                _LOG.warning("%s", line)
            self._logged[address] = line
            self._reachable.discard(address)
            return False
        self._logged.pop(address, None)
        return True

    def is_reachable(self, address: str) -> bool:
        """Return whether a recent probe has reached the hub, and start one if it is due. QUIC cannot be probed."""
        if self._settings.links[0] != "tls":
            return address not in self._logged
        if time.monotonic() > self._probed_at.get(address, -inf) + _PROBE_VALID_S:
            self._probed_at[address] = time.monotonic()
            self._reachable.discard(address)
            self._spawn(self._probe(address))
        return address in self._reachable

    async def _probe(self, address: str) -> None:
        target = parse_endpoint(address, "hub")
        for route in dict.fromkeys((None, find_proxy(target.host))):
            with contextlib.suppress(QuorateError, OSError):
                if await self._shows_member_certificate(target, route):
                    self._reachable.add(address)
                    self._paused_until.pop(address, None)
                    return

    async def _dial_either(self, target: NodeAddress, proxy: Proxy, open_session: OpenSession) -> None:
        """Dial directly or by proxy, and then try the other route: a firewall may accept connections that it blocks."""
        connection, route = await connect_either(target, proxy, _CONNECT_S)
        if route is None:
            connection.close()
            with contextlib.suppress(QuorateError):
                return await open_session(str(target))
            connection = await connect(target, proxy, _CONNECT_S)
        with contextlib.suppress(QuorateError):
            await self._open_through(connection, open_session)
            _LOG.info("connected to the hub at %s through the proxy at %s", target, proxy.parse()[0])
            return None
        if route is not None:
            with contextlib.suppress(QuorateError):
                return await open_session(str(target))
        with contextlib.suppress(OSError):
            if not await self._shows_member_certificate(target, proxy):
                raise proxy.build_inspection_error(target)
        fix = "check that the hub runs, and that the proxy does not inspect or filter TLS"
        raise proxy.build_error(f"connects to {target}, but no hub accepts this node there", fix)

    async def _open_through(self, tunnel: socket.socket, open_session: OpenSession) -> None:
        """Let Zenoh dial a loopback port that accepts one connection. TLS still ends at the hub."""
        listener = socket.create_server(("127.0.0.1", 0))
        listener.setblocking(False)
        self._spawn(_forward_once(listener, tunnel))
        await open_session(str(NodeAddress(*listener.getsockname())))

    async def _shows_member_certificate(self, target: NodeAddress, proxy: Proxy | None) -> bool:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # nothing is sent, and the issuer is checked below
        connection = await connect(target, proxy, _CONNECT_S)
        _, writer = await asyncio.open_connection(
            sock=connection, ssl=context, server_hostname="", ssl_handshake_timeout=_CONNECT_S
        )
        try:
            if (session := writer.get_extra_info("ssl_object")) is None:
                raise ConnectionResetError
            shown = ssl.DER_cert_to_PEM_cert(session.getpeercert(binary_form=True)).encode()
        finally:
            writer.transport.abort()
        return bool(issuer_among(shown, certificates_in(self._settings.credentials.trusted_path.read_bytes())))


async def _forward_once(listener: socket.socket, tunnel: socket.socket) -> None:
    with contextlib.suppress(OSError), contextlib.ExitStack() as on_failure:
        on_failure.enter_context(tunnel)
        with listener:
            local, _ = await asyncio.wait_for(asyncio.get_running_loop().sock_accept(listener), _CONNECT_S)
        on_failure.pop_all()
        await relay(local, tunnel)
