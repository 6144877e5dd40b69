"""Protects a home directory that two machines share, such as one on NFS or on a volume of two containers.

A process id is valid only on its own machine and in its own PID namespace. File locks are visible everywhere, and are
released when their process exits. So the locks decide whether a node is running elsewhere, and the process record only
shows where. A stale record left by a crash therefore blocks nothing.
"""

from __future__ import annotations

from pathlib import Path

from quorate.errors import NetworkRunning
from quorate.files.private import find_lock_holder
from quorate.home.paths import AGENTS, stop_command
from quorate.home.processes import (
    SUPERVISOR,
    ProcessHost,
    identify_host,
    is_alive,
    is_elsewhere,
    recorded,
    recorded_supervisor,
)

STORE_LOCK = "store.db.lock"


def require_not_running_elsewhere(home: Path) -> None:
    """Raise NetworkRunning if processes that this command cannot control are using the home directory `home`.

    Call it before starting, stopping or removing anything there, and before reporting that nothing is running.
    """
    processes = (*recorded(home), recorded_supervisor(home))
    if any(map(is_alive, processes)):
        return
    host = next((process.host for process in processes if is_elsewhere(process)), None)
    stores = sorted(home.glob(f"*/{STORE_LOCK}"))
    # The supervisor holds its lock also while a process waits to be restarted, and agents outlive a killed node.
    for lock in (*stores, home / SUPERVISOR, *home.glob(f"{AGENTS}/*/{STORE_LOCK}")):
        pid = find_lock_holder(lock)
        if pid is None:
            continue
        if pid <= 0 or (host and lock.parent.parent.name != AGENTS):
            raise _build_elsewhere_error(home, host)
        if lock in stores:
            raise NetworkRunning(
                f"a process is still using {lock.parent}, but it is not in the record of this home directory",
                field="QUORATE_HOME",
                fix=f"run {stop_command(home)} where the process was started, or stop it with kill {pid}",
            )


def _build_elsewhere_error(home: Path, host: ProcessHost | None) -> NetworkRunning:
    """Return the error for a node that runs on `host`, which is None if release 0.3.0 or older started the node."""
    if host is None:
        where = "on another machine or in another container"
    elif host.boot == identify_host().boot:
        where = f"in another container or PID namespace of this machine, with the host name {host.name[:64]!a}"
    else:
        where = f"on the host {host.name[:64]!a}"
    return NetworkRunning(
        f"the node under {home} is running {where}, so nothing was changed",
        field="QUORATE_HOME",
        fix="run this command there; for a node here, set QUORATE_HOME to a directory on this machine's own disk",
    )
