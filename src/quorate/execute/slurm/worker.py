"""Runs one task of a batch on a compute node: `python -m quorate.execute.slurm.worker FOLDER`.

The directory contains the file BATCH. Element N writes its progress to `N.glimpse`, and finally `N.result`. A requeued
job starts again. BATCH is a pickle, which stores each file once. That is safe because only the user can write there.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import shutil
import sys
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import PolicyRefused, QuorateError
from quorate.execute.engine import Execution, Task
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.own_tasks import make_processor_task
from quorate.execute.native.selftest import self_test_once
from quorate.execute.native.store import NativeStore
from quorate.execute.sandbox.backend import choose_own_backend
from quorate.files.replacement import open_replacement
from quorate.model.runs.trap import RunStatus

BATCH = "batch"
GLIMPSE_S = 2  # the interval between progress updates, which only a batch of one task writes


class Batch(NamedTuple):
    """The tasks of one array. The environment `variables` locate the user's packages, even if Slurm exports none."""

    tasks: list[Task]
    variables: dict[str, str]
    needs_walls: bool  # the code is untrusted, so it must not run in a sandbox that cannot isolate it


class NodeResult(msgspec.Struct, frozen=True):
    """How a task ended, and the kind of sandbox that ran it. Its large files are in the directory `N.files`.
    `processor` has checksums of processor-dependent instructions, which only an array's first element computes."""

    done: Execution
    sandbox: str
    processor: Execution | None = None


async def _run(batch: Batch, place: Path) -> NodeResult:
    if batch.needs_walls and choose_own_backend().is_unconfined:
        message = "it has neither user namespaces nor Landlock, so a malicious script could reach your files"
        raise PolicyRefused(message, fix="read its code, and add --allow weak-sandbox")
    task = batch.tasks[int(place.name)]
    if task.result_folder:
        shutil.rmtree(files := place.with_suffix(".files"), ignore_errors=True)
        files.mkdir()
        task = msgspec.structs.replace(task, result_folder=str(files))
    engine = NativeScripts(NativeStore(), 1)
    try:
        await engine.start()
        engine.lack = engine.lack or await self_test_once(engine.store)
        processor = await engine.run(make_processor_task()) if place.name == "0" else None
        running = asyncio.ensure_future(engine.run(task))
        while not (await asyncio.wait([running], timeout=None if batch.tasks[1:] else GLIMPSE_S))[0]:
            with contextlib.suppress(OSError), open_replacement(place.with_suffix(".glimpse"), sync=None) as file:
                file.write(msgspec.msgpack.encode(engine.glimpse(task.id)))
        return NodeResult(running.result(), choose_own_backend().name, processor)
    finally:
        await engine.close()


def main(folder: Path) -> None:
    place = folder / os.environ["SLURM_ARRAY_TASK_ID"]
    place.with_suffix(".result").unlink(missing_ok=True)
    batch: Batch = pickle.loads((folder / BATCH).read_bytes())
    os.environ.update(batch.variables)
    try:
        result = asyncio.run(_run(batch, place))
    except QuorateError as error:
        done = Execution(status=RunStatus.WORKER_DEATH, failure=f"the node {os.uname().nodename} failed: {error}")
        result = NodeResult(done, choose_own_backend().name)
    with open_replacement(place.with_suffix(".result")) as file:
        file.write(msgspec.msgpack.encode(result))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
