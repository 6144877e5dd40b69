"""The self-test for models: a known model runs in the jail.

It takes half a second, which is as long as the rest of a provider's start. So a pass is noted in the user's cache. The
note holds until the machine restarts, or one of the packages changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import struct
import sys
from importlib.util import find_spec
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.errors import QuorateError
from quorate.execute import jail
from quorate.execute.engine import Limits
from quorate.execute.models.task import ModelTask
from quorate.execute.models.workers import PACKAGES, ModelWorker, require_packages
from quorate.execute.pool.folder_lock import FolderLock
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.residents.workers import WorkerKey
from quorate.execute.wasm.artefacts import cache_folder
from quorate.model.codec import encode
from quorate.model.tensors import Tensor, Tensors

SQUARE = bytes.fromhex(
    "08093a450a110a01780a017812017922064d61744d756c12067371756172655a130a0178120e0a0c080112080a0208020a020802"
    "62130a0179120e0a0c080112080a0208020a02080242040a001011"
)
"""y = MatMul(x, x), for 2 x 2 numbers."""
TURN_POLL_S = 0.02


def note_of_self_test() -> Path:
    """One for each installation of Python."""
    return cache_folder() / "models-tested" / blob_digest(os.fsencode(sys.prefix)).hex()[:16]


async def lack_in_turn(settings: PoolSettings, note: Path) -> str:
    """Like `lack_of_models`. Providers that start together take turns, so that all but the first find the note."""
    with contextlib.ExitStack() as held:
        with contextlib.suppress(QuorateError, OSError):  # a turn only saves work
            require_packages()
            note.parent.mkdir(parents=True, exist_ok=True)
            lock = held.enter_context(FolderLock(note.parent))
            while not lock.take():
                await asyncio.sleep(TURN_POLL_S)
        return await asyncio.to_thread(lack_of_models, settings, note)


def lack_of_models(settings: PoolSettings, note: Path | None = None) -> str:
    """Why this machine cannot run models, or an empty text. It blocks. Without a `note` the test always runs."""
    try:
        require_packages()
        tested = _circumstances(settings)
        with contextlib.suppress(OSError):
            if note and note.read_bytes() == tested:
                return ""
        if lack := _probed(settings):
            return lack
    except (QuorateError, OSError) as fault:
        return str(fault)
    with contextlib.suppress(OSError):
        if note:
            note.parent.mkdir(parents=True, exist_ok=True)
            note.write_bytes(tested)
    return ""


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


def _circumstances(settings: PoolSettings) -> bytes:
    """All that the test depends on. A package gets a new time when it is installed again."""
    origins = [spec.origin for spec in map(find_spec, PACKAGES) if spec and spec.origin]
    own = (path for folder in ("models", "residents") for path in Path(__file__).parents[1].glob(f"{folder}/*.py"))
    files = [os.path.realpath(sys.executable), *origins, jail.__file__, *sorted(map(str, own))]
    changed = [(file, os.stat(file).st_mtime_ns) for file in files]
    boot = Path("/proc/sys/kernel/random/boot_id").read_text()
    return blob_digest(repr((boot, os.geteuid(), jail.layers(), settings.minimum, changed)).encode()).hex().encode()
