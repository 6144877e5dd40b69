"""`quorate run score.py at_least --arg income=90000`: drafts a job that calls a function of a contract."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from quorate.cli.options.job_options import JobOptions
from quorate.cli.proofs.arguments import named_values
from quorate.client.drafting import bytecode
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.proof_choice import unprovable
from quorate.client.drafting.request_to_job import is_function
from quorate.errors import ContradictoryOptions, WrongArguments
from quorate.verify.methods import method_named

UNUSED = (
    *("file", "dir", "data", "env", "runtime", "without", "input", "array", "array_seconds", "input_type"),
    *("output_type", "repeatable", "use_entrypoint", "dependency", "entry", "profile", "tier", "resume"),
)
"""A function has its arguments and nothing else."""


def applied_builder(options: JobOptions, program: Path | str, words: Sequence[str], *, public: bool) -> Builder:
    """Return a builder for a job that calls a bytecode function.

    `words` are the arguments after the program. Raise a UserError for options or arguments that do not apply.
    """
    path = Path(program)
    function = words[0] if words else ""
    if method_named(options.proof or "").is_proved:
        if options.container or is_function(program):
            raise unprovable("a container" if options.container else "a function that providers sell")
        bytecode.require_kind_with_proofs(path, function)
    for name in UNUSED:
        if getattr(options, name) != getattr(JobOptions, name):
            said = "this option does not apply when the program is a bytecode function"
            field = name.replace("_", "-")
            fix = "omit the option; name the function after the program, and pass each argument as --arg NAME=VALUE"
            raise ContradictoryOptions(said, field=field, fix=fix)
    if len(words) > 1:
        raise WrongArguments(
            f"the unexpected argument {words[1][:80]!r} follows the name of the function",
            field="arguments",
            fix="pass each argument as --arg NAME=VALUE",
        )
    return Builder().bytecode(path, function, named_values(options.arg, "arg"), public=public)
