"""`quorate clause`: the command group that collects the subcommands for clauses."""

from __future__ import annotations

from cyclopts import App

from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.products.clauses.cli import clause_files, publish

app = App(
    name="clause",
    help="Write, sign and publish clauses. A clause is a signed rule that starts jobs and payments.",
    help_epilogue=epilogue(
        "quorate clause new flood\nquorate clause publish flood.toml\nquorate clause list", *SYSTEM_ERRORS
    ),
)
clause_files.add_commands(app)
publish.add_commands(app)
