"""Where there are no threads, locks let the others take their turns. Much imports `threading` and never waits, so the
rest is loaded at the first start or wait."""

from __future__ import annotations

import sys

from . import part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

LACKS_THREADS = sys.platform == "wasi"
ident = 0
"""Of the thread whose turn it is. 0 for the main thread."""


class Lock:
    _held = False

    def acquire(self, blocking: bool = True, timeout: float | None = -1) -> bool:
        if self._held and blocking:
            part("threads")
            part("scheduler").block(self._is_free, None if timeout == -1 else timeout)
        was_free, self._held = not self._held, True
        return was_free

    def release(self, *_: object) -> None:
        if not self._held:
            raise RuntimeError("release unlocked lock")
        self._held = False

    def locked(self) -> bool:
        return self._held

    def _is_free(self) -> bool:
        return not self._held

    __enter__, __exit__ = acquire, release


def adapt(threading: Any) -> None:
    if not LACKS_THREADS or threading.Lock is Lock:
        return
    main = threading.get_ident()
    threading.get_ident = lambda: ident or main
    threading.Lock = threading._allocate_lock = Lock
    threading._CRLock = None
    threading.Thread.start = lambda thread: part("threads").start(thread)
    del threading.local
    threading.__getattr__ = _local
    # The queue that is written in C would wait on a lock of its own.
    if queue := sys.modules.get("queue"):
        vars(queue)["SimpleQueue"] = vars(queue).get("_PySimpleQueue")
    sys.modules.setdefault("_queue", None)  # type: ignore[arg-type]


def _local(name: str) -> Any:
    if name != "local":
        raise AttributeError(f"module 'threading' has no attribute {name!r}")
    return __import__("_threading_local").local
