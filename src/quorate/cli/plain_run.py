"""A short cut for the most common command: `quorate run PROGRAM` with files, and nothing to convert.

cyclopts describes all seventy options of a job before it reads one, which is a tenth of a cold command. Every other
command line, and so every usage error, is left to it.
"""

from __future__ import annotations

from functools import partial
from typing import Any

LISTS = ("--file", "--dir", "--data", "--env")
FLAGS = ("--here", "--json")


def plain_run(given: list[str]) -> partial[int] | None:
    """The call that cyclopts would make of these words, or None if they are not that plain."""
    if given[0] != "run":
        return None
    from quorate.cli.global_options import OutputOptions
    from quorate.cli.job_options import JobOptions
    from quorate.cli.run import run

    lists: dict[str, Any] = {}
    words: list[str] = []
    flags: set[str] = set()
    rest = iter(given[1:])
    for word in rest:
        if word in LISTS and _is_plain(value := next(rest, "")):
            lists[word[2:]] = (*lists.get(word[2:], ()), value)
        elif word in FLAGS and word not in flags:
            flags.add(word)
        elif word == "--":
            words += rest
        elif _is_plain(word):
            words.append(word)
        else:
            return None
    output = OutputOptions(json="--json" in flags)
    return partial(run, *words, options=JobOptions(**lists), here="--here" in flags, output=output)


def _is_plain(word: str) -> bool:
    """Neither an option, nor what cyclopts may read as JSON."""
    return word[:1].isalnum() or word.startswith((".", "/", "_"))
