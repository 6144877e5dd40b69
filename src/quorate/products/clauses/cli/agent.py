"""`quorate agent`: starts, shows and stops the process that runs cases."""

from __future__ import annotations

import os

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.client.keys.keyring import AS_VARIABLE, pseudonym_folder
from quorate.home.agents import stop_agents
from quorate.home.config import home_folder
from quorate.home.paths import MAIN_AGENT
from quorate.products.clauses.agent.control import start_agent
from quorate.products.clauses.cli.agent_requests import AgentName, with_agent

app = App(
    name="agent",
    help="Manage the agent, a background process that holds your keys and runs the cases of your clauses.",
    help_epilogue=epilogue("quorate agent up\nquorate agent status", *SYSTEM_ERRORS),
)


@app.command(
    help_epilogue=epilogue(
        "quorate agent up\nquorate agent up --agent spare",
        errors.ContradictoryOptions,
        errors.LogForked,
        *SYSTEM_ERRORS,
    )
)
def up(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Start the agent. Its open cases continue where they stopped.

    The agent keeps the keys of its first start, and pays for steps from their account. Pass --as to use other keys than
    your own.
    """
    purpose = os.environ.get(AS_VARIABLE)
    if start_agent(home_folder(), agent or MAIN_AGENT, pseudonym_folder(purpose) if purpose else ""):
        render.note("the agent was already running")
    return status(agent=agent, output=output)


@app.command(help_epilogue=epilogue("quorate agent status", *SYSTEM_ERRORS))
def status(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Show the agent's owner, and how many cases are open, waiting or owe a payment."""
    view = with_agent(agent, lambda clauses: clauses.agent())
    if output.json:
        render.say_json(view)
        return 0
    render.say_field("agent", f"{view.name} runs with the keys of {view.owner[:12]}")
    render.say_field("texts", f"{view.texts:,} in force")
    render.say_field("cases", f"{view.cases_open:,} open, {view.cases_waiting:,} waiting, {view.cases_owed:,} owed")
    render.say_field("log", f"{view.entries:,} {'entry' if view.entries == 1 else 'entries'}")
    return 0


@app.command(help_epilogue=epilogue("quorate agent down", errors.InvalidField, done="the agent is not running"))
def down(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Stop the agent. Its jobs keep running, and nothing is lost. Events are rejected until it starts again."""
    stopped = stop_agents(home_folder(), agent or MAIN_AGENT)
    return output.answer({"stopped": stopped}, f"stopped agent {stopped[0]}" if stopped else "the agent is not running")
