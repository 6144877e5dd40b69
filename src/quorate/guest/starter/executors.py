"""The executors of `concurrent.futures`, whose workers take turns. All other pools are built on them."""

from __future__ import annotations

import os
import pickle
from collections import deque
from concurrent.futures import BrokenExecutor, Executor, Future, _base
from itertools import count
from types import BuiltinMethodType, SimpleNamespace

from . import part, scheduler, threads, without_own_frames
from .generator_rewrite import call
from .scheduler import until, waits

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .scheduler import Steps

_numbers = count()


class BrokenThreadPool(BrokenExecutor):
    pass


class BrokenProcessPool(BrokenExecutor):
    pass


class ThreadPoolExecutor(Executor):
    _broken: Any = BrokenThreadPool
    _pack: Any = staticmethod(lambda value: value)
    _unpack: Any = _pack
    _method = ""
    _tasks_max: int | None = None

    def __init__(
        self, max_workers: int | None = None, thread_name_prefix: str = "", initializer: Any = None, initargs: Any = ()
    ) -> None:
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        self._max_workers = max_workers or 32
        self._name = thread_name_prefix or f"ThreadPoolExecutor-{next(_numbers)}"
        self._first = (initializer, *initargs)
        self._due: deque[tuple[Future[Any], Any]] = deque()
        self._workers: list[Any] = []
        self._unfinished = 0
        self._is_closed = self._is_broken = False
        self._home = scheduler.memory
        # It keeps the script alive while work is left. The workers wait for more for ever, and must not.
        self._keeper: scheduler.TurnTaker | None = None

    def submit(self, function: Any, /, *arguments: Any, **keywords: Any) -> Future[Any]:
        if self._is_broken:
            raise self._broken("A worker has failed, the pool is not usable anymore")
        if self._is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        future: Future[Any] = Future()
        try:
            self._due.append((future, self._pack((function, arguments, keywords))))
        except Exception as fault:
            future.set_exception(fault)
            return future
        self._unfinished += 1
        if not self._keeper or self._keeper.has_ended:
            self._keeper = scheduler.spawn(until(lambda: not self._unfinished), is_daemon=False)
        self._hire(function)
        return future

    def _hire(self, function: Any) -> None:
        if len(self._workers) < min(self._max_workers, self._unfinished):
            worker = threads.Thread(name=f"{self._name}_{len(self._workers)}", daemon=True)
            self._workers.append(worker)
            threads.begin(worker, self._work(*self._first))

    def _work(self, initializer: Any, *arguments: Any) -> Steps:
        try:
            if initializer:
                yield from call(initializer, *arguments)
        except BaseException:
            self._break()
            raise
        done = 0
        while done != self._tasks_max and (yield from until(lambda: self._due or self._is_closed)) and self._due:
            future, packed = self._due.popleft()
            if future.set_running_or_notify_cancel():
                yield from self._do(future, packed)
            self._unfinished -= 1
            done += 1

    def _do(self, future: Future[Any], packed: Any) -> Steps:
        try:
            function, arguments, keywords = self._unpack(packed)
            settle, outcome = future.set_result, self._pack((yield from call(function, *arguments, **keywords)))
        except BaseException as fault:
            without_own_frames(fault)
            settle, outcome = future.set_exception, self._pack_fault(fault)  # type: ignore[assignment]
        own = scheduler.memory
        # Callbacks run in the process that made the pool. Without any, the costly change can mostly be spared.
        if self._method != "fork" or any(
            not isinstance(each, BuiltinMethodType) for each in vars(future)["_done_callbacks"]
        ):
            scheduler.enter(self._home)
        try:
            settle(self._unpack(outcome))
        except Exception as fault:
            future.set_exception(fault)
        scheduler.enter(own)

    def _pack_fault(self, fault: BaseException) -> Any:
        return fault

    def _break(self) -> None:
        self._is_broken = True
        while self._due:
            self._unfinished -= 1
            self._due.popleft()[0].set_exception(self._broken("The initializer of a worker has failed"))

    def _shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> Steps:
        self._is_closed = True
        if cancel_futures:
            yield None, 0  # idle workers have taken their items by now
            for future, _ in list(self._due):
                future.cancel()
        if wait:
            yield from until(lambda: not any(worker.is_alive() for worker in self._workers))

    shutdown = waits(_shutdown)

    def _kill(self) -> None:
        """Threads cannot be killed, so they end their items."""
        self._is_closed = True
        self._unfinished -= len(self._due)
        self._due.clear()
        if self._keeper:
            self._keeper.is_daemon = True


