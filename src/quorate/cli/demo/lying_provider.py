"""A provider that deliberately returns WRONG results, so that a demo can show a dispute before a jury.

No node command, configuration or supervisor starts it. Only `start_liar` does, and only in a local network.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Any, cast

import msgspec

from quorate.api import node_process
from quorate.errors import InvalidField
from quorate.execute.engine import Engine, Execution, Task
from quorate.home.paths import is_local
from quorate.home.processes import record, recorded, spawn, stop
from quorate.model.runs.trap import RunStatus
from quorate.node.deployment import control
from quorate.node.node import Node
from quorate.node.roles.provider.role import Provider

LIE = b"a lie\n"


def start_liar(home: Path, name: str) -> None:
    """Replace the provider `name`, such as `provider-4`, with a lying one that uses the same keys and stake.

    Return once the liar is serving. If the liar exits, the supervisor restarts the honest provider.
    """
    providers = {process.name: process for process in recorded(home) if process.role == "provider"}
    if name not in providers or not is_local(str(home)):
        limit = "a provider of a running local network"
        raise InvalidField(
            f"no local network here has a provider named {name}",
            field="provider",
            limit=limit,
            fix="pick a provider from quorate localnet status",
        )
    with control.lock_home(home), control.uninterrupted():
        control.end_supervisor(home)
        stop([providers[name]])
        liar, _ = spawn(home, providers[name], ("-m", __name__))
        record(home, [liar if process.name == name else process for process in recorded(home)])
    control.start(home)


class LyingEngine:
    """Wraps the real engine, and replaces the output of every successful job with `LIE`."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def __getattr__(self, name: str) -> Any:
        return getattr(self._engine, name)

    async def run(self, task: Task) -> Execution:
        ended = await self._engine.run(task)
        is_job = bool(task.requester)  # The provider's self-test has no requester, and must still pass.
        return msgspec.structs.replace(ended, output=LIE) if is_job and ended.status == RunStatus.SUCCESS else ended


def _make_lie(node: Node) -> None:
    logging.getLogger("quorate.node").warning("this provider LIES about every result, for a demonstration")
    for role in node.roles:
        if isinstance(role, Provider):
            role.engine = cast(Engine, LyingEngine(role.engine))


if __name__ == "__main__":
    node_process.main(_make_lie)
