"""Puts an agent together.

To add a part, write its class in a file of this folder, and make it in `Agent.__init__`. If it answers verbs, give it a
role in `doors/verbs/table.py` whose name begins with `agent`, and add it to `desks`. The node relays each such role. If
it works in the background, add that to `run`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from quorate.agent.desk import AgentDesk
from quorate.agent.logbook import Logbook
from quorate.agent.tools import AgentTools
from quorate.doors.verbs.table import AGENT, LOG, Desks


class Agent:
    def __init__(self, tools: AgentTools) -> None:
        self.tools = tools
        self.logbook = Logbook(tools)
        self.desks: Desks = {
            AGENT: AgentDesk(tools),
            LOG: self.logbook,
        }

    async def run(self, ready: Callable[[], None]) -> None:
        """Works until it is cancelled. Calls `ready` when the desks may be asked."""
        async with asyncio.TaskGroup() as duties:
            duties.create_task(self.tools.journal.keep_saving())
            await self.logbook.open()  # first: it writes entry 0, and refuses a folder from an old copy
            duties.create_task(self.logbook.run())
            ready()
