"""`quorate clause`: all commands for clauses."""

from __future__ import annotations

from cyclopts import App

from quorate.cli.clauses import publishing, writing
from quorate.cli.help_pages import WORLD, epilogue

app = App(
    name="clause",
    help="A clause is a signed rule that starts jobs and payments.",
    help_epilogue=epilogue("quorate clause new flood\nquorate clause publish flood.toml\nquorate clause list", *WORLD),
)
writing.add_commands(app)
publishing.add_commands(app)
