"""Manages templates: processes that load a function once, and from which workers are forked (see `forking`)."""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import socket
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import TypeVar, cast

from quorate.errors import UnsupportedMachine
from quorate.execute import linux_calls
from quorate.execute.child_process import Channel, ChildProcess, socket_pair
from quorate.execute.engine import OUTPUT_BYTES_MAX
from quorate.execute.warm_workers.forking import PID_BYTES
from quorate.model.units import MIB

LOAD_S = 120.0
"""The timeout for a process to start, or to load its function or model."""
ANSWER_BYTES_MAX = OUTPUT_BYTES_MAX + MIB
POLL_S = 0.1
KILLED_FIX = "check that enough memory is free, and run quorate doctor"
ONE_THREAD = {
    **dict.fromkeys(("OPENBLAS_NUM_THREADS", "OMP_NUM_THREADS", "MKL_NUM_THREADS"), "1"),
    "TOKENIZERS_PARALLELISM": "false",
}


class ForkedProcess:
    """Like a Popen, for a process that is known only by its pidfd. The real exit status is not available."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        weakref.finalize(self, os.close, descriptor)  # closed late, because any thread may still call `kill`
        self.pid = int(re.findall(r"\nPid:\s+(\S+)", Path(f"/proc/self/fdinfo/{descriptor}").read_text())[0])
        if self.pid <= 0:
            raise ProcessLookupError("the fork has ended at once")

    def poll(self, wait_ms: int | None = 0) -> int | None:
        ended = select.poll()
        ended.register(self._descriptor, select.POLLIN)
        return 0 if ended.poll(wait_ms) else None

    def wait(self) -> None:
        self.poll(None)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            linux_calls.pidfd_send_signal(self._descriptor, signal.SIGKILL)


class Fork(Channel):
    """The channel to a new fork. `parent` is the template's pid as the fork sees it."""

    def __init__(self, end: socket.socket) -> None:
        end.settimeout(LOAD_S)
        parent, descriptors, _, _ = socket.recv_fds(end, PID_BYTES, 1)
        if not descriptors:
            raise ConnectionError("the template has not forked")
        super().__init__(end, ANSWER_BYTES_MAX)
        self.parent = int.from_bytes(parent, "little")
        self.process = ForkedProcess(descriptors[0])


class Template(ABC):
    """A process from which workers are forked. Resources added to `held` are released when it has ended."""

    def __init__(self) -> None:
        self.held = contextlib.ExitStack()
        self._child: ChildProcess | None = None
        self._is_retired = self._is_killed = False
        self._lock = threading.RLock()

    @abstractmethod
    def load(self) -> None:
        """Call `start`, and block until the process is ready to fork."""

    def start(self, command: Sequence[str], environment: Mapping[str, str], folder: str = "/") -> ChildProcess:
        with self._lock:
            if self._is_killed:
                raise InterruptedError("the template is no longer needed")
            self._child = ChildProcess(command, environment, frame_bytes_max=ANSWER_BYTES_MAX, folder=folder)
            self.held.callback(self._child.end)
            return self._child

    @property
    def pid(self) -> int | None:
        return self._child.process.pid if self._child else None

    def is_alive(self) -> bool:
        return self._child is not None and self._child.process.poll() is None

    def can_serve(self) -> bool:
        return self.is_alive() and not self._is_retired

    def fork(self) -> Fork | None:
        """Fork a worker, or return None if the template is retired. Raises UnsupportedMachine or OSError."""
        try:
            return self._fork()
        except (ConnectionError, ProcessLookupError):
            raise UnsupportedMachine(
                "the process that had loaded the function has ended", field="function", fix=KILLED_FIX
            ) from None

    def _fork(self) -> Fork | None:
        ours, theirs = socket_pair()
        with contextlib.ExitStack() as undo:
            undo.callback(ours.close)
            with theirs, self._lock:
                if self._child is None or self._is_retired:
                    return None
                socket.send_fds(self._child.socket, [b"f"], [theirs.fileno()])
            fork = Fork(ours)
            undo.pop_all()
        return fork

    def retire(self) -> None:
        """Stop forking. The template's process exits when its last fork has ended."""
        with self._lock, contextlib.suppress(OSError):
            if self._child is not None and not self._is_retired:
                self._is_retired = True
                self._child.socket.send(b"r")

    def kill(self) -> None:
        """Kill the template and thereby its forks. Any thread may call this, even during `load`."""
        with self._lock:
            self._is_killed = True
            if self._child is not None:
                self._child.kill()


AnyTemplate = TypeVar("AnyTemplate", bound=Template)


class Templates:
    """The templates of one provider, by name. It is thread-safe. Templates load in dedicated threads, because a process
    dies with the thread that started it, and a cancelled job must not abort a load that other jobs wait for."""

    def __init__(self) -> None:
        self.gpus: dict[str, str] = {}
        """The GPU that the operator assigned to each template's name. It still applies if a job reloads the
        template."""
        self._current: dict[str, Template] = {}
        self._loads: dict[Template, Future[None]] = {}
        self._threads = ThreadPoolExecutor(thread_name_prefix="template")
        self._lock = threading.RLock()

    def __contains__(self, name: str) -> bool:
        template = self._current.get(name)
        return template is not None and template.is_alive()

    def is_current(self, name: str, template: Template) -> bool:
        return self._current.get(name) is template

    def loaded(
        self, name: str, make: Callable[[], AnyTemplate], is_wanted: Callable[[], bool] = lambda: True
    ) -> AnyTemplate:
        """Return the template, loading it if needed. Raises its load error, or InterruptedError if no longer wanted."""
        with self._lock:
            template = self._current.get(name)
            if template is None or (self._loads[template].done() and not template.can_serve()):
                self.drop(name)
                template = make()
                self._loads[template] = self._threads.submit(_load, template)
                self._current[name] = template
            load = self._loads[template]
            self.sweep()
        while not wait([load], POLL_S).done:
            if not is_wanted():
                raise InterruptedError("the job has ended during the load")
        load.result()
        return cast(AnyTemplate, template)

    def drop(self, name: str) -> None:
        """Remove and retire the template. Calls that have already started continue."""
        with self._lock:
            if template := self._current.pop(name, None):
                self._loads[template].add_done_callback(lambda _: template.retire())

    def close(self) -> None:
        with self._lock:
            for template in self._loads:
                template.kill()
            self._threads.shutdown()
            self._current.clear()
            while self._loads:
                self._loads.popitem()[0].held.close()

    def sweep(self) -> None:
        """Release the resources of dropped templates whose processes have ended."""
        with self._lock:
            for template in self._loads.keys() - self._current.values():
                if self._loads[template].done() and not template.is_alive():
                    del self._loads[template]
                    template.held.close()


def _load(template: Template) -> None:
    try:
        template.load()
    except BaseException:
        template.held.close()
        raise
