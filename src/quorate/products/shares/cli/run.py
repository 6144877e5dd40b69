"""The `JobRunner` of `--privacy shares`."""

from __future__ import annotations

import inspect
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from quorate import shares  # noqa: F401 - names the missing extra before another module imports numpy
from quorate.cli.jobs import job_draft
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions, ResultOptions, per_mille
from quorate.errors import WrongArguments
from quorate.products.shares.cli import function_call
from quorate.products.shares.cli.arguments import argument_of, named, secrets_of
from quorate.products.shares.cli.function_call import ReadyCall, previewed, ready
from quorate.products.shares.cli.scripts import as_script, function_in
from quorate.products.shares.client.program import SharesProgram, preview_call
from quorate.products.shares.client.tracing.tracer import tables_in


def run(
    options: JobOptions, words: Sequence[str], result: ResultOptions, here: bool, key: str, output: OutputOptions
) -> int:
    return _preview(options, words, output) if here else function_call.run(call_of(options, words), output, key)


def submit(options: JobOptions, words: Sequence[str], key: str, output: OutputOptions) -> int:
    return function_call.submit(call_of(options, words), key, output)


def quote(options: JobOptions, words: Sequence[str], colluders: str, details: bool, output: OutputOptions) -> int:
    return function_call.quote(call_of(options, words), per_mille(colluders), details, output)


def call_of(options: JobOptions, words: Sequence[str]) -> ReadyCall:
    path = _script(options, words)
    terms = job_draft.terms_on_shares(options)
    with as_script(path):
        program, arguments = _bind_arguments(path, options)
        terms["name"] = program.stated.get("name", path.name)
        return ready(program, arguments, terms, ", ".join(entry.partition("=")[0] for entry in options.arg))


def _preview(options: JobOptions, words: Sequence[str], output: OutputOptions) -> int:
    with as_script(path := _script(options, words)):
        program, arguments = _bind_arguments(path, options)
        value, suppressed = preview_call(program, (), arguments)
    return previewed(value, tables_in(arguments), output, study_would_suppress=[one._asdict() for one in suppressed])


def _script(options: JobOptions, words: Sequence[str]) -> Path:
    program, arguments = job_draft.find_program(options, words)
    if arguments:
        fix = "pass --file TABLE, --secret NAME=value, or --arg NAME=value for values that the operators may see"
        if Path(program).suffix.lower() != ".py":
            fix = "omit --privacy shares, because only a Python function can run on secret shares"
        raise WrongArguments("a function on secret shares takes only named arguments", field="arguments", fix=fix)
    return Path(program)


def _bind_arguments(path: Path, options: JobOptions) -> tuple[SharesProgram, dict[str, Any]]:
    """Load the function and bind its arguments.

    A table without NAME= goes to the parameter that is named like its file, or else to the first unbound parameter.
    """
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
    problems = [f"the function has no parameter for {name}" for name in given if name not in parameters]
    problems += [f"the argument {name} was passed twice" for name in given if given.count(name) > 1]
    problems += [
        f"the argument {name} is missing"
        for name, one in parameters.items()
        if name not in given and one.default is one.empty
    ]
    if problems:
        fix = (
            "pass each argument once, with --file NAME=TABLE, --secret NAME=value, or --arg NAME=value (visible to "
            "operators)"
        )
        raise WrongArguments(problems[0], field=f"{title}({', '.join(parameters)})", fix=fix)
    values = {name: argument_of(name, text) for name, text in public.items()}
    return program, dict(zip(names, tables, strict=True)) | secrets | values
