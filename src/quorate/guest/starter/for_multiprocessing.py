"""Where there are no processes, `multiprocessing` gets some that take turns. A runtime may lack the whole package."""

from __future__ import annotations

from .for_concurrent_futures import supply
from .for_threading import LACKS_THREADS
from .for_threading import adapt as adapt_threading

_BOTH = "Process Queue JoinableQueue Lock RLock Semaphore BoundedSemaphore Condition Event Barrier Pipe Value Array"
_BOTH += " Manager current_process active_children freeze_support cpu_count TimeoutError"
_METHODS = "get_context get_start_method set_start_method get_all_start_methods"


def adapt(_: object) -> None:
    if LACKS_THREADS:
        adapt_threading(__import__("threading"))
        supply("multiprocessing", "processes", f"{_BOTH} {_METHODS} SimpleQueue RawValue RawArray parent_process")
        supply("multiprocessing", "pools", "Pool")
        supply("multiprocessing.context", "processes", "Process TimeoutError")
        supply("multiprocessing.queues", "processes", "Queue JoinableQueue SimpleQueue")
        supply("multiprocessing.synchronize", "processes", "Lock RLock Semaphore BoundedSemaphore Condition Event")
        supply("multiprocessing.sharedctypes", "processes", "Value Array RawValue RawArray")
        supply("multiprocessing.pool", "pools", "Pool ThreadPool AsyncResult ApplyResult MapResult")
        supply("multiprocessing.dummy", "multiprocessing_dummy", f"{_BOTH} Pool")
