"""Creates and starts a whole network on this machine.

Every party is a process with its own keys and store: a sequencer, a requester's node and several providers. They talk
over mutual TLS on 127.0.0.1. A supervisor starts them, and starts them again if they end unexpectedly.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from quorate.crypto.digests import value_digest
from quorate.errors import NetworkRunning, PolicyRefused
from quorate.home.config import check_socket_path, load_genesis
from quorate.home.home_format import require_usable
from quorate.home.paths import API_SOCKET, is_of_tenant, spans_machines
from quorate.home.processes import Process, recorded
from quorate.model.units import Digest
from quorate.node.deployment.configs import AS_BEFORE, Switches, checked_switches, process_names
from quorate.node.deployment.control import disk_errors, find_clock_error, is_up, lock_home, node_view, start
from quorate.node.deployment.new_network import FOUNDING, Founding, create_whole

NODES = 4


class LocalNet(NamedTuple):
    """A running network: its id, its processes, the requester's API socket (`door`), and whether it was already up."""

    network: Digest
    processes: tuple[Process, ...]
    door: Path
    was_up: bool


def up(
    home: Path,
    nodes: int | None = None,
    *,
    progress: Callable[[str], None] = lambda line: None,
    founding: Founding = FOUNDING,
    switches: Switches = AS_BEFORE,
) -> LocalNet:
    """Start the network under `home`, creating its keys and genesis if needed, and return once every provider has an
    offer. A running network is left unchanged; `nodes` must then be None or its number of providers."""
    check_socket_path(home / API_SOCKET)
    require_usable(home)
    require_local(home, "quorate node start")
    with disk_errors(home):
        checked_switches(home, switches, was_up=is_up(home))
    if is_up(home):
        _check_provider_count(home, nodes)
    else:
        with lock_home(home):
            if not (home / "network.cbor").exists():
                switches.caps.check(home, nodes or NODES)
                progress("creating the network's keys and rules")
                providers = (f"provider-{number + 1}" for number in range(nodes or NODES))
                create_whole(home, ["sequencer", "node", *providers], founding)
        progress(f"starting {len(process_names(home))} processes")
    was_up = start(home, switches, progress)
    if skew := find_clock_error(node_view(home)):
        raise skew
    return LocalNet(value_digest(load_genesis(home)), recorded(home), home / API_SOCKET, was_up)


def require_no_tenant(home: Path) -> None:
    """Raise if `home` belongs to a tenant's user, who has no processes and whose keys a purge must not delete."""
    if is_of_tenant(str(home)):
        fix = "use that node, for example with quorate list, or choose another QUORATE_HOME for a node of your own"
        raise PolicyRefused(
            f"{home} has joined a tenant on a remote node, and has no node of its own", field="QUORATE_HOME", fix=fix
        )


def require_local(home: Path, instead: str) -> None:
    """Raise if `home` is not for a local network, to protect keys and stores on which other machines depend."""
    require_no_tenant(home)
    if spans_machines(str(home)):
        fix = f"run {instead}, or choose another QUORATE_HOME"
        raise PolicyRefused(f"{home} belongs to a network of several machines", field="QUORATE_HOME", fix=fix)


def _check_provider_count(home: Path, nodes: int | None) -> None:
    providers = len(process_names(home)) - 2
    if nodes not in (None, providers):
        raise NetworkRunning(
            f"the network under {home} is already running with {providers} providers, not {nodes}",
            field="nodes",
            fix="omit --nodes, or run quorate localnet down --purge and start a new network",
        )
