"""Makes the classes of `threading` and `queue` wait by `scheduler`. Most only wait until their own method needs not."""

from __future__ import annotations

import queue
import sys

from . import for_threading, scheduler, without_own_frames
from .for_threading import Lock
from .generator_rewrite import call, is_of_runtime
from .scheduler import until, waits

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .scheduler import Steps

threading: Any = sys.modules["threading"]
for_threading.adapt(threading)
Thread, Condition, Semaphore, RLock = threading.Thread, threading.Condition, threading.Semaphore, threading._PyRLock
_get, _put = queue.Queue.get, queue.Queue.put


def method_of(kind: Any, name: str) -> Callable[[Callable[..., Steps]], Any]:
    def replace(steps: Callable[..., Steps]) -> Any:
        scheduler.STEPS[getattr(kind, name)] = steps  # the script may hold the earlier method
        setattr(kind, name, waits(steps))
        return getattr(kind, name)

    return replace


@method_of(Thread, "start")
def start(thread: Any) -> Steps:
    if thread._started.is_set():
        raise RuntimeError("threads can only be started once")
    work = thread._target or thread.run
    # A library's watcher could never pause. Most libraries can do without it.
    if thread.daemon and is_of_runtime(work) and getattr(work, "__func__", work) not in scheduler.STEPS:
        raise RuntimeError("can't start new thread")
    begin(thread, call(thread.run))
    yield None, 0  # a new thread mostly runs before its parent goes on


def begin(thread: Any, steps: Steps) -> None:
    thread._task = scheduler.spawn(_living(thread, steps), thread.daemon)
    thread._ident = thread._native_id = thread._task.ident
    threading._active[thread._ident] = thread
    thread._started.set()


def _living(thread: Any, steps: Steps) -> Steps:
    try:
        yield from steps
    except BaseException as fault:
        threading.excepthook(threading.ExceptHookArgs([type(fault), fault, without_own_frames(fault), thread]))
    thread._is_stopped = True
    del threading._active[thread._ident]


@method_of(Thread, "run")
def _run(thread: Any) -> Steps:
    if thread._target is not None:
        yield from call(thread._target, *thread._args, **thread._kwargs)


@method_of(threading.Timer, "run")
def _run_later(timer: Any) -> Steps:
    if not (yield from until(timer.finished.is_set, timer.interval)):
        yield from call(timer.function, *timer.args, **timer.kwargs)
    timer.finished.set()


@method_of(Thread, "join")
def _join(thread: Any, timeout: float | None = None) -> Steps:
    if not thread._started.is_set():
        raise RuntimeError("cannot join thread before it is started")
    if thread is threading.current_thread():
        raise RuntimeError("cannot join current thread")
    yield from until(lambda: not thread.is_alive(), timeout)


def _acquiring(acquire: Any) -> Callable[..., Steps]:
    def steps(lock: Any, blocking: bool = True, timeout: float | None = -1, block: bool = True) -> Steps:
        if blocking and block:  # `multiprocessing` has the other name
            yield from until(lock._is_free, None if timeout == -1 else timeout)
        return acquire(lock, False)

    return steps


@method_of(Condition, "wait")
def _wait(condition: Any, timeout: float | None = None) -> Steps:
    if not condition._is_owned():
        raise RuntimeError("cannot wait on un-acquired lock")
    condition._waiters.append(waiter := Lock())
    waiter.acquire()
    saved = condition._release_save()
    if not (is_notified := (yield from until(waiter._is_free, timeout))):
        condition._waiters.remove(waiter)
    yield from until(condition._is_free)
    condition._acquire_restore(saved)
    return is_notified


@method_of(Condition, "wait_for")
def _wait_for(condition: Any, predicate: Callable[[], object], timeout: float | None = None) -> Steps:
    end = scheduler.now + (scheduler.NEVER if timeout is None else timeout)
    while not (result := predicate()) and scheduler.now < end:
        yield from call(condition.wait, end - scheduler.now)
    return result


@method_of(threading.Event, "wait")
def _wait_until_set(event: Any, timeout: float | None = None) -> Steps:
    with event._cond:
        return event.is_set() or (yield from call(event._cond.wait, timeout))


@method_of(threading.Barrier, "wait")
def _meet(barrier: Any, timeout: float | None = None) -> Steps:
    group = vars(barrier).setdefault("_group", [])
    place = len(group)
    group.append(place)
    if len(group) == barrier.parties and not barrier.broken:
        del barrier._group
        if barrier._action:
            barrier._action()
    timeout = barrier._timeout if timeout is None else timeout
    if not (yield from until(lambda: len(group) == barrier.parties or barrier.broken, timeout)) or barrier.broken:
        barrier.abort()
        raise threading.BrokenBarrierError
    return place


@method_of(queue.Queue, "get")
def _take(items: Any, block: bool = True, timeout: float | None = None) -> Steps:
    if block:
        yield from until(items._qsize, timeout)
    return _get(items, False)


@method_of(queue.Queue, "put")
def _add(items: Any, item: object, block: bool = True, timeout: float | None = None) -> Steps:
    if block:
        yield from until(lambda: not 0 < items.maxsize <= items._qsize(), timeout)
    _put(items, item, False)


@method_of(queue.Queue, "join")
def _wait_until_done(items: Any) -> Steps:
    yield from until(lambda: not items.unfinished_tasks)


@method_of(queue.SimpleQueue, "get")
def _take_simply(items: Any, block: bool = True, timeout: float | None = None) -> Steps:
    if not (yield from call(items._count.acquire, block, timeout)):
        raise queue.Empty
    return items._queue.popleft()


def _reset(barrier: Any) -> None:
    if vars(barrier).pop("_group", None) and not barrier.broken:
        scheduler.stop("threads take turns in a job, and a barrier cannot be reset while they wait at it")
    barrier._state = 0


threading.Barrier.reset = _reset
threading.Barrier.n_waiting = property(lambda barrier: 0 if barrier.broken else len(vars(barrier).get("_group", ())))
Thread.is_alive = lambda thread: thread._started.is_set() and not vars(thread).get("_is_stopped")
RLock._is_free = lambda lock: lock._is_owned() or not lock._block.locked()
Semaphore._is_free = lambda semaphore: semaphore._value
Condition._is_free = lambda condition: not hasattr(condition._lock, "_is_free") or condition._lock._is_free()
for _kind in (Lock, RLock, Semaphore):
    # The plain methods can block already, and are faster.
    scheduler.STEPS[_kind.acquire] = _acquiring(_kind.acquire)
