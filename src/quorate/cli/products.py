"""The registry of commands and hooks that products add to the command line. A product is imported only when needed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from quorate.cli.hooks import Command, FileKind, JobRunner, JobSender

if TYPE_CHECKING:
    from pathlib import Path

    from starlette.types import ASGIApp

    from quorate.cli.options.bundle_options import InputOptions
    from quorate.cli.options.global_options import OutputOptions
    from quorate.cli.options.job_options import JobOptions
    from quorate.cli.verify_request import VerifyRequest
    from quorate.client.client import Client
    from quorate.client.results.result import Result
    from quorate.privacy.tier import Tier

PACKAGE = "quorate.products"
COMMANDS: dict[str, list[Command]] = {
    "Privacy": [
        Command(
            "shares",
            "shares.cli.commands",
            "Compute on a table that none of three operators can read alone. Any two of them together could.",
        ),
        Command(
            "note", "anonymity.cli.notes", "Put credits or a result into a shielded pool, and spend them anonymously."
        ),
        Command("ticket", "anonymity.cli.tickets", "Buy tickets that pay for jobs anonymously."),
        Command(
            "request", "requests.cli.commands", "Send a script to the owner of the data, who releases checked results."
        ),
    ],
    "Services and contracts": [
        Command("serve", "services.cli.serve", "Deploy a web app, site or game as a long-running service."),
        Command("service", "services.cli.commands", "Inspect, fund, replay and stop your services."),
        Command("gateway", "services.cli.gateway", "Serve the network's services to browsers over HTTP."),
        Command("contract", "contracts.cli.commands", "Build, run, deploy and call contracts."),
    ],
    "Clauses": [
        Command(
            "clause",
            "clauses.cli.clause",
            "Write, sign and publish clauses: rules that start jobs when an event occurs.",
        ),
        Command("event", "clauses.cli.event", "Sign an event, and send it to the clauses that wait for it."),
        Command("case", "clauses.cli.case", "Follow a case: the jobs that one event started under a clause."),
        Command("agent", "clauses.cli.agent", "Start and stop the agent, the process that runs cases."),
        Command("audit", "clauses.cli.audit", "Search and verify the audit log of all cases."),
        Command("witness", "clauses.cli.witness", "Follow an agent's log as a witness, and approve its payments."),
        Command(
            "cover", "clauses.cli.cover", "Set aside money that is paid out once per event, when witnesses approve."
        ),
    ],
    "Access": [
        Command("policy", "clauses.cli.policy", "Manage signed rules on what may run where, and who may read it.")
    ],
}
"""The products' commands, by their group in `quorate --help-all`."""
DATA_COMMANDS = [
    Command("describe", "requests.cli.data:describe_app", "List the columns and types of tables, without any value."),
    Command("publish", "requests.cli.data:publish_app", "Sign a description, and write mock tables for analysts."),
]
"""The subcommands that products add to `quorate data`."""
_TABLE_OPTIONS = "--rows --where --missing --operators --here --quote --budget"
COMMON_OPTIONS = {
    "serve": "--name --env --file --public --days --domain --here --port",
    "witness follow": "--log-key --policy --compare --since",
    "shares join": "--table --missing --yes --agree --wait",
    "shares gather": "--table --missing --wait --budget --quote --out",
    **{
        f"shares {name}": _TABLE_OPTIONS
        for name in ("sum", "mean", "median", "quantile", "correlation", "regression", "search")
    },
    "shares variance": f"--sample {_TABLE_OPTIONS}",
    "shares histogram": f"--edges --bins {_TABLE_OPTIONS}",
    "shares train": f"--steps {_TABLE_OPTIONS}",
    "shares score": f"--bias --public-weights {_TABLE_OPTIONS}",
    "shares classify": f"--bias --public-weights {_TABLE_OPTIONS}",
    "shares network": f"--public-weights {_TABLE_OPTIONS}",
}
"""For product commands with many options, the options that `--help` shows. See `cli/help_layout.py`."""
DEMOS = [
    Command(
        "flood",
        "clauses.cli.flood_demo",
        "Demonstrate a clause on a local network: rain starts two models, witnesses approve one payment, and a third "
        "party verifies the case.",
    ),
]
PRELOADED_WITH_NUMPY = [
    "quorate.products.shares.cli.run",
    "quorate.products.shares.client.sessions.job_hook",
    "quorate.tables.csv_source",
]
"""The modules that the warm process (which forks for each command) imports in advance, in its variant with numpy."""


def job_runner(tier: Tier) -> JobRunner | None:
    """Return the runner for a tier whose members compute together on secret shares (`is_joint`), or else None."""
    if tier.is_joint:
        from quorate.products.shares.cli import run

        return run
    return None


def function_runner(options: JobOptions, words: Sequence[str], here: bool = False) -> JobRunner | None:
    """Return the runner for a model, whose input the client must prepare, or None if `words` names no model."""
    from quorate.client.drafting.request_to_job import is_function

    if not words or options.container or options.wasm or not (is_function(words[0]) or words[0].startswith("hf:")):
        return None
    from quorate.execute.functions.added.names import names_one_model
    from quorate.execute.functions.catalogue import models_of

    if not names_one_model(words[0]) and not models_of(words[0]):
        return None
    from quorate.products.models.cli.run import runner_for

    return runner_for(words[0], options, here)


def result_printer(result: Result) -> Callable[[Result, OutputOptions], None] | None:
    """Return the printer for a result on secret shares, which is a value without files. Otherwise return None."""
    if result.operators:
        from quorate.products.shares.cli.output import print_with_operators

        return print_with_operators
    return None


def job_senders(options: JobOptions | None = None) -> list[JobSender]:
    """Return the job senders that the options select, or all senders if `options` is None."""
    if options is None or options.anonymous:
        from quorate.products.anonymity.cli.anonymous import AnonymousSender

        return [AnonymousSender()]
    return []


def unspent_money(users: Sequence[Path]) -> list[str]:
    """Describe the unspent notes and tickets, which exist only as files in these users' key directories."""
    from quorate.products.anonymity.client.unspent import unspent_in

    return unspent_in(users)


def file_kinds() -> list[FileKind]:
    from quorate.products.clauses.cli import verify_case

    return [verify_case]


def verify_request_file(asked: VerifyRequest) -> int:
    """Verify a data request, its answer or a release record, and return the exit code."""
    from quorate.products.requests.cli.verify_files import verify

    return verify(asked)


def rerun_request_file(
    path: Path, given: Sequence[str], inputs: InputOptions, output: OutputOptions, rerun_bundle: Callable[[Path], int]
) -> int:
    from quorate.products.requests.cli.rerun_files import rerun

    return rerun(path, given, inputs, output, rerun_bundle)


def http_api(client: Client, key: str) -> ASGIApp:
    """Return the OpenAI-compatible API for models, which `quorate api` serves in addition to scripts."""
    from quorate.products.models.client.openai_api.app import OpenAiApi

    return OpenAiApi(client, key)
