"""Manages the *template*, a process that has loaded a function for sale, and its forks, which run the calls. Calls are
metered from outside the jail."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import signal
import sys
import time
from subprocess import TimeoutExpired

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import BrokenFunction, ContradictoryOptions, NoSuchFunction, UnsupportedMachine
from quorate.execute.engine import Execution, Task
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.added.records import recall_model
from quorate.execute.functions.build import stamps_of
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.execute.functions.gpu import device_files, require_on_gpu
from quorate.execute.functions.installed import InstalledFunction, installed_function
from quorate.execute.functions.native_models import load_model
from quorate.execute.functions.task import (
    API,
    PROCESS,
    CallFunction,
    FunctionLoaded,
    FunctionTask,
    LoadFailed,
    LoadFunction,
)
from quorate.execute.functions.tolerance import are_alike
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.process import WarmWorkerEnded
from quorate.execute.warm_workers.templates import KILLED_FIX, LOAD_S, ONE_THREAD, Template, Templates
from quorate.execute.warm_workers.workers import WarmWorker, WorkerKey, WorkerStopped
from quorate.model.offer import GPU_JAIL, build_engine
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import files_bytes

COMMAND = (sys.executable, "-s", "-P", "-B", "-m", PROCESS)
"""This avoids -I, which would ignore PYTHONHASHSEED. The order of a set can affect the output that members vote on."""
EXIT_S = 5.0
ORDERLY = (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT, RunStatus.OUTPUT_LIMIT)
"""The statuses after which a worker can be reused. After any other, the function's state is unknown."""


