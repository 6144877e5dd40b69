"""Chooses the listen address of a member that joined without `--listen`: one local address, never the wildcard."""

from __future__ import annotations

import contextlib
import hashlib
import os
import socket
from pathlib import Path

import msgspec

from quorate.errors import InvalidField, QuorateError, WorldError
from quorate.files.private import replace_file
from quorate.home.config import NodeConfig, load_config
from quorate.home.paths import default_home_path
from quorate.model.nodes.addresses import NodeAddress, parse_endpoint
from quorate.node.listen_addresses import LOOPBACK, bound, host_towards, is_loopback, kept_or_free

PROVIDER_PORTS = range(7720, 7730)
"""A provider takes the first free port of these, so that its firewall can be opened before it joins."""
CONNECT_S = 2.0
PEERS_TRIED_MAX = 4
_claims: dict[str, socket.socket] = {}


def choose_first_address(config: NodeConfig) -> str:
    """Return the address for a machine that has just reached its network's admission endpoint, `config.desk`."""
    host = host_towards(config.desk) or LOOPBACK
    return _choose_port(config, host, None)


def choose_address(config: NodeConfig) -> str:
    """Return the address for the next start, preferring the last one.

    The node moves to another local address only if a member responds there. A route alone is not enough: while a VPN is
    down, the default route leads to a network that the node was never meant to listen on. Without a working address, a
    requester gets an empty string and only connects outwards. Any other node raises WorldError, and systemd retries.
    """
    last = _parse_last(config)
    kept = last.host if last and not last.is_wildcard and _is_local_host(last.host) else ""
    host = kept if kept and kept == host_towards(config.desk) else _find_working_host(config) or kept
    if not host and "requester" in config.roles and set(config.roles) <= {"requester", "provider"}:
        return ""
    if not host:
        path = config.folder / "config.json"
        raise WorldError(
            f"this machine has no address from which it reaches {config.desk}, and the node listens on no other",
            field="listen",
            fix=f"start it when the network or VPN is up, or set listen and listen_is_chosen: false in {path}",
        )
    return _choose_port(config, host, last.port if last else None)


class AddressFollower:
    """Chooses the address again while a node runs, because a laptop may wake up in another network."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config

    def choose(self) -> str:
        """Return the last address if it is still local, else an address that reaches a member, else an empty string."""
        last = _parse_last(self._config)
        if last and _is_local_host(last.host):
            return self._config.listen
        if not (host := _find_working_host(self._config)):
            return ""
        try:
            listen = _choose_port(self._config, host, last.port if last else None)
        except (OSError, QuorateError):  # the new address has disappeared too
            return ""
        self._config = msgspec.structs.replace(self._config, listen=listen)
        path = self._config.folder / "config.json"
        # Reload the file to keep its owner's edits. If this fails, `node status` merely shows the old address.
        with contextlib.suppress(QuorateError):
            if (saved := load_config(path)).listen_is_chosen:
                encoded = msgspec.json.encode(msgspec.structs.replace(saved, listen=listen))
                replace_file(path, msgspec.json.format(encoded) + b"\n")
        return listen


def has_fixed_port(config: NodeConfig, host: str) -> bool:
    """Return whether the node prefers `PROVIDER_PORTS`. A local test network (a non-default home on a loopback address)
    has no firewall to pass, and must not take the ports of other test networks while their nodes restart."""
    is_rehearsal = is_loopback(str(NodeAddress(host, 1))) and Path(config.home) != Path(default_home_path())
    return "provider" in config.roles and not is_rehearsal


def _parse_last(config: NodeConfig) -> NodeAddress | None:
    with contextlib.suppress(InvalidField):
        return parse_endpoint(config.listen, "listen")
    return None


def _is_local_host(host: str) -> bool:
    with contextlib.suppress(OSError), bound(NodeAddress(host, 0)):
        return True
    return False


def _find_working_host(config: NodeConfig) -> str:
    """Return the address of this machine from which a connection to its network succeeds, or an empty string."""
    for address in (config.desk, *config.connect[:PEERS_TRIED_MAX]):
        with contextlib.suppress(OSError), socket.create_connection(parse_endpoint(address, "desk"), CONNECT_S) as link:
            return str(link.getsockname()[0])
    return ""


def _choose_port(config: NodeConfig, host: str, last_port: int | None) -> str:
    kept = [last_port] if last_port else []
    if not has_fixed_port(config, host):
        return kept_or_free(host, [str(NodeAddress(host, kept[0])) if kept else ""])[0]
    for port in (*kept, *PROVIDER_PORTS):
        if _claim(config.home, NodeAddress(host, port)):
            return str(NodeAddress(host, port))
    return kept_or_free(host, [""])[0]


def _claim(home: str, address: NodeAddress) -> bool:
    """Return whether `address` is available, and keep other homes from choosing it until this command exits.

    Seconds pass before the node listens, and another home may join meanwhile. A second lock records which home has the
    claim, because systemd starts that home's node while the join command is still running.
    """
    try:
        bound(address).close()
    except OSError:
        return False
    owner = hashlib.sha256(os.fsencode(os.path.realpath(home))).hexdigest()[:16]
    if not _take_lock(f"{address}-{owner}"):
        return True
    if _take_lock(str(address)):
        return True
    _claims.pop(f"{address}-{owner}").close()
    return False


def _take_lock(name: str) -> bool:
    """Take the lock `name`, or return False if a process already holds it. The lock is an abstract Unix socket: like a
    port, it belongs to the network namespace, and is released when its process exits."""
    claim = socket.socket(socket.AF_UNIX)
    try:
        claim.bind(f"\0quorate-port-{name}")
    except OSError:
        claim.close()
        return False
    _claims[name] = claim
    return True
