"""The functions of wasi:cli, wasi:clocks and wasi:random."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.execute.wasm.components.session import RESULT, ComponentSession
from quorate.execute.wasm.components.streams import InputStream, OutputStream, Pollable
from quorate.execute.wasm.components.values import U32, Integer, Option
from quorate.execute.wasm.wasi import clock, process
from quorate.execute.wasm.wasi.abi import STDERR, STDIN, STDOUT, U64_MAX
from quorate.execute.wasm.wasi.meter import PIECE_BYTES, GuestStopped
from quorate.model.runs.trap import RunStatus

NS_PER_S = 10**9


def datetime_of(time_ns: int) -> dict[str, Any]:
    return {"seconds": time_ns // NS_PER_S, "nanoseconds": Integer(U32, time_ns % NS_PER_S)}


def _arguments(session: ComponentSession) -> list[str]:
    return [item[:-1].decode() for item in process.arguments_of(session, session.task)]


def _environment(session: ComponentSession) -> list[tuple[str, ...]]:
    return [item[:-1].decode().partition("=")[::2] for item in process.environment_of(session, session.task)]


def _random_bytes(session: ComponentSession, size: int) -> bytes:
    if size > PIECE_BYTES:
        reason = f"the program asked for {size:,} random bytes in one call; ask for at most {PIECE_BYTES:,} at a time"
        raise GuestStopped(RunStatus.ABORTED, reason)
    process.random_get(session, RESULT, size)
    return session.result[:size]


def _random_integer(session: ComponentSession) -> int:
    return int.from_bytes(_random_bytes(session, 8), "little")


def _hash_seed(session: ComponentSession) -> tuple[int, int]:
    """Return the seed for hash tables, which stays the same during a run."""
    if session.hash_seed is None:
        session.hash_seed = _random_integer(session), _random_integer(session)
    return session.hash_seed


def _now_ns(session: ComponentSession) -> int:
    return clock.read_clock_ns(session.meter, clock.MONOTONIC)


def _timer(session: ComponentSession, duration_ns: int) -> Pollable:
    return Pollable(session, min(_now_ns(session) + duration_ns, U64_MAX))


FUNCTIONS: dict[str, Callable[..., Any]] = {
    "cli/environment#get-arguments": _arguments,
    "cli/environment#get-environment": _environment,
    "cli/environment#initial-cwd": lambda session: Option("/"),
    "cli/exit#exit": lambda session, status: process.proc_exit(session, int(not status.is_ok)),
    "cli/exit#exit-with-code": process.proc_exit,
    "cli/stdin#get-stdin": lambda session: InputStream(session, session.descriptors.get(STDIN).inode),
    "cli/stdout#get-stdout": lambda session: OutputStream(session, session.descriptors.get(STDOUT).inode),
    "cli/stderr#get-stderr": lambda session: OutputStream(session, session.descriptors.get(STDERR).inode),
    "cli/terminal-stdin#get-terminal-stdin": lambda session: Option(),
    "cli/terminal-stdout#get-terminal-stdout": lambda session: Option(),
    "cli/terminal-stderr#get-terminal-stderr": lambda session: Option(),
    "clocks/monotonic-clock#now": _now_ns,
    "clocks/monotonic-clock#resolution": lambda session: clock.RESOLUTION_NS,
    "clocks/monotonic-clock#subscribe-duration": _timer,
    "clocks/monotonic-clock#subscribe-instant": Pollable,
    "clocks/wall-clock#now": lambda session: datetime_of(session.meter.civil_ns),
    "clocks/wall-clock#resolution": lambda session: datetime_of(clock.RESOLUTION_NS),
    "random/random#get-random-bytes": _random_bytes,
    "random/random#get-random-u64": _random_integer,
    "random/insecure#get-insecure-random-bytes": _random_bytes,
    "random/insecure#get-insecure-random-u64": _random_integer,
    "random/insecure-seed#insecure-seed": _hash_seed,
}
