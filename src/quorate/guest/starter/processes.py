"""The processes of `multiprocessing`, and what they share. All else is copied between them, as real ones copy it."""

# ruff: noqa: A001, N802 (the names are those of the library)
from __future__ import annotations

import os
import pickle
import queue
import sys
from array import array
from collections import deque
from functools import partial
from itertools import count
from types import SimpleNamespace
from weakref import WeakSet

from . import part, process_globals, scheduler, without_own_frames
from .generator_rewrite import call
from .scheduler import until, waits
from .threads import threading

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .scheduler import Steps

numbers, _pids = count(1), count(os.getpid())
_children: list[TurnProcess] = []
_ends: WeakSet[PipeEnd] = WeakSet()
_shared: dict[int, object] = {}


class TimeoutError(Exception):
    __module__ = "multiprocessing.context"


class TurnProcess:
    _method = ""

    def __init__(
        self, group: None = None, target: Any = None, name: str | None = None, args: Any = (), *more: Any, **rest: Any
    ) -> None:
        self._target, self._args, self._kwargs = target, tuple(args), dict(*more or [rest.get("kwargs") or {}])
        self._identity = (next(numbers) if name is None else len(_children) + 1,)
        self.name = name or f"{type(self).__name__}-{self._identity[0]}"
        self.daemon = bool(rest.get("daemon"))
        self.pid: int | None = None
        self.ident: int | None = None
        self.exitcode: int | None = None

    def _run(self) -> Steps:
        if self._target:
            yield from call(self._target, *self._args, **self._kwargs)

    def start(self) -> None:
        if self.pid:
            raise AssertionError("cannot start a process twice")
        memory, (_, twin) = process_globals.forked((self._target, self))
        method = self._method or get_start_method()
        self._begin(call(twin.run) if method == "fork" else _unpickled(pickle.dumps(twin)), memory, method)
        twin.pid = twin.ident = self.pid

    def _begin(self, steps: Steps, memory: Any, method: str) -> None:
        self.pid = self.ident = next(_pids)
        memory.process, memory.parent = self, current_process()
        _children.append(self)
        for end in _ends:
            if memory.parent in end.holders:
                end.holders.add(self)
        task = scheduler.spawn(self._living(steps, method), self.daemon, memory)
        threading._active[task.ident] = threading.main_thread()
        self._end = partial(_kill, memory)

    def _living(self, steps: Steps, method: str) -> Steps:
        code: Any = 0
        try:
            process_globals.begin_process(method)
            yield from steps
        except SystemExit as wish:
            code = wish.code or 0
            if not isinstance(code, int):
                code = print(code, file=sys.stderr) or 1
        except BaseException as fault:
            code = print(f"Process {self.name}:", file=sys.stderr) or 1
            sys.__excepthook__(type(fault), fault, without_own_frames(fault))
        me = scheduler.current
        yield from until(
            lambda: all(each is me or each.is_daemon or each.memory is not me.memory for each in scheduler.tasks)
        )
        self.exitcode = code
        self._end()

    def _join(self, timeout: float | None = None) -> Steps:
        if not self.pid:
            raise AssertionError("can only join a started process")
        yield from until(lambda: not self.is_alive(), timeout)

    run, join = waits(_run), waits(_join)

    def is_alive(self) -> bool:
        return bool(self.pid) and self.exitcode is None

    def terminate(self, signal: int = 15) -> None:
        if self.is_alive():
            self.exitcode = -signal
            self._end()

    def kill(self) -> None:
        self.terminate(9)

    def close(self) -> None:
        pass


def _unpickled(process: bytes) -> Steps:
    yield from call(pickle.loads(process).run)


def _kill(memory: Any) -> None:
    for task in [each for each in scheduler.tasks if each.memory is memory]:
        threading._active.pop(task.ident, None)
        if task is not scheduler.current:
            scheduler.killed.append(task)
            task.end()


class Shared:
    """Every copy of this is the same object."""

    def __reduce__(self) -> Any:
        _shared[id(self)] = self
        return _shared_at, (id(self),)

    def __deepcopy__(self, memo: object) -> Any:
        return self


