"""`quorate errors`: prints the table of errors with their exit codes and HTTP statuses."""

from __future__ import annotations

from cyclopts import App

from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import broken_pipe, render

OTHERS = (
    (error_codes.OK, "success"),
    (error_codes.USAGE, "invalid command line"),
    (error_codes.VALID_SIMULATED, "verify: valid, but parts are simulated"),
    (error_codes.UNAUTHENTICATED, "verify: consistent, but not checked against a trusted network or signer"),
    (error_codes.INVALID, "verify: invalid"),
    (error_codes.INTERRUPTED, "interrupted by the user"),
    (broken_pipe.UNREAD, "the output pipe of --watch or logs -f closed before the job ended"),
)

app = App(
    name="errors", help="List every error with its exit code and HTTP status.", help_epilogue=epilogue("quorate errors")
)


@app.default
def errors(*, output: OutputOptions = PLAIN) -> int:
    """List every error with its exit code and HTTP status."""
    listed = error_codes.listing()
    if output.json:
        others = [{"exit_code": code, "meaning": meaning} for code, meaning in OTHERS]
        render.say_json({"errors": listed, "others": others})
        return 0
    rows: list[tuple[int, object, str]] = [(code, "", meaning) for code, meaning in OTHERS]
    rows += [(row.exit_code, row.status, row.title) for row in listed]
    ordered = sorted(rows, key=lambda row: row[0])
    render.say_table(("exit code", "HTTP status", "error"), ordered)
    return 0
