"""Builds the examples and exit codes of a command. `cli/help_layout.py` places them on its help pages. The tuples group
the errors that commands share: of program files, options, payment, the network, ended jobs and job lookup."""

from __future__ import annotations

import re

from quorate import errors
from quorate.api import error_codes
from quorate.errors import QuorateError

Kind = type[QuorateError]

FILES = (errors.UnreadableFile, errors.NotWasm, errors.MalformedModule, errors.ForbiddenImport, errors.MissingEntry)
REQUEST_ERRORS = (errors.TooLarge, errors.AboveCap, errors.ContradictoryOptions, errors.InvalidField)
PAYMENT_ERRORS = (errors.CohortTooLarge, errors.UnaffordableJob, errors.PolicyRefused)
SYSTEM_ERRORS = (errors.NoNetwork, errors.WorldError)
JOB_END_ERRORS = (
    errors.JobFailed,
    errors.JobRejected,
    errors.JobCancelled,
    errors.MatchTimeout,
    errors.TransferTimeout,
    errors.RunTimeout,
    errors.VerifyTimeout,
)
LOOKUP_ERRORS = (errors.UnknownJob, errors.InvalidField)


def epilogue(example: str, *kinds: Kind, done: str = "success", others: str = "") -> str:
    """Return the end of a help page: examples and exit codes.

    `kinds` are the errors that the command is likely to raise. Each line of `others` is an extra code and its meaning.
    """
    lines = [f"  {line}" for line in example.strip().splitlines()]
    codes = [f"  {error_codes.OK:>3}  {done}", f"  {error_codes.USAGE:>3}  invalid command line"]
    codes += [f"  {code:>3}  {text.strip()}" for code, _, text in (row.strip().partition(" ") for row in _rows(others))]
    rows = sorted((error_codes.TABLE[kind].exit_code, kind) for kind in kinds)
    codes += [f"  {code:>3}  {words(kind.__name__)}" for code, kind in rows]
    codes += ["  130  interrupted by the user", "  quorate errors lists all exit codes"]
    return "\n".join(["Example:", *lines, "", "Exit codes:", *codes])


def _rows(text: str) -> list[str]:
    return [row for row in text.splitlines() if row.strip()]


def words(name: str) -> str:
    """Convert the name of an error class to words: `NoNetwork` becomes `no network`."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