def _shared_at(address: int) -> object:
    return _shared[address]


class Queue(Shared, queue.Queue):  # type: ignore[type-arg]
    def _put(self, item: object) -> None:
        self.queue.append(pickle.dumps(item))

    def _get(self) -> Any:
        return pickle.loads(self.queue.popleft())

    def close(self) -> None:
        pass

    join_thread = cancel_join_thread = close


class PipeEnd(Shared):
    """It is open while a living process holds it, or while it is on its way to one."""

    other: PipeEnd

    def __init__(self) -> None:
        self.items: deque[bytes] = deque()
        self.holders, self.travelling, self._maker = {current_process()}, 0, current_process()
        self._closers: set[object] = set()
        _ends.add(self)

    def __reduce__(self) -> Any:
        self.travelling += 1
        return _arrived, super().__reduce__()[1]

    def send(self, item: object) -> None:
        self._require_open()
        self.other.items.append(pickle.dumps(item))

    def _has_news(self, reader: object) -> bool:
        # Only a forked process holds the far end of what it reads, and it would wait for ever.
        holders = self.other.holders - ({reader} - {self._maker})
        return bool(self.items) or not (self.other.travelling or any(each.is_alive() for each in holders))

    def _poll(self, timeout: float | None = 0) -> Steps:
        self._require_open()
        return (yield from until(partial(self._has_news, current_process()), timeout))

    def _recv(self) -> Steps:
        yield from self._poll(None)
        if not self.items:
            raise EOFError
        return pickle.loads(self.items.popleft())

    poll, recv = waits(_poll), waits(_recv)
    send_bytes, recv_bytes = send, recv

    def _require_open(self) -> None:
        if self.closed:
            raise OSError("handle is closed")

    @property
    def closed(self) -> bool:
        return current_process() in self._closers

    def close(self, *_: object) -> None:
        self.holders.discard(current_process())
        self._closers.add(current_process())

    def __enter__(self) -> PipeEnd:
        return self

    __exit__ = close


def _arrived(address: int) -> object:
    end: Any = _shared_at(address)
    end.travelling = max(0, end.travelling - 1)
    end.holders.add(current_process())
    return end


def Pipe(duplex: bool = True) -> tuple[PipeEnd, PipeEnd]:
    here, there = PipeEnd(), PipeEnd()
    here.other, there.other = there, here
    return here, there


JoinableQueue = SimpleQueue = Queue
Lock, RLock, Semaphore, BoundedSemaphore, Condition, Event, Barrier = (
    type(name, (Shared, vars(threading)[name]), {})
    for name in ("Lock", "_PyRLock", "Semaphore", "BoundedSemaphore", "Condition", "Event", "Barrier")
)


class Array(Shared):
    def __init__(self, kind: Any, items: Any, lock: Any = True) -> None:
        code = getattr(kind, "_type_", kind)
        code = {"l": "q", "L": "Q", "?": "b"}.get(code, code)  # a long has 64 bits on the user's machine
        self._items = array(code, [0] * items if isinstance(items, int) else items)
        self._lock = RLock() if isinstance(lock, bool) else lock
        self.acquire, self.release = self._lock.acquire, self._lock.release

    def get_lock(self) -> Any:
        return self._lock

    def get_obj(self) -> Any:
        return self._items

    def __buffer__(self, flags: int) -> memoryview:
        return memoryview(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __getitem__(self, place: Any) -> Any:
        return list(self._items[place]) if isinstance(place, slice) else self._items[place]

    def __setitem__(self, place: Any, value: Any) -> None:
        self._items[place] = array(self._items.typecode, value) if isinstance(place, slice) else value


class SharedValue(Array):
    def __init__(self, kind: Any, value: Any = 0, lock: Any = True) -> None:
        super().__init__(kind, [value], lock)
        self._shown = bool if getattr(kind, "_type_", kind) == "?" else lambda value: value

    value = property(lambda self: self._shown(self[0]), lambda self, value: self.__setitem__(0, value))


RawArray, RawValue, Value, Process = Array, SharedValue, SharedValue, TurnProcess
TurnProcess.__name__ = "Process"  # a process is named after its class


class Proxy(Shared):
    """A value in a manager. What goes in and what comes out are copies."""

    def __init__(self, kind: Any, /, *arguments: Any, **keywords: Any) -> None:
        vars(self)["_value"] = _copy(kind(*arguments, **keywords))

    def _call(self, name: str, /, *arguments: Any, **keywords: Any) -> Any:
        result = getattr(self._value, name)(*_copy(arguments), **_copy(keywords))
        if name in ("keys", "values", "items", "__iter__"):
            return (iter if name == "__iter__" else list)(_copy(list(result)))
        return self if name == "__iadd__" else _copy(result)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._value, name)
        return partial(self._call, name) if callable(found) else _copy(found)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._value, name, _copy(value))

    def __bool__(self) -> bool:
        return bool(self._value)

    def _getvalue(self) -> Any:
        return _copy(self._value)