class FunctionTemplate(Template):
    """A process with a loaded function. It serves only after a self-test, which runs the example in a jailed fork.

    If the function cannot be forked (not `is_shared`), the test consumes the process, and only the pass is recorded.
    """

    function: FunctionLoaded

    def __init__(self, name: str, settings: PoolSettings, gpu: str = "") -> None:
        super().__init__()
        self.source = installed_function(name) if gpu else _source_of(name)
        self.gpu = gpu
        self._settings = settings
        self._has_passed = False

    def load(self) -> None:
        self._load()
        self._test()
        self._has_passed = True
        if not self.function.is_shared:
            self.held.close()

    def retire(self) -> None:
        self._has_passed = False
        super().retire()

    def has_changed(self) -> bool:
        """Return whether the files have changed. Weights may be memory-mapped, so this matters after loading too."""
        return stamps_of(self.function.stamps) != self.function.stamps

    def can_serve(self) -> bool:
        return self._has_passed and (not self.function.is_shared or super().can_serve()) and not self.has_changed()

    def require_gpu_use(self, worker: WarmWorker, ended: WarmWorkerEnded) -> None:
        """Check with the driver that the worker uses the GPU, because libraries silently fall back to the processor."""
        if self.gpu and ended.status is RunStatus.SUCCESS:
            try:
                require_on_gpu(self.source.name, worker.process.pid, self.gpu)
            except UnsupportedMachine:
                worker.end()
                self.retire()  # it stays on offer only if it passes its self-test again
                raise

    def _load(self) -> None:
        source = self.source
        loaded = load_model(self, source) if isinstance(source, CatalogueModel) else self._load_installed(source)
        if isinstance(loaded, LoadFailed):
            raise self._broken(loaded.reason, loaded.fix)
        if self.gpu:
            if loaded.example is None:
                fix = f"add an `example` and quorate_api = {API} to its class"
                raise self._broken("has no `example`, so it cannot be tested on the GPU", fix)
            # Use a different build digest, so that a job that was agreed for the processor never runs on the GPU.
            loaded = msgspec.structs.replace(loaded, exact=False, build=digest("function build", loaded.build, b"gpu"))
        self.function = loaded

    def _load_installed(self, found: InstalledFunction) -> FunctionLoaded | LoadFailed:
        visible = {"CUDA_VISIBLE_DEVICES": self.gpu} if self.gpu else {}
        child = self.start(COMMAND, dict(self._settings.environment) | ONE_THREAD | {"PYTHONHASHSEED": "0"} | visible)
        self._settings.govern(child.process.pid)
        order = LoadFunction(found.target, found.root)
        try:
            loaded: FunctionLoaded | LoadFailed = child.request_blocking(order, FunctionLoaded | LoadFailed, LOAD_S)
        except OSError as error:
            with contextlib.suppress(TimeoutExpired):
                child.process.wait(EXIT_S)
            if child.process.returncode == -signal.SIGKILL:
                return LoadFailed("was killed while it loaded", KILLED_FIX)
            how = f"took over {LOAD_S:g} s" if isinstance(error, TimeoutError) else "crashed"
            return LoadFailed(f"{how} while it loaded", f"fix the package {found.package}")
        return loaded

    def _test(self) -> None:
        model = self.source if isinstance(self.source, CatalogueModel) else None
        memory_bytes = model.call_memory_bytes if model else self._settings.memory_bytes_max
        worker = FunctionWorker(WorkerKey(b"", b"", memory_bytes), self._settings)
        try:
            worker.fork_from(self)
            worker.lock_in_with(self.gpu)
            if (example := self.function.example) is None:
                return
            order = msgspec.structs.replace(example, adds_fingerprint=model is not None)
            ended = worker.ask(order, WarmWorkerEnded, LOAD_S)
            self.require_gpu_use(worker, ended)
        except WorkerStopped as stop:
            ended = WarmWorkerEnded(stop.status)
        finally:
            worker.end()
        if ended.status is not RunStatus.SUCCESS:
            detail = ended.log.decode().removeprefix("quorate: ").strip() or ended.status.replace("_", " ")
            fix = KILLED_FIX if model else "fix its package, and import everything that `call` needs in `load`"
            raise self._broken(f"failed its self-test in the jail: {detail}", fix)
        self._compare(ended.output)

    def _compare(self, output: bytes) -> None:
        answer = self.function.answer
        if isinstance(self.source, CatalogueModel):
            if not self.source.answer:
                raise self._broken("has no recorded answer on this machine", "add the model again")
            if (found := hashlib.sha256(output).hexdigest()) != self.source.answer:
                reason = f"computes different results here than elsewhere: its example gives {found}"
                raise self._broken(reason, "sell it on another machine")
        elif answer is not None and output != answer and (self.function.exact or not are_alike(output, answer)):
            reason = f"answers its example with {output[:40]!r}, not {answer[:40]!r}"
            raise self._broken(reason, "install the weights and libraries that it was made for")

    def _broken(self, reason: str, fix: str) -> BrokenFunction:
        return BrokenFunction(f"{self.source.name} {reason}", field="function", fix=fix)


class SingleUseTemplate(FunctionTemplate):
    """Loads an already tested function that cannot be forked. This process itself becomes the worker."""

    def load(self) -> None:
        self._load()


