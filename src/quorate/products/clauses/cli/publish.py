"""`quorate clause publish`, `list`, `show` and `withdraw`: manage an agent's clauses, policies and emergency orders."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.client.user_text.signed_text_files import signed_at
from quorate.model.responses.case_views import TextKind, TextView
from quorate.products.clauses.cli.agent_requests import AgentName, say_next, start_if_needed, with_agent
from quorate.products.clauses.cli.named_files import named_file
from quorate.texts.signed import CLAUSE_TYPE

TextWord = Annotated[str, Parameter(help="The name of the clause, policy or order, or name@version.")]
KindWord = Annotated[TextKind, Parameter(help="The kind of document.")]


def add_commands(app: App) -> None:
    failures = (
        errors.UnreadableFile,
        errors.BadText,
        errors.BadScript,
        errors.TooFewSignatures,
        errors.StaleText,
    )
    app.command(publish, help_epilogue=epilogue("quorate clause publish flood.toml", *failures, *SYSTEM_ERRORS))
    app.command(listing, name="list", help_epilogue=epilogue("quorate clause list", *SYSTEM_ERRORS))
    app.command(show, help_epilogue=epilogue("quorate clause show flood@1", errors.UnknownClause, *SYSTEM_ERRORS))
    withdraw_errors = (errors.UnknownClause, errors.StaleText)
    app.command(withdraw, help_epilogue=epilogue("quorate clause withdraw flood", *withdraw_errors, *SYSTEM_ERRORS))


def publish(file: Path, /, *, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Put a signed clause into force. This starts the agent if it is not running.

    A higher version replaces a lower one, and open cases end under the version that started them. Publish the same
    version again to replace those of its private files that it does not fix by a digest.

    Parameters
    ----------
    file
        The file of the clause. Its signatures, programs and inputs must be stored beside it.
    """
    from quorate.products.clauses.rules.cover import unnamed_operators
    from quorate.products.clauses.rules.parser import read_clause

    signed = signed_at(file, CLAUSE_TYPE)  # the clause with the signatures that are stored beside its file
    clause = read_clause(signed.payload, str(file))
    names = (*clause.public_paths, *clause.sealed_paths, *clause.salt_paths)
    files = {name: named_file(file, clause, name) for name in names}
    start_if_needed(agent)
    say_text(with_agent(agent, lambda clauses: clauses.publish(signed.to_bytes(), files)), output)
    if free := unnamed_operators(clause):
        render.note(f"{free}; witnesses reject that, unless the clause was in force before protocol 10")
    if not output.json:
        if clause.steps[-1].kind == "pay":
            say_next(f"for each witness that must approve: quorate witness follow --clause {file} --as NAME &")
        senders = [clause.name_of(did) for did in clause.on.senders]
        say_next(f"quorate {f'event send FILE --as {senders[0]}' if senders else 'case list'}")
    return 0


def listing(*, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Show the newest version of each clause, policy and order."""
    views = with_agent(agent, lambda clauses: clauses.texts())
    titles = ("name", "kind", "state", "signed", "waits for")
    rows = ((f"{one.name}@{one.version}", one.kind, one.state, _signer_count(one), one.waits_for) for one in views)
    return output.table({"texts": views}, titles, rows, "nothing is published: quorate clause publish FILE")


def show(name: TextWord, /, *, kind: KindWord = "clause", agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Show a published clause, policy or order as it was signed."""
    view = with_agent(agent, lambda clauses: clauses.text(name, kind))
    say_text(view, output)
    if not output.json:
        for line in ("", *view.text.splitlines()):
            render.say(line)
    return 0


def withdraw(name: TextWord, /, *, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Withdraw a clause. Its open cases continue. Only a higher version can be published afterwards."""
    return say_text(with_agent(agent, lambda clauses: clauses.withdraw(name)), output)


def say_text(view: TextView, output: OutputOptions) -> int:
    if view.state != "stands":
        return output.answer(view, f"{view.name}@{view.version} is {view.state}")
    waits = f"; it waits for {view.waits_for}" if view.waits_for else ""
    return output.answer(view, f"{view.name}@{view.version} stands: {_signer_count(view)} authorities signed{waits}")


def _signer_count(view: TextView) -> str:
    return f"{len(view.signers)} of {len(view.authorities)}"
