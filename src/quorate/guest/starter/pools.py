"""The pools of `multiprocessing`, on top of the executors."""

from __future__ import annotations

from collections import deque
from functools import partialmethod
from itertools import islice

from . import executors, processes, scheduler
from .generator_rewrite import call
from .scheduler import until, waits

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .scheduler import Steps


def _each(function: Any, items: list[Any], is_star: bool) -> Steps:
    results = []
    for item in items:
        results.append((yield from call(function, *(item if is_star else (item,)))))
    return results


each = waits(_each)
each.__module__, each.__qualname__ = __name__, "each"  # for pickle


class AsyncResult:
    """Of one call, or of all chunks of a map."""

    def __init__(self, futures: list[Any], is_map: bool, callback: Any = None, error_callback: Any = None) -> None:
        self._futures, self._is_map, self._callbacks = futures, is_map, (callback, error_callback)
        self._left = len(futures)
        self._fault: BaseException | None = None
        self._value: Any = []
        for future in futures:
            future.add_done_callback(self._note)

    def _note(self, future: Any) -> None:
        self._fault = future.exception() if self._fault is None else self._fault
        self._left -= 1
        if self._left:
            return
        if self._fault is None:
            results = [each.result() for each in self._futures]
            self._value = [item for chunk in results for item in chunk] if self._is_map else results[0]
        if callback := self._callbacks[self._fault is not None]:
            callback(self._value if self._fault is None else self._fault)

    def ready(self) -> bool:
        return not self._left

    def successful(self) -> bool:
        if self._left:
            raise ValueError(f"{self!r} not ready")
        return self._fault is None

    def _wait(self, timeout: float | None = None) -> Steps:
        yield from until(self.ready, timeout)

    def _get(self, timeout: float | None = None) -> Steps:
        if not (yield from until(self.ready, timeout)):
            raise processes.TimeoutError
        if self._fault is not None:
            raise self._fault
        return self._value

    wait, get = waits(_wait), waits(_get)


ApplyResult = MapResult = AsyncResult


class Results:
    """Of `imap`. It takes only some chunks ahead from its items, which may have no end."""

    def __init__(self, pool: Pool, function: Any, items: Any, chunksize: int = 1, *, is_ordered: bool) -> None:
        pool._require_running()
        self._pool, self._function, self._chunks, self._is_ordered = pool, function, _cut(items, chunksize), is_ordered
        self._futures: deque[Any] = deque()
        self._items: deque[Any] = deque()
        self._left = 0
        pool._unfed.append(self)
        self.feed(4096)

    def feed(self, chunks_max: int | None) -> None:
        for chunk in islice(self._chunks, chunks_max):
            future = self._pool._executor.submit(each, self._function, chunk, False)
            self._left += 1
            if self._is_ordered:
                self._futures.append(future)
            else:
                future.add_done_callback(self._futures.append)

    def __iter__(self) -> Results:
        return self

    def __next__(self, timeout: float | None = None) -> Any:
        if not self._items:
            if not self._left:
                raise StopIteration
            if not _wait(lambda: self._futures and self._futures[0].done(), timeout):
                raise processes.TimeoutError
            self._left -= 1
            self.feed(1)
            self._items += self._futures.popleft().result()
        return self._items.popleft()

    next = __next__


_wait = waits(until)


def _cut(items: Any, size: int) -> Any:
    if size < 1:
        raise ValueError(f"Chunksize must be 1+, not {size}")
    rest = iter(items)
    return iter(lambda: list(islice(rest, size)), [])


class Pool:
    def __init__(
        self,
        processes: int | None = None,
        initializer: Any = None,
        initargs: Any = (),
        maxtasksperchild: int | None = None,
        context: Any = None,
    ) -> None:
        if processes is not None and processes < 1:
            raise ValueError("Number of processes must be at least 1")
        self._executor: Any
        if isinstance(self, ThreadPool):
            self._executor = executors.ThreadPoolExecutor(processes, "Thread", initializer, initargs)
        else:
            self._executor = executors.ProcessPoolExecutor(
                processes, context, initializer, initargs, max_tasks_per_child=maxtasksperchild
            )
            self._executor._title = "PoolWorker"
            self._executor._hire()  # the workers see the variables as they are now
        self._executor._keeper = scheduler.current  # the end of the script ends a pool, whatever is left in it
        self._processes = self._executor._max_workers
        self._is_running = True
        self._unfed: list[Results] = []

    def _require_running(self) -> None:
        if not self._is_running:
            raise ValueError("Pool not running")

    def apply_async(
        self, func: Any, args: Any = (), kwds: Any = None, callback: Any = None, error_callback: Any = None
    ) -> AsyncResult:
        self._require_running()
        return AsyncResult([self._executor.submit(func, *args, **kwds or {})], False, callback, error_callback)

    def _map_async(
        self, is_star: bool, func: Any, iterable: Any, chunksize: Any = None, *then: Any, **named: Any
    ) -> Any:
        self._require_running()
        items = list(iterable)
        chunks = _cut(items, chunksize or -(-len(items) // (4 * self._processes)) or 1)
        return AsyncResult(
            [self._executor.submit(each, func, chunk, is_star) for chunk in chunks], True, *then, **named
        )

    map_async, starmap_async = partialmethod(_map_async, False), partialmethod(_map_async, True)
    apply = waits(lambda pool, *given, **named: pool.apply_async(*given, **named)._get())
    map = waits(lambda pool, *given, **named: pool.map_async(*given, **named)._get())
    starmap = waits(lambda pool, *given, **named: pool.starmap_async(*given, **named)._get())

    def imap(self, func: Any, iterable: Any, chunksize: int = 1) -> Results:
        return Results(self, func, iterable, chunksize, is_ordered=True)

    def imap_unordered(self, func: Any, iterable: Any, chunksize: int = 1) -> Results:
        return Results(self, func, iterable, chunksize, is_ordered=False)

    def close(self) -> None:
        self._is_running = False

    def terminate(self, *_: object) -> None:
        self._is_running = False
        self._unfed.clear()
        self._executor._keeper = None
        self._executor._kill()

    def _join(self) -> Steps:
        if self._is_running:
            raise ValueError("Pool is still running")
        while self._unfed:
            self._unfed.pop().feed(None)
        yield from call(self._executor.shutdown)

    join = waits(_join)

    def __enter__(self) -> Pool:
        self._require_running()
        return self

    __exit__ = terminate


class ThreadPool(Pool):
    pass
