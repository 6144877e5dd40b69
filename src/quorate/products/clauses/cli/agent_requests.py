"""Helpers with which commands start an agent and send requests to it."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from typing import Annotated, TypeVar

from cyclopts import Parameter

from quorate.cli.terminal import foreground, render
from quorate.client.node_address import api_client_for
from quorate.errors import NoNetwork
from quorate.home.config import home_folder
from quorate.home.paths import MAIN_AGENT, is_of_tenant
from quorate.products.clauses.agent.control import start_agent
from quorate.products.clauses.client.clauses import Clauses

T = TypeVar("T")
AgentName = Annotated[
    str, Parameter(help="The name of an agent on this machine (default: main, which serves the node's API).")
]


def with_agent(agent: str, work: Callable[[Clauses], Awaitable[T]]) -> T:
    async def inside() -> T:
        async with api_client_for(home := home_folder()) as api:
            return await work(Clauses(api).of_agent(home, agent) if agent else Clauses(api))

    try:
        return foreground.run(inside)
    except NoNetwork as error:
        if agent and error.field == "agent":
            raise NoNetwork(
                f"the agent {agent} is not running",
                field="agent",
                fix=f"start it with quorate agent up --agent {agent}",
            ) from None
        raise


def say_next(command: str) -> None:
    """Suggest the next command on stderr, but only at a terminal: the log of a script does not need the hint."""
    if sys.stderr.isatty():
        render.note(f"next: {command}")


def start_if_needed(agent: str) -> None:
    """Start the agent unless it is running, or this home belongs to a tenant, who has no local agent."""
    if not is_of_tenant(str(home := home_folder())):
        start_agent(home, agent or MAIN_AGENT)
