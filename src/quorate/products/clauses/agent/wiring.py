"""Assembles an agent from its parts.

To add a part, write its class in a file of this directory, and create it in `Agent.__init__`. If it serves endpoints,
give them an `ApiRole` with `RELAY` in `products/clauses/api/`, and add the part to `handlers` under that role. If it
has a background task, start that in `run`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from quorate.adapters.clock import SystemClock
from quorate.adapters.disk_folder import DiskFolder
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.api.endpoints.registry import Handlers
from quorate.client.client import aconnect
from quorate.client.transport.api_client import CONNECTIONS_MAX
from quorate.errors import WorldError
from quorate.home.config import read_settings
from quorate.products.clauses.agent.auditor import Auditor
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.control import AgentConfig
from quorate.products.clauses.agent.credentials import CredentialHandler
from quorate.products.clauses.agent.event_intake import Intake
from quorate.products.clauses.agent.exporter import Exporter
from quorate.products.clauses.agent.handler import AgentHandler
from quorate.products.clauses.agent.log_writer import LogWriter
from quorate.products.clauses.agent.payments import Payer
from quorate.products.clauses.agent.policy_check import Judge
from quorate.products.clauses.agent.rerun import Reruns
from quorate.products.clauses.agent.retention import Retention
from quorate.products.clauses.agent.step_jobs import StepJobs
from quorate.products.clauses.agent.step_runner import JOBS_AT_ONCE, StepWorkers
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.agent.witness_handler import WitnessRequests
from quorate.products.clauses.api import audits, clauses, credentials, exports, logs, policies, witnesses

log = logging.getLogger("quorate.agent")

TICK_S = 1.0


class Agent:
    def __init__(self, tools: AgentContext) -> None:
        self.tools = tools
        self.log_writer = LogWriter(tools)
        self.text_store = TextStore(tools)
        self.cases = Cases(tools)
        self.intake = Intake(tools, self.text_store, self.cases)
        judge, payer = Judge(tools, self.text_store), Payer(tools, self.text_store, self.cases)
        self.workers = StepWorkers(tools, self.cases, StepJobs(tools, self.text_store), judge, payer)
        self.auditor = Auditor(tools, self.log_writer, self.text_store)
        self.retention = Retention(tools, self.auditor, self.text_store, self.cases)
        witness_handler = WitnessRequests(tools, self.text_store, self.cases, self.log_writer, payer)
        self.handlers = handlers = Handlers()
        handlers[credentials.AGENT_CREDENTIALS] = CredentialHandler(tools)
        handlers[clauses.AGENT] = AgentHandler(tools, self.text_store, self.cases, self.intake, payer)
        handlers[exports.AGENT_EXPORT] = Exporter(tools, self.cases, self.log_writer, witness_handler, self.auditor)
        handlers[policies.AGENT_POLICY] = judge
        handlers[logs.LOG] = self.log_writer
        handlers[witnesses.WITNESSES] = witness_handler
        handlers[audits.AUDIT] = self.auditor
        handlers[audits.RETENTION] = self.retention
        handlers[audits.RERUN] = Reruns(tools, self.auditor, self.text_store)

    async def run(self, ready: Callable[[], None]) -> None:
        """Run until cancelled. Call `ready` once the handlers can accept requests."""
        async with asyncio.TaskGroup() as duties:
            duties.create_task(self.tools.journal.keep_saving())
            await self.log_writer.open()  # first, as it writes entry 0 and rejects a log from an outdated backup
            duties.create_task(self.log_writer.run())
            duties.create_task(self.retention.run())
            self.workers.start(duties)
            duties.create_task(self._keep_time())
            ready()

    async def _keep_time(self) -> None:
        while True:
            if self.tools.undo_leap(self.log_writer.anchored_at):
                log.warning("the system clock had jumped far ahead and is back; the agent uses it again")
                self.intake.forget_next_runs()
            try:
                self.intake.start_due()
            except WorldError as error:
                log.warning("a scheduled run is delayed: %s", error)
            self.cases.tick()
            await asyncio.sleep(TICK_S)


@contextlib.asynccontextmanager
async def open_agent(folder: Path) -> AsyncIterator[Agent]:
    """Yield the agent that is stored in `folder`, using this machine's real disk and clock."""
    config = read_settings(folder / "config.json", AgentConfig, "config")
    store = SqliteStore(folder / "store.db")  # its lock keeps a second process out
    async with contextlib.AsyncExitStack() as held:
        held.push_async_callback(store.close)
        client = await held.enter_async_context(await aconnect(folder.parents[1], config.user))
        client.api.allow_at_once(JOBS_AT_ONCE + CONNECTIONS_MAX)  # each running job holds one connection
        yield Agent(AgentContext(folder, client, store, SystemClock(), DiskFolder))
