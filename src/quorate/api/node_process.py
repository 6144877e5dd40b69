"""Runs one node process: `python -m quorate.api.node_process FOLDER/config.json`. SIGTERM or SIGINT stops it cleanly.
`config.door` has the TCP settings of the node's HTTP API, and `door.sock` is its Unix socket."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

if __name__ == "__main__":
    gc.disable()  # until the node is built: imports create no garbage, and collections would add a tenth to their time

import uvloop

from quorate.api import rest
from quorate.api.endpoints.access import REGISTRY
from quorate.api.endpoints.operations import BACKUPS
from quorate.api.handlers import handlers_of
from quorate.api.memory_release import release_memory_regularly, share_one_heap
from quorate.api.products import PLUGINS
from quorate.crypto import ristretto
from quorate.errors import OtherVersion, QuorateError
from quorate.files.large_buffers import reuse_large_buffers
from quorate.home.config import NodeConfig, load_config
from quorate.home.processes import ENTRY, LastError, save_last_error
from quorate.node.deployment.backup_store import BackupStore
from quorate.node.deployment.staged_restore import take_staged
from quorate.node.node import Node
from quorate.node.roles.sequencer import Sequencer
from quorate.node.startup import start
from quorate.node.wiring import build

NodeChange = Callable[[Node], None]
LAST_LINES_S = 1
"""How long a stopping node waits for its access log to be saved."""


async def serve(config: NodeConfig, change: NodeChange | None = None) -> int:
    """Run the node, and return 0 if it was told to stop or 1 if it failed. `change` may modify it before it starts.

    Raises OtherVersion if the network needs a newer release. A sequencer restarts after handing over to validators.
    """
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    ristretto.library()  # load it now: that writes a file, and the disk may be full by the first private job
    take_staged(config.folder)
    node = build(config)
    if "sequencer" in config.roles and node.validator_history.has_validators:
        from quorate.node.deployment.handover import record_handover  # no other process needs this module

        record_handover(config)
    handed_over = asyncio.Event()
    if sequencer := node.role(Sequencer):
        sequencer.on_handed_over = handed_over.set
    if change:
        change(node)
    # Garbage collection at the default frequency would cost more than the jobs themselves.
    gc.freeze()
    gc.set_threshold(50_000, 20, 20)
    gc.enable()
    await start(config, node)
    node.spawn(release_memory_regularly())
    handlers = handlers_of(node)
    if config.name == "node":
        handlers[BACKUPS] = BackupStore(config, node, stop.set)
    closing = contextlib.AsyncExitStack()
    for plugin in PLUGINS:
        if plugin.start:
            plugin.start(config, handlers, closing)
    api = asyncio.ensure_future(rest.serve(handlers, config.folder / "door.sock", config.door))
    waits: list[asyncio.Future[Any]] = [asyncio.ensure_future(stop.wait()), asyncio.ensure_future(node.failed()), api]
    waits.append(asyncio.ensure_future(handed_over.wait()))
    done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    is_stopped = waits[0] in done
    if api in done and api.exception() is not None:
        print(f"quorate: {api.exception()}", file=sys.stderr)
    api.cancel()
    await asyncio.gather(api, closing.aclose(), return_exceptions=True)
    for wait in waits:
        wait.cancel()
    if is_stopped or handed_over.is_set():
        with contextlib.suppress(TimeoutError, QuorateError):  # a full disk must not keep the node from stopping
            await asyncio.wait_for(handlers[REGISTRY].saved(), LAST_LINES_S)
    await node.close()
    if waits[1] in done and isinstance(too_old := waits[1].result(), OtherVersion):
        raise too_old
    if handed_over.is_set() and not stop.is_set():
        # Restart with exec, which keeps the process id, so that the supervisor sees no failure.
        os.execv(sys.executable, [sys.executable, *ENTRY, str(config.folder / "config.json")])
    return 0 if is_stopped else 1


def _profiled(config: NodeConfig) -> int:
    """Run the node under cProfile for `bench/`, and write the profile to the directory in QUORATE_PROFILE."""
    import cProfile

    profile = cProfile.Profile()
    try:
        return profile.runcall(uvloop.run, serve(config))
    finally:
        profile.dump_stats(Path(os.environ["QUORATE_PROFILE"]) / f"{config.name}.prof")


def main(change: NodeChange | None = None) -> None:
    if not __debug__:
        sys.exit("quorate: a node cannot run with assertions disabled (-O)")
    share_one_heap()
    reuse_large_buffers()
    try:
        config = load_config(Path(sys.argv[1]))
        code = _profiled(config) if os.environ.get("QUORATE_PROFILE") else uvloop.run(serve(config, change))
    except QuorateError as exc:
        error = LastError(type(exc).__name__, exc.message, exc.field, exc.limit, exc.fix)
        save_last_error(Path(sys.argv[1]).parent, error)
        sys.exit(f"quorate: {error.kind}: {exc}")
    sys.exit(code)


if __name__ == "__main__":
    main()