def _forward(name: str) -> None:
    setattr(Proxy, name, lambda proxy, *arguments: proxy._call(name, *arguments))


def _copy(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value))


class Namespace(SimpleNamespace):
    pass


class _Box(SimpleNamespace):
    def get(self) -> Any:
        return self.value

    def set(self, value: object) -> None:
        self.value = value


class StartContext:
    def __init__(self, method: str | None = None) -> None:
        if method not in (None, *get_all_start_methods()):
            raise ValueError(f"cannot find context for {method!r}")
        self._method = method

    def get_start_method(self, allow_none: bool = False) -> Any:
        return self._method or DEFAULT._method or (None if allow_none else part("start_method").default())

    def set_start_method(self, method: str | None, force: bool = False) -> None:
        if self._method and not force:
            raise RuntimeError("context has already been set")
        self._method = StartContext(method)._method

    def Process(self, *arguments: Any, **keywords: Any) -> Any:
        process = Process(*arguments, **keywords)
        process._method = self.get_start_method()
        return process

    def Pool(self, *arguments: Any, **keywords: Any) -> Any:
        return sys.modules["multiprocessing"].Pool(*arguments, **keywords, context=self)

    def __getattr__(self, name: str) -> Any:
        return getattr(sys.modules[__name__], name)


class Manager(Shared, StartContext):
    def __init__(self) -> None:
        super().__init__(None)
        next(numbers)  # a real one is a process
        self.list, self.dict, self.Namespace = (partial(Proxy, kind) for kind in (list, dict, Namespace))
        self.Value = lambda kind, value, lock=True: Proxy(_Box, value=value)
        self.Array = lambda kind, items, lock=True: Proxy(array, kind, items)

    def __enter__(self) -> Manager:
        return self

    def shutdown(self, *_: object) -> None:
        pass

    __exit__ = shutdown


def get_all_start_methods() -> list[str]:
    return ["fork", "spawn", "forkserver"]


def current_process() -> Any:
    return scheduler.memory.process


def parent_process() -> Any:
    return getattr(scheduler.memory, "parent", None)


def active_children() -> list[TurnProcess]:
    return [child for child in _children if child.is_alive()]


def getpid() -> int:
    return int(current_process().pid)


def getppid() -> int:
    return int(parent_process().pid) if parent_process() else 1


def cpu_count() -> int:
    return os.cpu_count() or 1


def freeze_support() -> None:
    pass


for _name in ("getitem", "setitem", "delitem", "len", "contains", "iter", "str", "add", "iadd", "mul"):
    _forward(f"__{_name}__")
DEFAULT = StartContext(None)
get_context, get_start_method, set_start_method = StartContext, DEFAULT.get_start_method, DEFAULT.set_start_method
_main = process_globals.MAIN.process = Process(name="MainProcess")
_main.pid = _main.ident = next(_pids)
_main._identity = ()  # type: ignore[assignment]
os.getpid, os.getppid = getpid, getppid
