"""The functions that the shim offers to services (`execute/determinism/c/service.c`), and the seeding of each
request."""

from __future__ import annotations

import hashlib
import os
import sqlite3
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from ....guest import randomness

shim: Any = ModuleType("shim")
_connect = sqlite3.connect


def install() -> None:
    """Ask the shim for its functions. The jail's first numbers follow from the release, so they seed each import."""
    sys.audit("job.service", shim)
    sys.audit("job.id", id)
    randomness.install()
    seed_process(os.urandom(32))


def seed_process(seed: bytes) -> None:
    """Seed the numbers that the system gives to this thread, and to the threads that it starts."""
    shim.take_seed(hashlib.sha256(seed).digest())


def seed_generators() -> None:
    """Seed the generators that keep their state in memory."""
    randomness.seed()
    # SQLite draws a new seed when it opens a file under another process id, which an old connection never does.
    _connect(f"file:{__file__}?mode=ro", uri=True).close()


def detach_work(function: Callable[..., Any]) -> Callable[..., Any]:
    """Give a piece of work its own clock and numbers, so that it does not matter which thread of a pool takes it."""
    token = shim.split()

    def work(*arguments: Any, **named: Any) -> Any:
        shim.adopt(token)
        return function(*arguments, **named)

    return work
