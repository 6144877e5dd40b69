"""Runs one agent until SIGTERM or SIGINT. The only argument is the path HOME/agents/NAME/config.json."""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import signal
import sys
from functools import partial
from pathlib import Path

import uvloop

from quorate.errors import QuorateError
from quorate.home.paths import AGENT_SOCKET
from quorate.home.processes import LastError, save_last_error
from quorate.products.clauses.agent.wiring import Agent, open_agent
from quorate.products.clauses.api.agent_relay import answer_relayed

BACKLOG = 4_096


async def serve(folder: Path) -> None:
    async with open_agent(folder) as agent:
        is_ready = asyncio.Event()
        gc.freeze()
        working = asyncio.create_task(agent.run(is_ready.set))
        listening = asyncio.create_task(_listen(agent, is_ready))
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, listening.cancel)
        await asyncio.wait([working, listening], return_when=asyncio.FIRST_COMPLETED)
        working.cancel()
        listening.cancel()
        for error in await asyncio.gather(working, listening, return_exceptions=True):
            if isinstance(error, Exception):
                raise error.exceptions[0] if isinstance(error, ExceptionGroup) else error


async def _listen(agent: Agent, is_ready: asyncio.Event) -> None:
    await is_ready.wait()
    path = agent.tools.folder / AGENT_SOCKET
    path.unlink(missing_ok=True)
    server = await asyncio.start_unix_server(partial(answer_relayed, agent.handlers), path, backlog=BACKLOG)
    try:
        await asyncio.Event().wait()
    finally:
        server.close()
        path.unlink(missing_ok=True)


def main() -> None:
    os.umask(0o077)
    logging.basicConfig(format="%(asctime)s %(message)s", level=logging.INFO)
    folder = Path(sys.argv[1]).parent
    try:
        uvloop.run(serve(folder))
    except QuorateError as error:
        save_last_error(folder, LastError(type(error).__name__, error.message, error.field, error.limit, error.fix))
        sys.exit(f"quorate: {type(error).__name__}: {error}")


if __name__ == "__main__":
    main()
