"""Writes files of contract calls for replay programs (`device/checking/replay.c`), and parses their output.

A file is `QREQ`, the number of requests, and then each request (see `flat_call_encoding.py`) preceded by its size.
Numbers have 32 bits, little-endian. Each response is a line `answer NUMBER INSTRUCTIONS HEX`, and the last line is
`requests COUNT`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.language.host import EngineFault

MAGIC: Final = b"QREQ"


class ReplayedAnswer(NamedTuple):
    """An engine's encoded response, and the number of executed instructions, or 0 if they were not counted."""

    data: bytes
    instructions: int


def file_of(requests: Iterable[bytes]) -> bytes:
    listed = list(requests)
    parts = [MAGIC, _number(len(listed))]
    for request in listed:
        parts += [_number(len(request)), request]
    return b"".join(parts)


def _number(value: int) -> bytes:
    return value.to_bytes(4, "little")


def answers_in(text: str) -> list[ReplayedAnswer]:
    """Parse the responses in a replay program's output. Raises EngineFault if any is invalid or missing."""
    lines = [line.split() for line in text.splitlines() if line.startswith("answer ")]
    try:
        numbers = [int(number) for _, number, _, _ in lines]
        answers = [ReplayedAnswer(bytes.fromhex(answer), int(spent)) for _, _, spent, answer in lines]
    except ValueError:
        raise EngineFault(
            "the replaying program printed an invalid response while it ran recorded contract calls to test an "
            "interpreter"
        ) from None
    if numbers != list(range(len(lines))) or f"requests {len(lines)}" not in text.splitlines():
        raise EngineFault(
            f"the replaying program stopped after {len(lines)} answers, before it had run all recorded contract calls"
        )
    return answers