class RemoteTraceback(Exception):
    pass


class ProcessPoolExecutor(ThreadPoolExecutor):
    _broken = BrokenProcessPool
    _pack: Any = staticmethod(pickle.dumps)
    _unpack: Any = staticmethod(pickle.loads)
    _title = "Process"

    def __init__(
        self,
        max_workers: int | None = None,
        mp_context: Any = None,
        initializer: Any = None,
        initargs: Any = (),
        *,
        max_tasks_per_child: int | None = None,
    ) -> None:
        processes = part("processes")
        super().__init__((os.cpu_count() or 1) if max_workers is None else max_workers, "-", initializer, initargs)
        self._method = (mp_context or processes.DEFAULT).get_start_method()
        self._tasks_max = max_tasks_per_child
        self._image: Any = None

    def _hire(self, function: Any = None) -> None:
        """A copy of the variables costs memory. So there is one worker at first, and more when all of them wait."""
        if self._image is None:
            self._image = part("process_globals").forked((self._first, function))
            for _ in range(self._max_workers if self._first[0] else 1):
                self._fork()
            scheduler.spawn(self._supervise(), is_daemon=True)

    def _fork(self) -> None:
        processes, (image, (first, _)) = part("processes"), self._image
        memory, first = part("process_globals").forked(first, image)
        worker = processes.Process(name=f"{self._method.title()}{self._title}-{next(processes.numbers)}", daemon=True)
        self._workers = [*(each for each in self._workers if each.is_alive()), worker]
        worker._begin(self._work(*first), memory, self._method)

    def _supervise(self) -> Steps:
        def lacks_worker() -> bool:
            return bool(self._due) and sum(worker.is_alive() for worker in self._workers) < self._max_workers

        while (yield from until(lambda: lacks_worker() or (self._is_closed and not self._due))) and self._due:
            yield None, 0
            if lacks_worker():
                self._fork()

    def _shutdown_all(self, wait: bool = True, *, cancel_futures: bool = False) -> Steps:
        yield from self._shutdown(False, cancel_futures=cancel_futures)
        if wait:
            yield from until(lambda: not self._unfinished and not any(each.is_alive() for each in self._workers))

    shutdown = waits(_shutdown_all)

    def _pack_fault(self, fault: BaseException) -> Any:
        import traceback

        try:
            return pickle.dumps(_Raised(fault, "".join(traceback.format_exception(fault))))
        except Exception as other:
            return pickle.dumps(other)

    def _kill(self) -> None:
        super()._kill()
        for worker in self._workers:
            worker.terminate()
        self._unfinished = 0


class CopyingExecutor(ProcessPoolExecutor):
    """For joblib, which also sends what pickle cannot, such as a lambda."""

    _pack = staticmethod(lambda value: part("process_globals").copied(value, {}))
    _unpack = staticmethod(lambda value: value)
    _pack_fault = ThreadPoolExecutor._pack_fault

    def __init__(self, max_workers: int) -> None:
        super().__init__(max_workers, SimpleNamespace(get_start_method=lambda: "loky"))


class _Raised:
    """Is unpickled as the error, with the worker's traceback as its cause."""

    def __init__(self, *parts: object) -> None:
        self._parts = parts

    def __reduce__(self) -> Any:
        return _with_cause, self._parts


def _with_cause(fault: BaseException, trace: str) -> BaseException:
    fault.__cause__ = RemoteTraceback(f'\n"""\n{trace}"""')
    return fault


def _when_done(method: Any) -> Any:
    def steps(future: Future[Any], timeout: float | None = None) -> Steps:
        if not (yield from until(future.done, timeout)):
            raise TimeoutError
        return method(future)

    return steps


for _method in (Future.result, Future.exception):
    scheduler.STEPS[_method] = _when_done(_method)
vars(_base)["time"] = SimpleNamespace(monotonic=lambda: scheduler.now)
