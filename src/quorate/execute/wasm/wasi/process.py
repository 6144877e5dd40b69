"""The WASI calls for arguments, environment, random numbers and exit."""

from __future__ import annotations

import struct
from itertools import accumulate

import blake3

from quorate.crypto.run_seeds import derive_run_seed
from quorate.execute.engine import Task
from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.meter import NAME_FUEL, GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.model.runs.trap import RunStatus


def args_sizes_get(session: WasiSession, count_at: int, size_at: int) -> None:
    _write_sizes(session, arguments_of(session, session.task), count_at, size_at)


def args_get(session: WasiSession, pointers_at: int, bytes_at: int) -> None:
    _write_strings(session, arguments_of(session, session.task), pointers_at, bytes_at)


def environ_sizes_get(session: WasiSession, count_at: int, size_at: int) -> None:
    _write_sizes(session, environment_of(session, session.task), count_at, size_at)


def environ_get(session: WasiSession, pointers_at: int, bytes_at: int) -> None:
    _write_strings(session, environment_of(session, session.task), pointers_at, bytes_at)


def random_get(session: WasiSession, pointer: int, size: int) -> None:
    """Write the next bytes of a deterministic stream, which anyone with the program and input can compute."""
    session.seed = session.seed or _derive_seed(session)
    for address, length in session.pieces(pointer, size):
        session.meter.pay(length)
        session.write(address, blake3.blake3(session.seed).digest(length=length, seek=session.drawn_bytes))
        session.drawn_bytes += length


def sched_yield(session: WasiSession) -> None:
    """Do nothing, because a guest has only one thread."""


def proc_exit(session: WasiSession, code: int) -> None:
    raise GuestStopped(RunStatus.NONZERO_EXIT if code else RunStatus.SUCCESS, exit_code=code)


def proc_raise(session: WasiSession, signal: int) -> None:
    raise CallRefused(Errno.NOTSUP)


def arguments_of(session: WasiSession, task: Task) -> list[bytes]:
    return _charge_for(
        session, [f"{item}\0".encode() for item in (task.workspace.name or task.digest.hex()[:16], *task.args)]
    )


def environment_of(session: WasiSession, task: Task) -> list[bytes]:
    return _charge_for(session, [f"{entry}\0".encode() for entry in task.workspace.environment])


def _charge_for(session: WasiSession, items: list[bytes]) -> list[bytes]:
    session.meter.pay(NAME_FUEL * len(items) + sum(map(len, items)))
    return items


def _write_sizes(session: WasiSession, items: list[bytes], count_at: int, size_at: int) -> None:
    session.write_number(count_at, len(items))
    session.write_number(size_at, sum(map(len, items)))


def _write_strings(session: WasiSession, items: list[bytes], pointers_at: int, bytes_at: int) -> None:
    session.write(bytes_at, b"".join(items))
    *pointers, _ = accumulate(map(len, items), initial=bytes_at)
    session.write(pointers_at, struct.pack(f"<{len(pointers)}I", *pointers))


def _derive_seed(session: WasiSession) -> bytes:
    """Derive the seed from the program and its inputs, but not the date, so that a later run gets the same result."""
    task, hasher = session.seed_task or session.task, blake3.blake3(derive_key_context="quorate wasi random v2")
    parts = [task.digest, b"".join(arguments_of(session, task)), b"".join(environment_of(session, task)), task.stdin]
    parts += [part for file in task.workspace.files for part in (file.path.encode(), file.content)]
    for part in _charge_for(session, parts):
        hasher.update(len(part).to_bytes(8, "little"))
        hasher.update(part)
    return derive_run_seed(hasher.digest(), task.workspace)
