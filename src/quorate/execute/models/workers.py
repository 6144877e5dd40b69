"""The long-lived worker that keeps one model loaded."""

from __future__ import annotations

import time
from importlib.util import find_spec

from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, MissingExtra
from quorate.execute.child_process import PYTHON
from quorate.execute.engine import Execution, Task
from quorate.execute.models.signature import ModelOutline
from quorate.execute.models.task import LoadModel, ModelLoaded, ModelTask, RunModel
from quorate.execute.warm_workers.process import WarmWorkerEnded
from quorate.execute.warm_workers.workers import LOAD_S, WarmWorker, WorkerStopped
from quorate.model.runs.trap import LATE, RunStatus

PACKAGES = ("numpy", "onnx", "onnxruntime", "tokenizers")


def require_packages() -> None:
    """Raise MissingExtra if one of PACKAGES is not installed. This imports none of them."""
    for package in PACKAGES:
        if find_spec(package) is None:
            raise MissingExtra(package, "models")


class ModelWorker(WarmWorker):
    command = (*PYTHON, "-m", "quorate.execute.models.process")
    runs = ModelTask
    outline: ModelOutline | None = None

    def loaded(self, model: bytes) -> ModelOutline:
        """Load the model if necessary, and return its outline. Raise UnsupportedMachine or the errors of `ask`."""
        if self.outline is None:
            self.enter_jail()
            self.outline = self.ask(LoadModel(model), ModelLoaded, LOAD_S).outline
            self.is_loaded = True
        return self.outline

    def execution_of(self, task: Task) -> Execution:
        began_s = time.monotonic()
        if self.outline is None and blob_digest(task.module) != task.digest:
            raise InvalidField("the model does not match the digest in the job", field="digest")
        try:
            self.loaded(task.module)
            ended = self.ask(RunModel(task.stdin, task.limits.output_bytes), WarmWorkerEnded, task.limits.run_ms / 1000)
        except WorkerStopped as stop:
            is_loading = stop.status in LATE and self.outline is None
            ended = WarmWorkerEnded(RunStatus.COMPILE_CLOCK if is_loading else stop.status, cpu_ms=stop.cpu_ms)
        return self.as_execution(ended, task, began_s)
