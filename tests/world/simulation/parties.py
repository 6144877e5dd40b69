"""Parties without processes: the production party in a thread, which runs only while the loop waits for it."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import AsyncIterator
from importlib.util import find_spec
from queue import SimpleQueue
from typing import Any

from msgspec.structs import replace
from tests.world.simulation.guests import LAYERS

from quorate.execute.parties.process import attempt
from quorate.execute.parties.task import CallParty, PartyRound, PartyTask, RunParty


class ThreadParties:
    """`PartyWorkers`. A liar replaces `attempt`."""

    lack = "" if find_spec("numpy") else "no numpy"

    def __init__(self) -> None:
        self.attempt = attempt

    @contextlib.asynccontextmanager
    async def worker(self, task: PartyTask) -> AsyncIterator[CallParty]:
        down: SimpleQueue[Any] = SimpleQueue()
        up: SimpleQueue[Any] = SimpleQueue()

        def talk(said: PartyRound) -> PartyRound:
            up.put(said)
            return down.get()

        def work(order: RunParty) -> None:
            try:
                up.put(replace(self.attempt(order, talk), cpu_ms=1, layers=LAYERS))
            except Exception as fault:  # the loop raises it
                up.put(fault)

        async def ask(message: RunParty | PartyRound) -> Any:
            if isinstance(message, RunParty):
                threading.Thread(target=work, args=(message,), daemon=True).start()
            else:
                down.put(message)
            if isinstance(said := up.get(), Exception):
                raise said
            return said

        try:
            yield ask
        finally:
            down.put(PartyRound({}))

    async def close(self) -> None:
        """No thread outlives its session."""
