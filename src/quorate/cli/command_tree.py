"""All commands of `quorate`. Each group is loaded only when it is used, so that `--help` is fast."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

from cyclopts import App, Group, Parameter

from quorate import __version__
from quorate.cli.global_options import EVERYWHERE, PLAIN, OutputOptions
from quorate.cli.job_commands import JOB_COMMANDS

if TYPE_CHECKING:
    from cyclopts.help import HelpPanel
    from rich.console import Console, ConsoleOptions

JOBS = Group("Jobs", sort_key=0)
OPTIONS = Parameter(negative="", negative_iterable=(), show_default=lambda value: value or None)

ROOT_EPILOGUE = """\
Example:
  quorate demo
  quorate localnet up
  quorate run sales.py --file sales.csv

Exit codes:
    0       done
    2       wrong usage of the command line
   10-12    outcomes of quorate verify other than valid
   20-49    you can fix it: a file, an option, a key, a limit (also 90-125)
   50-59    the job ended without a result; also 13-19
   60-69    disk, network, clock or another process
   70       a bug in this program
   80-89    another party broke a rule; also 3-9
  130       interrupted by the user
  141       the reader of --watch or logs -f left before the end was known
  160-254   you can fix it, or evidence was refused
  quorate errors lists all of them"""


class FilledParagraphs:
    """Prints help pages. Docstrings have the line breaks of the source; without these the terminal's width decides."""

    def __call__(self, console: Console, options: ConsoleOptions, panel: HelpPanel) -> None:
        from cyclopts.help import DefaultFormatter

        for entry in panel.entries:
            _fill(entry.description)
        DefaultFormatter()(console, options, panel)

    def render_usage(self, console: Console, options: ConsoleOptions, usage: Any) -> None:
        from cyclopts.help import DefaultFormatter

        DefaultFormatter().render_usage(console, options, usage)

    def render_description(self, console: Console, options: ConsoleOptions, description: Any) -> None:
        _fill(description)
        console.print(description)


def _fill(description: Any) -> None:
    """Joins the lines of each paragraph. Empty lines stay."""
    from rich.text import Text

    text = getattr(description, "primary_renderable", None)
    if isinstance(text, Text):
        description.primary_renderable = Text(re.sub(r"(?<=\S) *\n *(?=\S)", " ", text.plain), end=text.end)


app = App(
    name="quorate",
    help="Run code on machines you do not trust; keep the data private; get a result anyone can check.",
    help_format="plaintext",
    help_formatter=FilledParagraphs(),
    help_epilogue=ROOT_EPILOGUE,
    group_commands=Group("Commands", sort_key=1),
    version=__version__,
    default_parameter=OPTIONS,
    exit_on_error=False,
    print_error=False,
    result_action="return_value",
    suppress_keyboard_interrupt=False,
)
app.meta.suppress_keyboard_interrupt = False
app["--help"].group = EVERYWHERE
app["--version"].group = EVERYWHERE
for place, (verb, purpose) in enumerate(JOB_COMMANDS.items()):
    app.command(f"quorate.cli.compute:verb_{verb}", name=verb, help=purpose, group=JOBS, sort_key=place)
