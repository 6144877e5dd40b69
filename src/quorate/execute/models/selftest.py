"""The self-test for models, which runs a known model in the jail.

It takes half a second, as long as the rest of a provider's startup. So a pass is recorded in a file (`note`) in the
user's cache, and stays valid until the machine restarts or one of the packages changes.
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
"""An ONNX model that computes y = MatMul(x, x) for a 2 x 2 matrix."""


async def diagnose_models_once(settings: PoolSettings, note: Path) -> str:
    """Run `diagnose_models` under a lock, so that providers that start together test only once."""
    try:
        require_packages()
    except QuorateError as error:
        return str(error)
    async with selftest_cache.lock_note(note):
        return await asyncio.to_thread(diagnose_models, settings, note)


def diagnose_models(settings: PoolSettings, note: Path | None = None) -> str:
    """Return why this machine cannot run models, or "" if it can. This blocks. Without `note`, no cache is used."""
    own = (path for pattern in TESTED_FILES for path in Path(__file__).parents[1].glob(pattern))
    try:
        require_packages()
        tested = selftest_cache.environment_fingerprint(PACKAGES, own, settings.minimum)
        if note and selftest_cache.has_passed(note, tested):
            return ""
        problem = _run_test(settings)
    except (QuorateError, OSError) as error:
        return str(error)
    if note and not problem:
        selftest_cache.note_pass(note, tested)
    return problem


def _run_test(settings: PoolSettings) -> str:
    task = ModelTask(id=b"", module=SQUARE, digest=blob_digest(SQUARE), stdin=_matrix("x", 1, 2, 3, 4), limits=Limits())
    worker = ModelWorker(WorkerKey(b"", task.digest, task.limits.memory_bytes), settings)
    try:
        ran = worker.execution_of(task)
    finally:
        worker.end()
    return "" if ran.output == _matrix("y", 7, 10, 15, 22) else f"a known model gave a wrong result ({ran.status})"


def _matrix(name: str, *numbers: int) -> bytes:
    return encode(Tensors((Tensor(name, "float32", (2, 2), struct.pack("<4f", *numbers)),)))
