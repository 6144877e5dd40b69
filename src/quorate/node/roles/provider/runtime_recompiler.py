"""Recompiles runtimes after an upgrade, because machine code works with only one build of the engine. A child process
does the work of `quorate runtime add`."""

from __future__ import annotations

import asyncio
import logging
import sys
from pathlib import Path

from quorate.errors import QuorateError
from quorate.execute.child_process import PYTHON, run_trusted_child
from quorate.execute.limits.machine_memory import memory_available
from quorate.execute.parent_channel import ToParent
from quorate.execute.runtimes.published import published, runtime_named
from quorate.execute.runtimes.store import RuntimeStore

log = logging.getLogger("quorate.node")

COMMAND = (*PYTHON, "-m", "quorate.node.roles.provider.runtime_recompiler")


async def recompile_runtimes(store: RuntimeStore, guest_memory_bytes: int) -> None:
    """Try once to recompile each outdated runtime that fits this memory. `store.diagnose` then reports failures."""
    for known in published():
        if known.runtime.memory_bytes_min > guest_memory_bytes or not store.is_for_another_build(known):
            store.recompilation_ended.add(known.name)
            continue
        log.warning("runtime %s is being recompiled for this build of the engine: %s", known.name, known.compile_time)
        # If the node stops meanwhile, the next attempt resumes after the last completed step.
        failure = await run_trusted_child((*COMMAND, str(store.folder), known.name))
        store.recompilation_ended.add(known.name)
        if failure:
            log.error(
                "runtime %s is not offered until you run `quorate runtime add %s`: %s", known.name, known.name, failure
            )


def main(folder: str, name: str) -> None:
    from quorate.execute.runtimes.install import Installer

    node = ToParent(None)
    try:
        installer = Installer(RuntimeStore(Path(folder)), runtime_named(name), lambda line: None)
        asyncio.run(installer.add(None, memory_available()))
    except QuorateError as error:
        node.send(str(error))
    else:
        node.send("")


if __name__ == "__main__":
    main(*sys.argv[1:])
