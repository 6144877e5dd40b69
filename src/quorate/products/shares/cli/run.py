"""The `JobRunner` of `--privacy shares`. Each option of a job is honoured, or refused by its name."""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from quorate import shares  # noqa: F401 - names the missing extra before another module imports numpy
from quorate.cli.jobs import job_draft
from quorate.cli.jobs.result_output import require_no_files
from quorate.cli.jobs.run_here import refuse_network_options
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import FOR_SHARES, JobOptions, ResultOptions, per_mille
from quorate.cli.options.usage_errors import WrongUsage
from quorate.errors import ContradictoryOptions, WrongArguments
from quorate.model.job import PARTS
from quorate.products.shares.cli import function_call
from quorate.products.shares.cli.arguments import argument_of, named, secrets_of
from quorate.products.shares.cli.function_call import ReadyCall, previewed, ready
from quorate.products.shares.cli.scripts import as_script, function_in
from quorate.products.shares.client.program import SharesProgram
from quorate.products.shares.client.tracing.tracer import tables_in

HONOURED = (
    *FOR_SHARES,
    *("name", "label", "away"),
    *("privacy", "operators", "file", "arg", "entry", "allow", "budget", "region", "hours", "run_seconds", "no_ray"),
    *("match_seconds", "transfer_seconds", "verify_seconds", "cpu_cores", "storage_mib", "bandwidth_kib", "gpu_units"),
)
ALWAYS = {"replication": PARTS, "threshold": 2, "proof": "quorum"}
REASONS = {
    ("replication", "threshold", "proof", "one_in"): "three operators always compute, and two must agree",
    ("memory_mib", "fuel", "output_kib", "tier"): "the limits are derived from the function",
    ("dir", "data", "input", "array"): "pass each table with --file",
}


def run(
    options: JobOptions, words: Sequence[str], result: ResultOptions, here: bool, key: str, output: OutputOptions
) -> int:
    require_no_files(result.out)
    if result.exit_code:
        raise ContradictoryOptions(
            "--exit-code cannot be combined with --privacy shares", field="exit-code", fix="omit --exit-code"
        )
    return _preview(options, words, key, output) if here else function_call.run(call_of(options, words), output, key)


def submit(options: JobOptions, words: Sequence[str], key: str, output: OutputOptions) -> int:
    return function_call.submit(call_of(options, words), key, output)


def quote(options: JobOptions, words: Sequence[str], colluders: str, details: bool, output: OutputOptions) -> int:
    return function_call.quote(call_of(options, words), per_mille(colluders), details, output)


def call_of(options: JobOptions, words: Sequence[str]) -> ReadyCall:
    path = _script(options, words)
    terms = job_draft.terms_on_shares(options)
    with as_script(path):
        program, arguments = _bound(path, options)
        terms["name"] = program.stated.get("name", path.name)
        return ready(program, arguments, terms, ", ".join(entry.partition("=")[0] for entry in options.arg))


def _preview(options: JobOptions, words: Sequence[str], key: str, output: OutputOptions) -> int:
    refuse_network_options(options, key, "hours", "run_seconds")
    with as_script(path := _script(options, words)):
        program, arguments = _bound(path, options)
        value = program.preview(**arguments)
    return previewed(value, tables_in(arguments), output)


def _script(options: JobOptions, words: Sequence[str]) -> Path:
    for field in dataclasses.fields(options):
        name, value = field.name, getattr(options, field.name)
        if name not in HONOURED and value not in (field.default, ALWAYS.get(name)):
            why = next(
                (why for names, why in REASONS.items() if name in names),
                "the operators run only the arithmetic of your function, not your script",
            )
            fix = f"omit the option; {why}"
            raise ContradictoryOptions(
                f"--{name.replace('_', '-')} cannot be combined with --privacy shares",
                field=name.replace("_", "-"),
                fix=fix,
            )
    job_draft.refuse_contradictions(options)
    if not words:
        raise WrongUsage("PROGRAM: missing", "run")
    if words[1:]:
        fix = "pass --file TABLE, --secret NAME=value, or --arg NAME=value for values that the operators may see"
        raise WrongArguments("a function on secret shares takes only named arguments", field="arguments", fix=fix)
    return Path(words[0])


def _bound(path: Path, options: JobOptions) -> tuple[SharesProgram, dict[str, Any]]:
    """A table goes to the parameter that has its name, or else to the first one that is free."""
    title, program = function_in(path, options.entry)
    files = [
        entry.split("=", 1) if "=" in entry and not Path(entry).exists() else ["", entry] for entry in options.file
    ]
    public, hidden = named(options.arg, "arg", "weights=0.2,-0.5"), named(options.secret, "secret", "limit=100")
    tables, secrets = secrets_of([file for _, file in files], hidden, options)
    taken = [*public, *hidden, *(name for name, _ in files)]
    parameters = inspect.signature(program).parameters
    free = [name for name in parameters if name not in taken]
    others = (name for name in free if name not in [Path(file).stem for given, file in files if not given])
    names = [name or (Path(file).stem if Path(file).stem in free else next(others, file)) for name, file in files]
    given = [*public, *hidden, *names]
    faults = [f"the function has no parameter for {name}" for name in given if name not in parameters]
    faults += [f"the argument {name} was passed twice" for name in given if given.count(name) > 1]
    faults += [
        f"the argument {name} is missing"
        for name, one in parameters.items()
        if name not in given and one.default is one.empty
    ]
    if faults:
        fix = (
            "pass each argument once, with --file NAME=TABLE, --secret NAME=value, or --arg NAME=value (visible to "
            "operators)"
        )
        raise WrongArguments(faults[0], field=f"{title}({', '.join(parameters)})", fix=fix)
    values = {name: argument_of(name, text) for name, text in public.items()}
    return program, dict(zip(names, tables, strict=True)) | secrets | values
