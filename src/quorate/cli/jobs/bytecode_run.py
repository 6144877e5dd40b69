"""`quorate run score.py at_least --arg income=90000`: drafts a job that calls a function of a contract."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from quorate.cli.jobs.job_draft import find_program, limits_of, tier_asked, with_options
from quorate.cli.options.job_options import JobOptions
from quorate.cli.proofs.arguments import named_values
from quorate.client.draft import Draft
from quorate.client.drafting import bytecode
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.proof_choice import unprovable
from quorate.client.drafting.request_to_job import RunRequest, is_function
from quorate.errors import WrongArguments


def require_provable(options: JobOptions, program: Path | str, arguments: Sequence[str]) -> None:
    """Raise a UserError that says what the program is, unless a call of it can be proved."""
    if options.container or is_function(program):
        raise unprovable("a container" if options.container else "a function that providers sell")
    bytecode.require_kind_with_proofs(Path(program), arguments[0] if arguments else "")


def draft_call(options: JobOptions, words: Sequence[str]) -> Draft:
    """Return the draft of a job that calls a bytecode function. Raise a UserError for wrong arguments."""
    program, arguments = find_program(options, words)
    if len(arguments) > 1:
        raise WrongArguments(
            f"the unexpected argument {arguments[1][:80]!r} follows the name of the function",
            field="arguments",
            fix="pass each argument as --arg NAME=VALUE",
        )
    function = arguments[0] if arguments else ""
    is_public = not tier_asked(options).wraps_keys
    builder = Builder().bytecode(Path(program), function, named_values(options.arg, "arg"), public=is_public)
    return with_options(builder.everyday(limits_of(options)), options, RunRequest(program=program))
