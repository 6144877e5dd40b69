"""Where there are no threads, `joblib.Parallel` gives its calls to an executor whose workers take turns."""

from __future__ import annotations

import sys

from . import for_threading, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(joblib: Any) -> None:
    if not for_threading.LACKS_THREADS:
        return
    parallel, in_order = joblib.parallel, joblib.Parallel.__call__
    # These only say what the script has asked for.
    threads: Any = type("ThreadingBackend", (parallel.SequentialBackend,), {})
    processes = type("LokyBackend", (threads,), {"uses_threads": False, "supports_sharedmem": False})
    parallel.BACKENDS.update(threading=threads, loky=processes, multiprocessing=processes)
    parallel.DEFAULT_BACKEND = parallel.DEFAULT_PROCESS_BACKEND = "loky"

    def run(self: Any, calls: Any) -> Any:
        if self.n_jobs in (0, 1) or not isinstance(self._backend, threads):
            return in_order(self, calls)
        results = _results(self, calls)
        return results if self.return_generator else list(results)

    joblib.Parallel.__call__ = run
    joblib.cpu_count = lambda only_physical_cores=False: part("processor_count").cpu_count(2)


def _results(parallel: Any, calls: Any) -> Any:
    executors, count = part("executors"), parallel.n_jobs if parallel.n_jobs > 0 else part("processor_count").CORES
    pool = (executors.ThreadPoolExecutor if parallel._backend.uses_threads else executors.CopyingExecutor)(count)
    library = sys.modules["concurrent.futures"]
    pending: list[Any] = []

    def next_result() -> Any:
        ready = pending[:1] if parallel.return_ordered else pending
        done = library.wait(ready, parallel.timeout, library.FIRST_COMPLETED).done
        if not done:
            raise part("processes").TimeoutError
        pending.remove(first := next(each for each in ready if each in done))
        return first.result()

    try:
        for function, arguments, keywords in calls:
            pending.append(pool.submit(function, *arguments, **keywords))
            # Each call that waits holds a copy of its arguments.
            if pool._unfinished >= 2 * count:
                part("scheduler").block(lambda: pool._unfinished < 2 * count, parallel.timeout)
            while pending and pending[0].done() and parallel.return_ordered:
                yield pending.pop(0).result()
        while pending:
            yield next_result()
    finally:
        pool._kill()
