"""Threads and processes take turns on one real thread.

Each is a generator that yields when it waits: a test of what it waits for, and a timeout. The main thread is no
generator. While it waits, it runs the others. `now` is the time that orders them, and computing takes none of it: so
sleeps and timeouts end in the order that they have on a fast machine with many cores.
"""

from __future__ import annotations

import atexit
import contextvars
import os
import sys
import time

from . import PACKAGES, for_threading, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from typing import Any, NoReturn

    Ready = Callable[[], object] | None
    Steps = Generator[tuple[Ready, float | None], bool, Any]

_UNPAUSED = "a comprehension, a generator, a special method or a library"
NEVER = float("inf")
LATE_S = 0.0001
"""Each timeout ends this much too late, as real ones do: ten sleeps of 0.1 s end after one of 1 s."""
STEPS: dict[object, Callable[..., Steps]] = {}
"""The generator behind each function that waits."""
real_sleep = time.sleep
now = time.monotonic()
memory: Any = None
"""Of the process whose turn it is. None until there is a second one."""


class TurnTaker:
    """A thread or a process. It `is_running` while its frames are on the stack, also below those of another."""

    def __init__(self, steps: Any, is_daemon: bool, own_memory: Any) -> None:
        self.steps, self.is_daemon, self.memory = steps, is_daemon, own_memory
        self.context = contextvars.Context()
        self.ident = id(self) if steps else 0
        self.is_running, self.has_ended = not steps, False
        self.ready: Ready = None
        self.due, self.really_due = now, 0.0
        self.answer: Any = None

    def wait(self, ready: Ready, timeout: float | None) -> None:
        span = NEVER if timeout is None else timeout + LATE_S if timeout > 0 else 0
        self.ready, self.due, self.really_due = ready, now + span, time.monotonic() + span
        tasks.remove(self)
        tasks.append(self)

    def can_go_on(self) -> object:
        return self.due <= now or (self.ready and self.ready())

    def wake(self) -> bool:
        if self.ready and self.ready():
            return True
        if (rest := self.really_due - time.monotonic()) > 0:
            real_sleep(rest)
        return False

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            tasks.remove(self)


current = TurnTaker(None, True, None)
tasks = [current]
killed: list[TurnTaker] = []
"""A generator that nobody holds would run its `finally` blocks."""


def spawn(steps: Steps, is_daemon: bool, own_memory: Any = None) -> TurnTaker:
    tasks.append(task := TurnTaker(steps, is_daemon, own_memory or memory))
    atexit.unregister(_join_all)  # it must come before the script's own handlers
    atexit.register(_join_all)
    part("generator_rewrite").watch_callers()
    return task


def _join_all() -> None:
    """As Python ends: it waits for its threads, ends the processes that are daemons, and waits for the others."""
    if processes := sys.modules.get(f"{__package__}.processes"):
        block(lambda: all(task.is_daemon or getattr(task.memory, "parent", None) for task in tasks), None)
        for child in processes.active_children():
            if child.daemon:
                child.terminate()
    block(lambda: all(task.is_daemon for task in tasks), None)


def block(ready: Ready, timeout: float | None) -> bool:
    """Runs the others until `ready` says yes or the time is over. Returns whether it said yes."""
    global now
    current.wait(ready, timeout)
    while True:
        task = next((each for each in tasks if (each is current or not each.is_running) and each.can_go_on()), None)
        if task is current:
            return current.wake()
        if task:
            _resume(task)
        elif any(each.can_go_on() for each in tasks):
            stop(f"threads take turns in a job, and this one cannot pause in {_UNPAUSED}")
        elif (now := min(each.due for each in tasks)) == NEVER:
            stop("the script waits for something that no thread or process will ever do")


def _resume(task: TurnTaker) -> None:
    global current
    outer, outer_memory, events = current, memory, sys.modules.get("asyncio.events")
    loop = events and events._get_running_loop()
    answer = task.wake()
    current, for_threading.ident, task.is_running = task, task.ident, True
    enter(task.memory)
    if events:
        events._set_running_loop(None)
    try:
        wish = task.context.run(task.steps.send, task.answer and answer)
        task.answer = True  # a generator takes none at its start
        if not task.has_ended:
            task.wait(*wish)
    except StopIteration:
        task.end()
    finally:
        current, for_threading.ident, task.is_running = outer, outer.ident, False
        enter(outer_memory)
        if events:
            events._set_running_loop(loop)


def enter(other: Any) -> None:
    if memory is not None:
        part("process_globals").switch(other)


def stop(why: str) -> NoReturn:
    """Ends the run. The script could catch an error, and go on to a wrong answer."""
    import traceback

    steps = [step for step in traceback.walk_stack(sys._getframe()) if is_own(step[0].f_globals)]
    steps = [step for step in steps if ".packages/" not in repr(step[0]) and "<turn " not in step[0].f_code.co_filename]
    frames = traceback.StackSummary.extract(iter(steps[::-1]))
    sys.stdout.flush()
    trace = "".join(traceback.format_list(frames))
    os.write(2, f"Traceback (most recent call last):\n{trace}RuntimeError: {why}\n".encode())
    os._exit(1)


def until(ready: Callable[[], object], timeout: float | None = None) -> Steps:
    return bool(ready()) or (yield ready, timeout)


def waits(steps: Callable[..., Steps]) -> Any:
    """Makes a plain function of a generator. A caller that can pause finds the generator in STEPS."""

    def plain(*arguments: Any, **keywords: Any) -> Any:
        running, answer = steps(*arguments, **keywords), None
        while True:
            try:
                wish = running.send(answer)  # type: ignore[arg-type]
            except StopIteration as end:
                return end.value
            answer = block(*wish)

    STEPS[plain] = steps
    return plain


def _sleep(seconds: float) -> Steps:
    if seconds < 0:
        raise ValueError("sleep length must be non-negative")
    yield None, float(seconds) or LATE_S


def own_modules() -> list[dict[str, Any]]:
    """The variables of the user's modules."""
    spaces = (vars(module) for module in list(sys.modules.values()) if type(module) is type(sys))
    return list({id(space): space for space in spaces if is_own(space)}.values())


def is_own(space: dict[str, Any]) -> bool:
    """Whether these are the variables of a module of the user."""
    path = space.get("__file__") or ""
    is_beside = path.lower().endswith(".py") and not path.startswith(("/usr/", PACKAGES))
    return is_beside or space.get("__name__") in ("__main__", "__mp_main__")


sleep = waits(_sleep)
STEPS[real_sleep] = _sleep
# Under this name it can be pickled for a pool.
sleep.__module__, sleep.__name__, sleep.__qualname__ = "time", "sleep", "sleep"
for _space in (vars(time), *own_modules()):
    _space.update({name: sleep for name, value in _space.items() if value is real_sleep})