class FunctionWorker(WarmWorker):
    """A fork of a function's template. For a catalogue model, a worker serves only one call."""

    command = ()
    runs = FunctionTask
    is_alone = True  # other requesters' idle workers of this function end before this one starts
    _origin: FunctionTemplate
    _tested: FunctionTemplate
    """The template that passed the self-test. For a shared function it is `_origin`, which this worker came from."""

    def is_usable(self) -> bool:
        if not super().is_usable() or self._templates is None:
            return False
        return self._templates.is_current(self._tested.source.name, self._tested) and not self._origin.has_changed()

    def lock_in_with(self, gpu: str) -> None:
        self.setup = msgspec.structs.replace(self.setup, gpu_devices=device_files(gpu) if gpu else ())
        self.enter_jail()
        if gpu:
            self.layers = GPU_JAIL

    def _start(self, name: str) -> None:
        assert self._templates is not None
        given = name, self._settings, self._templates.gpus.get(name, "")
        self._origin = self._tested = self.template(name, functools.partial(FunctionTemplate, *given))
        if self._tested.function.is_shared:
            self.fork_from(self._tested)
            return
        self._origin, own_name = SingleUseTemplate(*given), f"{name} {id(self)}"
        try:
            self.fork_from(self.template(own_name, lambda: self._origin))
        except InterruptedError:
            self._origin.kill()  # no other job waits for this load
            raise
        finally:
            self._templates.drop(own_name)

    def _require_tested_files(self) -> None:
        """Raise if the files changed since the self-test. API version 1 is exempt, as its `load` may write files."""
        function = self._origin.function
        if function.api == API and (self._origin.has_changed() or function.build != self._tested.function.build):
            raise _changed_error(self._origin.source.name)

    def execution_of(self, task: Task) -> Execution:
        assert isinstance(task, FunctionTask)
        while self._child is None:
            self._start(task.entry)
        if task.needs_gpu and not self._origin.gpu:
            raise ContradictoryOptions(
                f"the function {task.entry} has no GPU here", field="gpu_units", fix="do not request a GPU"
            )
        if task.engine not in ("", build_engine(self._origin.function.build)):
            raise _changed_error(task.entry)
        began_s = time.monotonic()
        ended = self._called(task)
        ran = self.as_execution(ended, task, began_s)
        self._tested.require_gpu_use(self, ended)
        if ended.status not in ORDERLY or isinstance(self._origin.source, CatalogueModel):
            self.end()
        self._require_tested_files()
        metered_ms = ran.wall_ms if ended.billed_ms is None else ended.billed_ms
        in_bytes = ran.in_bytes + files_bytes(task.workspace.files)
        return msgspec.structs.replace(ran, metered_ms=max(1, metered_ms), in_bytes=in_bytes)

    def _called(self, task: FunctionTask) -> WarmWorkerEnded:
        files = {file.path: file.content for file in task.workspace.files}
        order = CallFunction(task.stdin, task.args, files, task.limits.output_bytes, task.expected)
        try:
            if not self.is_loaded:
                self.lock_in_with(self._origin.gpu)
                self.is_loaded = True
            return self.metered(self.ask(order, WarmWorkerEnded, task.limits.run_ms / 1000))
        except WorkerStopped as stop:
            return WarmWorkerEnded(stop.status, cpu_ms=stop.cpu_ms)


def probe_function(
    name: str, settings: PoolSettings, templates: Templates | None = None, gpu: str = ""
) -> FunctionLoaded:
    """Load and self-test a function, and keep it in `templates`. An unchanged template there is reused.

    This blocks. Raise NoSuchFunction, BrokenFunction, a WorldError or OSError.
    """
    with contextlib.closing(Templates()) as own:
        templates = templates or own
        if templates.gpus.get(name, "") != gpu:
            templates.gpus[name] = gpu
            templates.drop(name)
        return templates.loaded(name, functools.partial(FunctionTemplate, name, settings, gpu)).function


class _FirstRun(FunctionTemplate):
    """Records the self-test's expected answer for a model that an operator has added. It never serves jobs."""

    answer = ""

    def _compare(self, output: bytes) -> None:
        self.answer = hashlib.sha256(output).hexdigest()


def compute_answer(name: str) -> str:
    """Run the example of a converted model in the jail, and return the hash that its self-tests must give."""
    template = _FirstRun(name, PoolSettings(niceness=0))
    with contextlib.closing(Templates()) as templates:
        templates.loaded(name, lambda: template)
    return template.answer


def _source_of(name: str) -> InstalledFunction | CatalogueModel:
    try:
        return installed_function(name)
    except NoSuchFunction:
        if (model := find_model(name)) is None:
            raise
    return recall_model(model)


def _changed_error(name: str) -> BrokenFunction:
    return BrokenFunction(f"the files of {name} have changed", field="build", fix="add the function again")
