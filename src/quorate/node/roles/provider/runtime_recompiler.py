"""Prepares runtimes again that the operator added for another build of the engine. Machine code fits only one build, so
a provider would otherwise lose them with an upgrade. A process of its own does what `quorate runtime add` does."""

from __future__ import annotations

import asyncio
import logging
import sys
from pathlib import Path

from quorate.errors import QuorateError
from quorate.execute.child_process import PYTHON, fetch_fault
from quorate.execute.limits.machine_memory import memory_available
from quorate.execute.parent_channel import ToParent
from quorate.execute.runtimes.published import published, runtime_named
from quorate.execute.runtimes.store import RuntimeStore

log = logging.getLogger("quorate.node")

COMMAND = (*PYTHON, "-m", "quorate.node.roles.provider.runtime_recompiler")


async def prepare_again(store: RuntimeStore, guest_memory_bytes: int) -> None:
    """Tries once for each runtime that a guest with this memory could use. A failure is logged, and from then
    on `store.diagnose` reports it."""
    for known in published():
        if known.runtime.memory_bytes_min > guest_memory_bytes or not store.is_for_another_build(known):
            store.recompilation_ended.add(known.name)
            continue
        log.warning("runtime %s is being recompiled for this build of the engine: %s", known.name, known.compile_time)
        # If the node stops meanwhile, the next try goes on from the last whole step.
        fault = await fetch_fault((*COMMAND, str(store.folder), known.name))
        store.recompilation_ended.add(known.name)
        if fault:
            log.error(
                "runtime %s is not offered until you run `quorate runtime add %s`: %s", known.name, known.name, fault
            )


def main(folder: str, name: str) -> None:
    from quorate.execute.runtimes.install import Installer

    node = ToParent(None)
    try:
        installer = Installer(RuntimeStore(Path(folder)), runtime_named(name), lambda line: None)
        asyncio.run(installer.add(None, memory_available()))
    except QuorateError as fault:
        node.send(str(fault))
    else:
        node.send("")


if __name__ == "__main__":
    main(*sys.argv[1:])
