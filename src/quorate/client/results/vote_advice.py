"""Finds the files on which the results of a split vote differ, and patterns for `--vote-on` that name the others."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import hash_content, list_contents
from quorate.errors import InvalidField
from quorate.files.job_paths import name_of
from quorate.model.runs.vote_patterns import RESERVED_CHARACTERS, VotePatterns, require_patterns

PATTERNS_SHOWN_MAX = 6
TRIES_MAX = 32
"""Each try compares a pattern with all differing files, of which a provider may have sent thousands."""


def hash_files(run: Element) -> dict[str, bytes]:
    """Return the digest of each file of a run, by the name that a pattern has to match."""
    return {name_of(path): hash_content(content) for path, content in list_contents(run.files).items()}


def compare_files(runs: Sequence[Mapping[str, bytes]]) -> tuple[list[str], list[str]]:
    """Return the names of the files that are equal in all runs, and of those that differ or that some runs lack."""
    names = sorted({name for run in runs for name in run})
    equal = {name for name in names if len({run.get(name) for run in runs}) == 1}
    return sorted(equal), [name for name in names if name not in equal]


def suggest_patterns(equal: Sequence[str], differing: Sequence[str]) -> list[str]:
    """Return a few patterns that match the `equal` files, or the first of very many, and none of the `differing`."""
    are_many = len(equal) > PATTERNS_SHOWN_MAX
    chosen: list[str] = []
    refused: set[str] = set()
    matcher = VotePatterns(chosen)
    for name in equal:
        if len(chosen) == PATTERNS_SHOWN_MAX or len(refused) >= TRIES_MAX:
            break
        if matcher.list_matching(name):
            continue
        for pattern in (*(_list_wider(name) if are_many else ()), _escape(name)):
            if pattern not in refused and _is_usable(pattern, chosen, differing):
                chosen.append(pattern)
                matcher = VotePatterns(chosen)
                break
            refused.add(pattern)
    return chosen


def _list_wider(name: str) -> Iterator[str]:
    """Yield the directories above a file, from the top, and then a pattern for its neighbours with the same suffix."""
    path = PurePosixPath(_escape(name))
    yield from map(str, reversed(path.parents[:-1]))
    if path.suffix:
        yield str(path.with_name(f"*{path.suffix}"))


def _escape(name: str) -> str:
    """Replace what a pattern cannot contain, or a terminal should not get: providers have chosen the name."""
    return "".join(one if one.isprintable() and one not in f"*;{RESERVED_CHARACTERS}" else "?" for one in name)


def _is_usable(pattern: str, chosen: Sequence[str], differing: Sequence[str]) -> bool:
    with suppress(InvalidField):
        require_patterns([*chosen, pattern])
        return not any(map(VotePatterns([pattern]).list_matching, differing))
    return False
