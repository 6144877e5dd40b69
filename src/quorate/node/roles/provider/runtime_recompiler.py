"""Prepares runtimes again that the operator added for another build of the engine. Machine code fits only one build, so
a provider would otherwise lose them with an upgrade. A process of its own does what `quorate runtime add` does."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import sys
from pathlib import Path

from quorate.errors import QuorateError
from quorate.execute.runtimes.published import published, runtime_named
from quorate.execute.runtimes.store import RuntimeStore
from quorate.node.roles.provider.memory import memory_available

log = logging.getLogger("quorate.node")

COMMAND = (sys.executable, "-I", "-B", "-m", "quorate.node.roles.provider.runtime_recompiler")


async def prepare_again(shelf: RuntimeStore, guest_memory_bytes: int) -> None:
    """Tries once for each runtime that a guest with this memory could use. A failure is only logged."""
    for known in published():
        if known.runtime.memory_bytes_min > guest_memory_bytes or not shelf.is_for_another_build(known):
            continue
        log.warning("runtime %s is prepared again for this build of the engine: %s", known.name, known.compile_time)
        try:
            fault = await _fault_of(str(shelf.folder), known.name)
        except OSError as refusal:
            fault = str(refusal)
        if fault:
            log.error("runtime %s is not offered until `quorate runtime add %s`: %s", known.name, known.name, fault)


async def _fault_of(*arguments: str) -> str:
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*COMMAND, *arguments, stdout=pipe, start_new_session=True)
    try:
        said, _ = await process.communicate()
    finally:
        if process.returncode is None:  # the node stops; the next try goes on from the last whole step
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    return said.decode(errors="replace").strip() or (f"ended with {process.returncode}" if process.returncode else "")


def main(folder: str, name: str) -> None:
    from quorate.execute.runtimes.install import Installer

    try:
        installer = Installer(RuntimeStore(Path(folder)), runtime_named(name), lambda line: None)
        asyncio.run(installer.add(None, memory_available()))
    except QuorateError as fault:
        print(fault)


if __name__ == "__main__":
    main(*sys.argv[1:])
