"""Presents an ambiguity in a table as options to type, as fields for `--json`, or as a question at a terminal."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from quorate.cli.jobs.error_sentences import find_job_command
from quorate.cli.terminal import confirmation, render
from quorate.errors import BadTable
from quorate.files.file_formatting import quote_words
from quorate.tables.doubts import UnclearTable

_LINES_MAX = 10
_LINE_LETTERS = 80
_MORE = "; --json lists more options"


def describe_choices(error: BadTable) -> dict[str, Any]:
    """Rewrite the fix of an UnclearTable with command-line options, and return its choices for `--json`."""
    if not isinstance(error, UnclearTable):
        return {}
    choices = []
    for choice in error.choices:
        arguments = _list_arguments(choice.options)
        error.fix = error.fix.replace(choice.spellings, quote_words(arguments))
        choices.append({"options": dict(choice.options), "arguments": arguments, "meaning": choice.meaning})
    return {"choices": choices}


def ask_for_options(error: BadTable, given: Sequence[str]) -> list[str] | None:
    """Ask how to read an unclear table, and return the command with the chosen options, or None without an answer."""
    if not isinstance(error, UnclearTable) or not error.choices:
        return None
    flags = [quote_words(_list_arguments(choice.options)) for choice in error.choices]
    question = f"{error.field}: {error.message}"
    answers = []
    lines = len(question + _MORE) // _LINE_LETTERS + 2  # with the prompt
    for choice, typed in zip(error.choices, flags, strict=True):
        answer = f"{choice.meaning} ({typed if len(typed) <= 40 else typed[:37] + '...'})"
        lines += len(f"  1  {answer}") // _LINE_LETTERS + 1
        if lines <= _LINES_MAX:
            answers.append(answer)
    at = confirmation.choose(question + _MORE * (len(answers) < len(flags)), answers)
    if at is None:
        return None
    render.note_field("chosen", flags[at])
    return _replace_options(given, error.choices[at].options)


def _list_arguments(options: Mapping[str, str]) -> list[str]:
    """Return the words of a command for these keywords. A value with a leading hyphen must be joined to its flag."""
    pairs = ((f"--{name.replace('_', '-')}", value) for name, value in options.items())
    return [word for flag, value in pairs for word in ([f"{flag}={value}"] if value[:1] == "-" else [flag, value])]


def _replace_options(given: Sequence[str], options: Mapping[str, str]) -> list[str]:
    end = given.index("--") if "--" in given else len(given)
    flags = {f"--{name.replace('_', '-')}" for name in options} - {"--skip-rows"}  # skipped rows stay skipped
    kept = []
    words = iter(given[:end])
    for word in words:
        if word in flags:
            next(words, None)
        elif word.partition("=")[0] not in flags:
            kept.append(word)
    command = find_job_command(kept)
    at = len(kept) if command is None else command + 1  # before the program, they are surely Quorate's
    return [*kept[:at], *_list_arguments(options), *kept[at:], *given[end:]]