app.command(
    "quorate.cli.demo.commands:app",
    name="demo",
    help="Watch a Python script run as a private job, and verify its receipt.\n\n"
    "The first time, it downloads and compiles the runtime python-small. Nothing else stays behind.",
)
app.command(
    "quorate.products.services.cli.serve:app", name="serve", help="Put up a web app, a site or a game that stays."
)
app.command(
    "quorate.products.services.cli.commands:app", name="service", help="Show, pay, replay and stop your services."
)
app.command("quorate.cli.localnet:app", name="localnet", help="Start, show and stop a network on this machine.")
app.command(
    "quorate.cli.machines.groups:network",
    name="network",
    help="Create a network for many machines; invite and remove members.",
)
app.command(
    "quorate.cli.machines.groups:node",
    name="node",
    help="Join a network with this machine; start, show and stop its node.",
)
app.command("quorate.cli.machines.groups:ledger", name="ledger", help="Let several organisations order the ledger.")
app.command("quorate.cli.machines.money:account", name="account", help="Show your credits, and send some.")
app.command(
    "quorate.cli.market.overview:app",
    name="market",
    help="Show who offers what, the median prices, and the open auctions.",
)
app.command(
    "quorate.cli.market.channels:app", name="channel", help="Pay one provider for many jobs, without the ledger."
)
app.command("quorate.cli.market.reservations:app", name="reservation", help="Have machines kept for you.")
app.command("quorate.cli.machines.friends:app", name="friend", help="Give a friend's node free service or credit.")
app.command(
    "quorate.cli.machines.money:stake",
    name="stake",
    help="Add to a provider's deposit against cheating, or take some back.",
)
app.command(
    "quorate.cli.access.tenant:app",
    name="tenant",
    help="Share your node with groups of people who do not see each other's jobs.",
)
app.command("quorate.cli.access.token:app", name="token", help="Let a program without a key use the node.")
app.command("quorate.cli.compute:app", name="compute", help="The verbs of jobs once more: compute run is run.")
app.command(
    "quorate.products.clauses.cli.clause:app", name="clause", help="Write, sign and publish rules that start jobs."
)
app.command(
    "quorate.products.clauses.cli.event:app",
    name="event",
    help="Sign an event; send it to the clauses that wait for it.",
)
app.command("quorate.products.clauses.cli.case:app", name="case", help="Follow what an event has started.")
app.command("quorate.products.clauses.cli.audit:app", name="audit", help="Search and check the log of all cases.")
app.command("quorate.products.clauses.cli.agent:app", name="agent", help="Start and stop the process that runs cases.")
app.command(
    "quorate.products.clauses.cli.cover:app",
    name="cover",
    help="Put money aside that witnesses pay out, once an event.",
)
app.command(
    "quorate.products.clauses.cli.witness:app",
    name="witness",
    help="Follow the log of an office; approve its payments.",
)
app.command("quorate.cli.runtime:app", name="runtime", help="Install Python for the providers of this machine.")
app.command("quorate.cli.market.function:app", name="function", help="Sell functions of installed Python packages.")
app.command(
    "quorate.products.shares.cli.commands:app",
    name="shares",
    help="Compute on a table that none of three operators can read alone. Any two of them together could.",
)
app.command("quorate.cli.model:app", name="model", help="Test what a provider could learn from a split model.")
app.command("quorate.cli.keys:app", name="key", help="Show, share or recover your keys, or make a pseudonym.")
app.command(
    "quorate.cli.access.credential:app",
    name="credential",
    help="Say who a node, a person, a program or a model is; check and revoke it.",
)
app.command(
    "quorate.cli.access.policy:app", name="policy", help="Say by signed rules what may run where, and who reads it."
)
app.command(
    "quorate.products.anonymity.cli.notes:app",
    name="note",
    help="Put credits or a result into a pool, and spend them without your name.",
)
app.command(
    "quorate.products.anonymity.cli.tickets:app", name="ticket", help="Buy tickets that pay for jobs without your name."
)
app.command(
    "quorate.cli.grants:app", name="grant", help="Let another person open a result, or use a job, a blob or a function."
)
app.command("quorate.cli.data:app", name="data", help="Send large files once, for many jobs.")
app.command(
    "quorate.products.contracts.cli.commands:app", name="contract", help="Build, run, deploy and call contracts."
)
app.command(
    "quorate.products.services.cli.gateway:app", name="gateway", help="Show the services of the network to browsers."
)
app.command("quorate.cli.dashboard:app", name="dashboard", help="See your jobs and the network in a browser.")
app.command("quorate.cli.market.dispute:app", name="dispute", help="Have a public result judged by a jury.")
app.command(
    "quorate.cli.proofs.commands:app", name="proof", help="Prove the result of a function, also with hidden inputs."
)
app.command("quorate.cli.verify:app", name="verify", help="Verify a receipt, a proof or an enclave's report offline.")
app.command("quorate.cli.doctor:app", name="doctor", help="What is real, simulated or absent on this machine.")
app.command("quorate.cli.errors:app", name="errors", help="Every error with its exit code and HTTP status.")


@app.command(
    help_epilogue="""\
Example:
  quorate completion bash > ~/.local/share/bash-completion/completions/quorate
  quorate completion zsh > ~/.zfunc/_quorate
  quorate completion fish > ~/.config/fish/completions/quorate.fish

Exit codes:
    0  done
    2  wrong usage of the command line"""
)
def completion(shell: Literal["bash", "zsh", "fish"], *, output: OutputOptions = PLAIN) -> int:
    """Print the completion script of a shell."""
    script = app.generate_completion(shell=shell)
    if output.json:
        from quorate.cli.render import say_json

        say_json({"shell": shell, "script": script})
    else:
        print(script)
    return 0


@app.meta.default
def everywhere(
    *tokens: Annotated[str, Parameter(show=False, allow_leading_hyphen=True)],
    home: Annotated[Path | None, Parameter(group=EVERYWHERE, show_default=False)] = None,
    purpose: Annotated[str | None, Parameter(name="--as", group=EVERYWHERE, show_default=False)] = None,
) -> Any:
    """
    Parameters
    ----------
    home
        Where keys, stores and the network live (default: QUORATE_HOME, else the XDG data folder).
    purpose
        Act as this pseudonym of `quorate key new` (default: QUORATE_AS).
    """
    if purpose is not None:
        from quorate.client.keyring import AS_VARIABLE, pseudonym_folder

        pseudonym_folder(purpose)  # an empty word must not fall back to the first identity
        os.environ[AS_VARIABLE] = purpose
    if home is not None:
        os.environ["QUORATE_HOME"] = str(home.absolute())
    return app(tokens)
