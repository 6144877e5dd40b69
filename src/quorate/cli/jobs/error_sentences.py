"""Formats the errors of `run`, `submit` and `quote` as sentences, and suggests `--here` if there is no network.

An error names its field for programs, and `--json` keeps that. A person needs the field only if it is an option.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from itertools import pairwise

from quorate.cli.options.job_options import FOR_NETWORKS
from quorate.cli.terminal import render
from quorate.errors import JobError, NoNetwork, QuorateError

TAKE_PROGRAMS = ("run", "submit", "quote")
NO_OPTIONS = ("job", "program", "script", "here", "QUORATE_HOME")
"""Fields that add nothing to a message that has a subject of its own."""
_WITHOUT_SUBJECT = re.compile(r"(it|its|is|has|not|given|must)\b|\S*$")


def for_people(error: QuorateError, given: Sequence[str]) -> str:
    """Format the error as one line for the user. `given` are the command-line arguments."""
    at = find_job_command(given)
    if at is None:
        return sentence_of(error) if isinstance(error, JobError) and error.field == "job" else str(error)
    if isinstance(error, NoNetwork) and error.field == "QUORATE_HOME" and ";" not in error.fix:
        # A fix of several parts speaks of something that has begun, such as a job that goes on.
        error = NoNetwork(error.message, fix=_here_or(error.fix, given[:at], given[at], given[at + 1 :]))
    return sentence_of(error, _options_in(given))


def sentence_of(error: QuorateError, typed: Sequence[str] = ()) -> str:
    """Format the error as a sentence, omitting a redundant field name.

    If the field is one of the options that the user `typed`, it is spelled as that option.
    """
    field = error.field
    message = error.message
    option = f"--{error.field.replace('_', '-')}"
    if clash := re.fullmatch(r"given (with|without) (?:--)?(.*)", message):
        verb = "cannot be used with" if clash[1] == "with" else "needs"
        field = ""
        message = f"{option} {verb} --{clash[2]}"
    elif message.startswith(f"{option} ") or (field in NO_OPTIONS and not _WITHOUT_SUBJECT.match(message)):
        field = ""
    elif option in typed:
        field = option
    return str(QuorateError(message, field=field, limit=error.limit, fix=error.fix))


def note_price(error: QuorateError) -> None:
    """Print what the job has cost whose failure `error` reports, if there is such a job."""
    from quorate.client.formatting.run_endings import describe_price

    if price := describe_price(error):
        render.note_field("paid", price)


def find_job_command(given: Sequence[str]) -> int | None:
    """Return the index of `run`, `submit` or `quote` in the arguments, or None for any other command."""
    at = 0
    while at < len(given) and (given[at] == "compute" or given[at].startswith("-")):
        at += 2 if given[at] in ("--home", "--as") else 1
    return at if at < len(given) and given[at] in TAKE_PROGRAMS else None


def _options_in(words: Sequence[str]) -> list[str]:
    own = words[: words.index("--")] if "--" in words else words
    return [word.partition("=")[0] for word in own if word.startswith("--")]


def _here_or(fix: str, before: Sequence[str], name: str, after: Sequence[str]) -> str:
    """Prefix `fix` with the user's own command plus `--here`, if that command could run without a network."""
    typed = _options_in(after)
    data = (value for option, value in pairwise(after) if option == "--data")
    names_data_set = "--data" in typed and not all(map(os.path.exists, [*data] or [""]))  # those are kept by a node
    if names_data_set or (name == "run" and "--here" in typed):
        return fix
    refused = {f"--{name.rstrip('_').replace('_', '-')}" for name in FOR_NETWORKS}
    refused |= {"--key", "--privacy", "--colluders", "--details"}
    if in_the_way := [option for option in typed if option in refused]:
        return f"{fix}; quorate run --here needs no network, but does not accept {' or '.join(in_the_way)}"
    command = shlex.join(["quorate", *before, "run", *([] if "--here" in typed else ["--here"]), *after])
    return f"run it on this machine: {command}; or, for a network: {fix}"
