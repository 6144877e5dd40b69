"""Chooses the seed of a job's random numbers.

A vote needs all providers of one job to draw the same numbers, but never two jobs. So the seed is an input like any
other: the client draws it for each job, and it travels sealed with the job's files (docs/adr/seeds.md).
"""

from __future__ import annotations

import secrets
from dataclasses import replace

from quorate.errors import InvalidField
from quorate.execute.native.array_elements import named_seed
from quorate.scripts.request import RunRequest

FRESH_SEED_BITS = 256


def with_fresh_seed(request: RunRequest) -> RunRequest:
    """Return the request with a newly drawn seed, unless the user has named one."""
    if request.seed is not None:
        return request
    return replace(request, hidden_seed=secrets.randbits(FRESH_SEED_BITS))


def choose_seed(request: RunRequest) -> bytes:
    """Return the seed of a request that has passed `with_fresh_seed`."""
    number = request.hidden_seed if request.seed is None else request.seed
    assert number is not None, "no job may fall back to a seed that others know"
    return named_seed(number)


def refuse_seed(request: RunRequest) -> None:
    """Raise InvalidField if the user has named a seed for a program whose random numbers Quorate does not supply."""
    if request.seed is None:
        return
    if request.container:
        message = "an unchecked container gets the provider's own random numbers, unless it is repeatable"
        raise InvalidField(message, field="seed", fix="add --repeatable, or omit this option")
    message = "this option applies only to scripts, containers and WASI programs"
    raise InvalidField(message, field="seed", fix="omit this option")
