"""Starts the processes of test networks as forks of one process that has imported their code already.

Importing is most of what the start of a node costs. A fork has the arguments, folder, environment, log and session that
`processes.spawn` gives. But all forks share one salt of Python's hashes, their self-test writes to less memory and
takes the engine for the released one, and their first worker is a fork. So the long mode starts its nodes as users do,
like demo and documents in every run.
"""

from __future__ import annotations

import functools
import gc
import importlib
import json
import os
import runpy
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorate.execute.engine import RELEASED_ENGINE, Engine
from quorate.execute.wasm.engine_fingerprint import Behaviour
from quorate.home.processes import ENTRY, Process, set_up_forked_process, start_time

LAST_PAGE_OF_256_MIB, LAST_PAGE_OF_1_MIB = bytes.fromhex("41ffff03"), bytes.fromhex("41ff8100")
"""The `i32.const` up to which the self-test writes to every page. That takes half a second for 256 MiB."""
LATE_IMPORTS = ("cryptography.hazmat.backends.openssl.backend", "cryptography.hazmat.primitives.kdf.hkdf")
_asking = threading.Lock()


@functools.cache
def _parent() -> subprocess.Popen[str]:
    """It ends with its input, so with the tests."""
    pipe = subprocess.PIPE
    return subprocess.Popen([sys.executable, __file__], stdin=pipe, stdout=pipe, text=True, start_new_session=True)


def forked(home: Path, process: Process, entry: Sequence[str] = ENTRY) -> Process:
    """Starts `process`. `entry` is the real one, or a script of this folder with its arguments."""
    (home / process.name / "log.txt").touch()
    with _asking:
        parent = _parent()
        assert parent.stdout is not None
        print(json.dumps([str(home / process.name), list(entry), dict(os.environ)]), file=parent.stdin, flush=True)
        pid = int(parent.stdout.readline())
    return msgspec.structs.replace(process, pid=pid, started=start_time(pid))


def can_fork(entry: Sequence[str]) -> bool:
    return tuple(entry) == ENTRY or Path(entry[0]).parent == Path(__file__).parent


def _move_in(folder: str, environment: dict[str, str]) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    set_up_forked_process(Path(folder))
    os.environ.clear()
    os.environ.update(environment)


def _prepare() -> None:
    """Does once what each node would do at its first job. That is half of its work in a short test."""
    from quorate.crypto import ristretto
    from quorate.model.serialization.codec import Value, prepare

    for name in LATE_IMPORTS:
        importlib.import_module(name)
    ristretto.library()
    for kind in Value.__subclasses__():
        prepare(kind)


async def _as_released(engine: Engine, known: object = None) -> Behaviour:
    """`test_released_engine.py` and `test_second_engine.py` show this, and it takes a third of a provider's start."""
    return Behaviour(RELEASED_ENGINE, ())


def main() -> None:
    from forked_worker import fork_first_worker  # this file runs as a script

    from quorate.api import node_process as process
    from quorate.api import uvicorn_server  # noqa: F401  a node imports its server only later
    from quorate.node.roles.provider import selftest

    assert selftest.FILLS.count(LAST_PAGE_OF_256_MIB) == 1
    selftest.FILLS = selftest.FILLS.replace(LAST_PAGE_OF_256_MIB, LAST_PAGE_OF_1_MIB)
    selftest.behaviour_of = _as_released
    _prepare()
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # so no fork stays a zombie
    for line in sys.stdin:
        if pid := os.fork():
            print(pid, flush=True)
            continue
        folder, entry, environment = json.loads(line)
        _move_in(folder, environment)
        if Path(folder).name.startswith("provider-"):
            fork_first_worker()
        if tuple(entry) == ENTRY:
            sys.argv = [process.__file__, f"{folder}/config.json"]
            process.main()
        else:
            sys.argv = [*entry, f"{folder}/config.json"]
            runpy.run_path(entry[0], run_name="__main__")
        return


if __name__ == "__main__":
    main()
