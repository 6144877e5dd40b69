"""Runs a command's asynchronous work, and holds the process-wide message to print if the command is interrupted."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, TypeVar

from quorate.files.operating_system import IS_WINDOWS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator
    from types import FrameType

    from quorate.api.endpoints import Endpoint
    from quorate.client.client import Client

NOTHING_DONE = "interrupted; nothing was changed"
_farewell = NOTHING_DONE
_termination_signal = 0
_job = ""
Q = TypeVar("Q")
T = TypeVar("T")


def on_interruption(text: str) -> None:
    """Set the message that is printed if the command is interrupted from now on."""
    global _farewell
    _farewell = text


def follow(job: str) -> None:
    """Set the interruption message to explain that the job keeps running. Call this once the job exists."""
    from quorate.cli.terminal.render import short

    global _job
    _job = job
    name = short(job)
    on_interruption(f"interrupted; the job keeps running: quorate status {name} (or stop it: quorate cancel {name})")


def take_followed_job() -> str:
    """Return the job that the command follows, or "", and forget it for the next command of this process."""
    global _job
    job, _job = _job, ""
    return job


def get_interruption_message() -> str:
    return _farewell


def get_termination_signal() -> int:
    """Return the signal that the exit code must report instead of SIGINT, or 0."""
    return _termination_signal


@contextmanager
def interrupt_on_termination(*, reports_signal: bool = True) -> Iterator[None]:
    """Treat the first SIGTERM or SIGHUP as Ctrl-C, so that the command cleans up. Ignore later ones, because `timeout`
    and a closing terminal send two. With `reports_signal`, the exit code reports that signal, as a shell would."""
    import signal
    import threading

    def interrupt(number: int, frame: FrameType | None) -> None:
        global _termination_signal
        _termination_signal = number if reports_signal else 0
        for ending in endings:
            signal.signal(ending, lambda *_: None)
        handler = signal.getsignal(signal.SIGINT)  # An event loop's handler cancels its tasks cleanly.
        (handler if callable(handler) else signal.default_int_handler)(signal.SIGINT, frame)

    numbers = _list_terminations() if threading.current_thread() is threading.main_thread() else ()
    # A signal that is ignored stays ignored: `nohup` relies on it.
    endings = [number for number in numbers if signal.getsignal(number) is not signal.SIG_IGN]
    before = {number: signal.signal(number, interrupt) for number in endings}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _list_terminations() -> list[int]:
    import signal

    return [signal.SIGTERM] if IS_WINDOWS else [signal.SIGTERM, signal.SIGHUP]


def run(work: Callable[[], Awaitable[T]], *, is_server: bool = False) -> T:
    """Run `work` like `asyncio.run`, but delay interruptions until the event loop exists.

    An interruption while the loop is being created would print a page of warnings. Set `is_server` if the work calls
    `answer_on`, for which the default event loop of Windows lacks a function.
    """
    import asyncio
    import signal

    if IS_WINDOWS:  # it has no signal masks
        with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop if is_server else None) as runner:
            return runner.run(_await(work))
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, *_list_terminations()})
    results: list[T] = []  # Not the task's result: Python 3.11 would call a slow repr() on large results.

    async def interruptible() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        results.append(await work())

    try:
        asyncio.run(interruptible())
        return results[0]
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


async def _await(work: Callable[[], Awaitable[T]]) -> T:
    return await work()


def ask(endpoint: Endpoint[Q, T], request: Q, wait_ms: int = 0, process: str = "") -> T:
    """Call an endpoint of the node under QUORATE_HOME.

    This needs no user key, so it also works on a provider. `process` selects another process of a local network.
    """
    from quorate.client.node_address import api_client_for, api_client_of_process
    from quorate.home.config import home_folder

    async def inside() -> T:
        api = api_client_of_process(home_folder(), process) if process else api_client_for(home_folder())
        try:
            return await api.ask(endpoint, request, wait_ms)
        finally:
            await api.close()

    return run(inside)


def with_client(work: Callable[[Client], Awaitable[T]], user: str = "", *, is_server: bool = False) -> T:
    """Run `work` with a client of the network under QUORATE_HOME. `user` selects another key directory."""
    from quorate.client.client import aconnect
    from quorate.client.keys.keyring import USER

    async def inside() -> T:
        async with await aconnect(user=user or USER) as client:
            return await work(client)

    return run(inside, is_server=is_server)
