"""Finds and stops the agents of a site. Each has the record of its process in its own folder."""

from __future__ import annotations

import re
from pathlib import Path

from quorate.errors import InvalidField
from quorate.node.home import AGENTS
from quorate.node.site.processes import Process, is_alive, recorded, stop


def agent_folder(home: Path, name: str) -> Path:
    if not re.fullmatch(r"[a-z0-9][a-z0-9_-]{0,23}", name):
        raise InvalidField(ascii(name[:40]), field="agent", limit="1 to 24 of a-z, 0-9, `_` or `-`", fix="such as main")
    return home / AGENTS / name


def running_agents(home: Path, name: str = "") -> list[Process]:
    """The agent of this name, or all."""
    folders = [agent_folder(home, name)] if name else sorted((home / AGENTS).glob("*"))
    return [process for folder in folders for process in recorded(folder) if is_alive(process)]


def stop_agents(home: Path, name: str = "") -> list[str]:
    stop(running := running_agents(home, name))
    return [process.name for process in running]
