"""A party's multi-round steps as generators, so that independent steps can share their rounds.

A step yields its messages to the following and to the previous peer, and receives the messages from them, in that
order. All three parties send equal sizes, so the message from one side is as long as the message to the other.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, TypeAlias, TypeVar

T = TypeVar("T")
Step: TypeAlias = Generator[tuple[bytes, bytes], tuple[bytes, bytes], T]


def together(*steps: Step[Any]) -> Step[list[Any]]:
    """Run steps in the same rounds, and return their results. Each step must have at least one round."""
    waiting = dict(enumerate(map(next, steps)))
    results: list[Any] = [None] * len(steps)
    while waiting:
        to_following, to_previous = zip(*waiting.values(), strict=True)
        from_following, from_previous = yield b"".join(to_following), b"".join(to_previous)
        answers = zip([*waiting], _cut(from_following, to_previous), _cut(from_previous, to_following), strict=True)
        for number, one, other in answers:
            try:
                waiting[number] = steps[number].send((one, other))
            except StopIteration as end:
                results[number] = end.value
                del waiting[number]
    return results


def _cut(message: bytes, like: tuple[bytes, ...]) -> list[bytes]:
    pieces, start = [], 0
    for other in like:
        pieces.append(message[start : start + len(other)])
        start += len(other)
    return pieces
