"""Creates, starts, shows and stops a whole network on this machine.

Every party is a process with its own keys and store: a sequencer, a requester's node and several providers. They talk
over mutual TLS on 127.0.0.1. A supervisor starts them, and starts them again if they end unexpectedly.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from quorate.crypto.digests import value_digest
from quorate.errors import (
    NetworkRunning,
    PolicyRefused,
    WorldError,
)
from quorate.model.units import Digest
from quorate.node.config import check_socket_path, load_genesis
from quorate.node.home import DOOR
from quorate.node.site.configs import AS_BEFORE, Switches, checked_switches, configure, process_names
from quorate.node.site.control import (
    disk_errors,
    down,
    is_supervised,
    is_up,
    overview,
    remove_site,
    supervise,
    uninterrupted,
)
from quorate.node.site.founding import FOUNDING, Founding, create
from quorate.node.site.processes import (
    Process,
    record,
    recorded,
)

NODES = 4
START_TIMEOUT_S = 50.0


class LocalNet(NamedTuple):
    """A running network: its id, its processes, the path of the requester's door, and whether it was up before."""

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
    """Starts the network under `home`, and creates its keys and genesis if there are none. Returns when the ledger has
    the offer of every provider. Does nothing to a running network; `nodes` must then be None or the number of its
    providers."""
    check_socket_path(home / DOOR)
    was_up = is_up(home)
    with disk_errors(home):
        switches = checked_switches(home, switches, was_up=was_up)
    if was_up:
        _require_shape(home, nodes)
    else:
        _prepare(home, nodes or NODES, progress, founding, switches)
    try:
        with uninterrupted():
            if not is_supervised(home):
                supervise(home)
        _await_ready(home, patient=was_up)
    except BaseException:
        if not was_up:
            down(home)
        raise
    return LocalNet(value_digest(load_genesis(home)), recorded(home), home / DOOR, was_up)


def _require_shape(home: Path, nodes: int | None) -> None:
    providers = len(process_names(home)) - 2
    if nodes not in (None, providers):
        raise NetworkRunning(
            f"the network under {home} is up with {providers} providers, not {nodes}",
            field="nodes",
            fix="leave --nodes out, or quorate localnet down --purge and start a new one",
        )


def _prepare(home: Path, nodes: int, progress: Callable[[str], None], founding: Founding, switches: Switches) -> None:
    """Prepares everything that the supervisor needs: keys, genesis, and a configuration and a record for each
    process."""
    names = ["sequencer", "node", *(f"provider-{number}" for number in range(1, nodes + 1))]
    with disk_errors(home):
        made = (home / "network.cbor").exists()
    if not made:
        progress("making keys and the genesis")
        _create_whole(home, names, founding)
    with disk_errors(home):
        configs = configure(home, switches)
        record(home, [Process(one.name, "+".join(one.roles), int(one.listen.rsplit(":", 1)[1])) for one in configs])
    progress(f"starting {len(configs)} processes")


def _create_whole(home: Path, names: list[str], founding: Founding) -> None:
    """Creates a network. If this is interrupted, removes everything that was created so far."""
    if _has_parts(home):
        raise PolicyRefused(
            f"{home} has keys but no network; probably the first start was killed",
            field="QUORATE_HOME",
            fix="quorate localnet down --purge, or choose another QUORATE_HOME",
        )
    try:
        with disk_errors(home):
            create(home, names, founding)
    except BaseException:
        remove_site(home)
        raise


def _has_parts(home: Path) -> bool:
    return any((home / name).exists() for name in ("authority.key", "client", "sequencer", "node"))


def _await_ready(home: Path, *, patient: bool) -> None:
    """Waits until the ledger has the offer of every provider. If a process ends at the first start of a network, this
    gives up. With `patient`, it lets the supervisor start the process again."""
    door = home / DOOR
    providers = len(process_names(home)) - 2
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        for process in recorded(home):
            if process.last_end and not patient:
                why = process.last_end.last_line or "its log is empty"
                raise WorldError(f"{process.name} ended at its start: {why}", field=process.name)
        if overview(door).get("standing_offers", 0) >= providers:
            return
        time.sleep(0.05)
    raise WorldError(
        "the network did not come up in time",
        limit=f"{START_TIMEOUT_S:.0f} s",
        fix=f"if this machine is busy, run quorate localnet up again; otherwise see {home}/*/log.txt",
    )
