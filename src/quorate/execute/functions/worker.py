"""The warm worker that has a function. The parent meters each call, so no code in the jail can change the seconds."""

from __future__ import annotations

import time

import msgspec

from quorate.errors import BrokenFunction
from quorate.execute.child_process import PYTHON
from quorate.execute.engine import DEFAULT, Execution, Task
from quorate.execute.functions.installed import installed_function
from quorate.execute.functions.task import CallFunction, FunctionLoaded, FunctionTask, LoadFailed, LoadFunction
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.process import WarmWorkerEnded
from quorate.execute.warm_workers.workers import LOAD_S, WarmWorker, WorkerKey, WorkerStopped
from quorate.model.offer import build_engine
from quorate.model.trap import LATE, RunStatus
from quorate.model.workspace import files_bytes

ORDERLY = (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT, RunStatus.OUTPUT_LIMIT)
"""After any other end the state of the function is unknown, so its worker is not used again."""


class FunctionWorker(WarmWorker):
    command = (*PYTHON, "-m", "quorate.execute.functions.process")
    runs = FunctionTask
    is_alone = True
    _function: FunctionLoaded | None = None

    def loaded(self, name: str) -> FunctionLoaded:
        """Loads the function and locks it in, once. Raises NoSuchFunction, BrokenFunction or UnsupportedMachine."""
        if self._function is None:
            found = installed_function(name)
            try:
                answer = self.ask(LoadFunction(found.target, found.root), FunctionLoaded | LoadFailed, LOAD_S)
                if isinstance(answer, LoadFailed):
                    raise BrokenFunction(f"{name} {answer.reason}", field="function", fix=answer.fix)
                self.lock_in()
            except WorkerStopped as stop:
                how = f"took over {LOAD_S:g} s" if stop.status in LATE else "crashed"
                fix = f"mend the package {found.package}"
                raise BrokenFunction(f"{name} {how} while it loaded", field="function", fix=fix) from None
            self._function, self.is_loaded = answer, True
        return self._function

    def execution_of(self, task: Task) -> Execution:
        assert isinstance(task, FunctionTask)
        if task.engine not in ("", build_engine(self.loaded(task.entry).build)):
            self.end()
            raise BrokenFunction(f"the files of {task.entry} have changed", field="build", fix="add it again")
        files = {file.path: file.content for file in task.workspace.files}
        order = CallFunction(task.stdin, task.args, files, task.limits.output_bytes)
        began_s = time.monotonic()
        try:
            ended = self.ask(order, WarmWorkerEnded, task.limits.run_ms / 1000)
        except WorkerStopped as stop:
            ended = WarmWorkerEnded(stop.status, cpu_ms=stop.cpu_ms)
        ran = self.as_execution(ended, task, began_s)
        if ended.status not in ORDERLY:
            self.end()
        in_bytes = ran.in_bytes + files_bytes(task.workspace.files)
        return msgspec.structs.replace(ran, metered_ms=max(1, ran.wall_ms), in_bytes=in_bytes)


def probed(name: str, settings: PoolSettings) -> FunctionLoaded:
    """The self-test of a function: it loads, and the jail closes around it. It blocks, and raises like `loaded`."""
    worker = FunctionWorker(WorkerKey(b"", b"", DEFAULT.memory_bytes), settings)
    try:
        return worker.loaded(name)
    finally:
        worker.end()
