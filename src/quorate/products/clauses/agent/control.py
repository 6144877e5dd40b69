"""Starts the agents of a machine. Each has a directory in `agents/` under QUORATE_HOME."""

from __future__ import annotations

import socket
import time
from pathlib import Path

import msgspec

from quorate.api.error_codes import error_named
from quorate.client.keys.keyring import USER, keyring_of
from quorate.errors import ContradictoryOptions, NoNetwork, WorldError
from quorate.files.replacement import open_replacement
from quorate.home import processes
from quorate.home.agents import agent_folder, lock_agent, running_agents, spawn_agent
from quorate.home.config import check_socket_path, read_settings
from quorate.home.paths import AGENT_SOCKET, MAIN_AGENT, has_listener, start_command
from quorate.home.processes import Process

START_S = 60.0


class AgentConfig(msgspec.Struct, frozen=True):
    """An agent's settings. `user` is the directory of its owner's keys under QUORATE_HOME."""

    user: str


def start_agent(home: Path, name: str = MAIN_AGENT, user: str = "") -> bool:
    """Start an agent, wait until it responds, and return whether it was already running. An agent keeps the keys from
    its first start: those of `user`, or else those that QUORATE_AS selects."""
    folder = agent_folder(home, name)
    check_socket_path(folder / AGENT_SOCKET)
    if not has_listener(str(home)):
        raise NoNetwork(
            f"no node is running in the home directory {home}", field="QUORATE_HOME", fix=start_command(home)
        )
    for each in (folder.parent, folder):
        each.mkdir(mode=0o700, exist_ok=True)
    with lock_agent(folder):
        _configure(home, folder, user)
        running = running_agents(home, name)
        _await_socket(folder, running[0] if running else spawn_agent(folder))
    return bool(running)


def _configure(home: Path, folder: Path, user: str) -> None:
    path = folder / "config.json"
    if not path.exists():
        keyring = keyring_of(home, user or USER)
        keyring.identity()
        with open_replacement(path, sync=None) as file:
            file.write(msgspec.json.encode(AgentConfig(str(keyring.folder.relative_to(home)))))
    elif user and (had := read_settings(path, AgentConfig, "config").user) != user:
        fix = "omit --as, or start another agent with --agent NAME"
        raise ContradictoryOptions(
            f"the agent {folder.name} already uses the keys in {had}, and cannot switch to others", field="as", fix=fix
        )


def _await_socket(folder: Path, process: Process) -> None:
    until = time.monotonic() + START_S
    while processes.is_alive(process) and time.monotonic() < until:
        with socket.socket(socket.AF_UNIX) as probe:
            if not probe.connect_ex(str(folder / AGENT_SOCKET)):
                return
        time.sleep(0.03)
    if error := processes.last_error(folder):
        raise error_named(error.kind, error.message, field=error.field, limit=error.limit, fix=error.fix)
    message = f"the agent did not start: {processes.last_line(folder)}"
    raise WorldError(message, field="agent", limit=f"{START_S:.0f} s", fix=f"see {folder / 'log.txt'}")
