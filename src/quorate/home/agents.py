"""Starts, finds and stops the agents of a deployment.

Each agent has a process record in its own directory. While that record exists, the agent is enabled: the supervisor
restarts it after a crash, and starts it with the deployment.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.errors import InvalidField, NoNetwork
from quorate.home.paths import AGENTS, has_listener
from quorate.home.processes import RECORD, Process, is_alive, last_error, record, recorded, spawn, stop

ENTRY = ("-P", "-m", "quorate.products.clauses.agent.process")


def agent_folder(home: Path, name: str) -> Path:
    if not re.fullmatch(r"[a-z0-9][a-z0-9_-]{0,23}", name):
        raise InvalidField(
            f"{name[:40]!a} is not a valid agent name",
            field="agent",
            limit="1 to 24 of a-z, 0-9, `_` or `-`",
            fix="use a name such as main",
        )
    return home / AGENTS / name


@contextlib.contextmanager
def lock_agent(folder: Path, *, waits: bool = True) -> Iterator[None]:
    """Hold the lock for starting or stopping an agent. With `waits=False`, raise OSError if it is already held."""
    import fcntl  # imported late, because clients also import this module on systems without fcntl

    with (folder / "start.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
        yield


def spawn_agent(folder: Path) -> Process:
    process, child = spawn(folder.parent, Process(folder.name, "agent", 0), ENTRY)
    try:
        record(folder, [process])
    except OSError:
        child.kill()  # without a record, nothing could find the process to stop it
        raise
    return process


def running_agents(home: Path, name: str = "") -> list[Process]:
    """Return the process of the named agent if it is running, or of all running agents if `name` is empty."""
    folders = [agent_folder(home, name)] if name else sorted((home / AGENTS).glob("*"))
    return [process for folder in folders for process in recorded(folder) if is_alive(process)]


def stop_agents(home: Path, name: str = "") -> list[str]:
    """Stop and disable the named agent. Without a name, stop all agents until the deployment starts again."""
    with contextlib.ExitStack() as held:
        if name and (folder := agent_folder(home, name)).is_dir():
            held.enter_context(lock_agent(folder))
            held.callback((folder / RECORD).unlink, missing_ok=True)
        stop(running := running_agents(home, name))
    return [process.name for process in running]


def revive_agents(home: Path) -> list[str]:
    """Restart the enabled agents that are not running, except those that exited with an error other than NoNetwork."""
    revived = []
    for path in (home / AGENTS).glob(f"*/{RECORD}") if has_listener(str(home)) else ():
        with contextlib.suppress(OSError), lock_agent(folder := path.parent, waits=False):
            error = last_error(folder)
            if any(not is_alive(one) for one in recorded(folder)) and (not error or error.kind == NoNetwork.__name__):
                revived.append(spawn_agent(folder).name)
    return revived
