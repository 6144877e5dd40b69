"""The self-test that decides whether a provider offers to keep the files of runs on disk."""

from __future__ import annotations

import logging
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path

from quorate.errors import QuorateError
from quorate.execute.engine import Execution, Limits
from quorate.files.private import make_private_folder
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

log = logging.getLogger("quorate.node")

LIMITS = Limits(fuel=10**11, memory_bytes=256 * MIB, scratch_bytes=64 * MIB)


async def try_disk(capability: str, root: Path | None, run: Callable[[str], Awaitable[Execution]]) -> tuple[str, ...]:
    """Return `capability` if `run` succeeds. It gets a new directory below `root`, and runs a jail with LIMITS."""
    if root is None:
        return ()
    try:
        make_private_folder(root)
        with tempfile.TemporaryDirectory(dir=root.absolute()) as folder:
            done = await run(folder)
        if done.status is RunStatus.SUCCESS:
            return (capability,)
        cause = done.failure or done.status.value
    except (QuorateError, OSError) as error:
        cause = str(error)
    fix = f"put {root} on ext4, XFS or Btrfs with more than 1 GiB free, and restart"
    log.warning("%s is not offered: a run could not keep its files on disk (%s); fix: %s", capability, cause, fix)
    return ()
