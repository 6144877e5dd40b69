"""The self-test for models: a known model runs in the jail.

It takes half a second, which is as long as the rest of a provider's start. So a pass is noted in the user's cache. The
note holds until the machine restarts, or one of the packages changes.
"""

from __future__ import annotations

import asyncio
import struct
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.errors import QuorateError
from quorate.execute import selftest_cache
from quorate.execute.engine import Limits
from quorate.execute.models.task import ModelTask
from quorate.execute.models.workers import PACKAGES, ModelWorker, require_packages
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.workers import WorkerKey
from quorate.model.runs.tensors import Tensor, Tensors
from quorate.model.serialization.codec import encode

TESTED_FILES = ("models/*.py", "warm_workers/*.py", "child_process.py", "parent_channel.py")
SQUARE = bytes.fromhex(
    "08093a450a110a01780a017812017922064d61744d756c12067371756172655a130a0178120e0a0c080112080a0208020a020802"
    "62130a0179120e0a0c080112080a0208020a02080242040a001011"
)
"""y = MatMul(x, x), for 2 x 2 numbers."""


async def lack_in_turn(settings: PoolSettings, note: Path) -> str:
    """Like `lack_of_models`, for providers that may start together."""
    try:
        require_packages()
    except QuorateError as fault:
        return str(fault)
    async with selftest_cache.turn_at(note):
        return await asyncio.to_thread(lack_of_models, settings, note)


def lack_of_models(settings: PoolSettings, note: Path | None = None) -> str:
    """Why this machine cannot run models, or an empty text. It blocks. Without a `note` the test always runs."""
    own = (path for pattern in TESTED_FILES for path in Path(__file__).parents[1].glob(pattern))
    try:
        require_packages()
        tested = selftest_cache.circumstances(PACKAGES, own, settings.minimum)
        if note and selftest_cache.has_passed(note, tested):
            return ""
        lack = _probed(settings)
    except (QuorateError, OSError) as fault:
        return str(fault)
    if note and not lack:
        selftest_cache.note_pass(note, tested)
    return lack


def _probed(settings: PoolSettings) -> str:
    task = ModelTask(id=b"", module=SQUARE, digest=blob_digest(SQUARE), stdin=_matrix("x", 1, 2, 3, 4), limits=Limits())
    worker = ModelWorker(WorkerKey(b"", task.digest, task.limits.memory_bytes), settings)
    try:
        ran = worker.execution_of(task)
    finally:
        worker.end()
    return "" if ran.output == _matrix("y", 7, 10, 15, 22) else f"a known model gave a wrong result ({ran.status})"


def _matrix(name: str, *numbers: int) -> bytes:
    return encode(Tensors((Tensor(name, "float32", (2, 2), struct.pack("<4f", *numbers)),)))
