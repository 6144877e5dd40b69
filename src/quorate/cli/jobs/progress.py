"""Shows the progress of a job: a live line on a terminal, else one line for each change, or JSON lines."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import IO, TYPE_CHECKING, Any, Protocol

import msgspec

from quorate.api.error_codes import decode_error
from quorate.cli.jobs.live_log import LiveLog, work_line
from quorate.cli.terminal import render
from quorate.cli.terminal.transfer_display import TransferMeter
from quorate.client.formatting.run_endings import advise_on_wait, more_time, out_of_stack, with_price
from quorate.errors import QuorateError
from quorate.model.runs.trap import RunStatus

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.model.responses.views import JobView

BRIEF_HOLD_MS = 15_000
"""A younger job that waits for an earlier one gets no note, because most such waits end at once."""
SHORT_JOB_S = 2.0
"""The live log starts after this delay, so a shorter job shows only its agreed output."""


class ProgressDisplay(AbstractContextManager[object, None], Protocol):
    """Shows the state of a job. Use it as a context manager: a live view then cleans up the screen."""

    def show(self, view: JobView) -> None: ...

    def show_work(self, line: str) -> None:
        """Show what the members are doing. The line changes every second."""

    def note(self, text: str) -> None:
        """Print lines that stay on the screen."""


def progress_display(stream: IO[str], *, json: bool = False) -> ProgressDisplay:
    """Return the display that suits this stream: JSON lines, a live line, or one line for each change."""
    if json:
        return LineDisplay(_as_json)
    if render.wants_motion(stream):
        return LiveDisplay(stream)
    return LineDisplay(render.say if stream is sys.stdout else render.note)


def transient_display(stream: IO[str]) -> ProgressDisplay:
    """Return a display that leaves no state line behind, and so shows the state only on a terminal."""
    return LiveDisplay(stream, lasting=False) if render.wants_motion(stream) else LineDisplay(lambda line: None)


async def follow(
    client: Client, job: str, shown: ProgressDisplay, *, settled: bool = False, log: LiveLog | None = None
) -> JobView:
    """Show each state change until the job ends or, with `settled`, until it is paid. Return the final view.

    With a `log`, also show the members' progress and live log. If the submitting process died, this client sends the
    node the wrapped keys that it still needs. This waits through a restart of the node.
    """
    settling = asyncio.create_task(client.wait_settled(job))
    tasks = [settling, *([asyncio.create_task(_show_work(client, job, shown, log))] if log else [])]
    try:
        with shown:
            view = await _show_changes(client, job, shown, settled)
        if view is None or not view.ended:
            return await settling
        if not view.has_result and not view.settled:
            return await client.status(job)  # Streamed views lack the amount that is owed.
        return view
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _show_work(client: Client, job: str, shown: ProgressDisplay, log: LiveLog) -> None:
    await asyncio.sleep(SHORT_JOB_S)
    meter = TransferMeter()
    async for seen in client.follow(job):
        is_sending = 0 < seen.fetched_bytes < seen.fetching_bytes
        sending = meter.describe("fetching", seen.fetched_bytes, seen.fetching_bytes) if is_sending else ""
        shown.show_work(sending or work_line(seen))
        log.show(seen)


async def _show_changes(client: Client, job: str, shown: ProgressDisplay, settled: bool) -> JobView | None:
    view = None
    advised: set[str] = set()
    views = client.watch(job)
    try:
        async for view in views:
            shown.show(view)
            # A pipe shows no state, and the wait can take days.
            is_brief = view.is_held and view.elapsed_ms < BRIEF_HOLD_MS
            if not is_brief and (advice := advise_on_wait(view)) and advice not in advised:
                shown.note(f"{view.wait_line}; {advice}")
                advised.add(advice)
            if view.settled or (view.ended and not settled):
                break
    finally:
        await views.aclose()  # type: ignore[attr-defined]
    return view


def ending(view: JobView) -> QuorateError | None:
    """Return the error that ended a job, or None if it has a result or is still running."""
    if not view.ended or view.has_result:
        return None
    from quorate.jobs.requester.timeouts import ADVICE

    if view.detail.endswith(RunStatus.NATIVE_STACK_OVERFLOW):
        return with_price(out_of_stack(), view)
    name = view.error or "JobFailed"
    fix = more_time(view) if name == "RunTimeout" and view.elements == 1 else ADVICE.get(name, "")
    return with_price(decode_error(name, view.detail or f"the job is {view.state}", field="job", fix=fix), view)


class LineDisplay(nullcontext[None]):
    """Prints one line for each change, for logs and pipes."""

    def __init__(self, write: Callable[[Any], None]) -> None:
        super().__init__()
        self._write = write
        self._last = ""

    def show(self, view: JobView) -> None:
        if self._write is _as_json:
            self._write(view)
            return
        if view.line != self._last:
            self._last = view.line
            self._write(f"state: {view.line}  elapsed: {render.elapsed(view.elapsed_ms)}")

    def show_work(self, line: str) -> None:
        """Show nothing, because a new line each second would bury the state changes."""

    def note(self, text: str) -> None:
        render.note(text)


def _as_json(view: Any) -> None:
    render.say_json_line(msgspec.to_builtins(view))


class LiveDisplay:
    """Redraws one terminal line with the phase, a bar of the replies, and the elapsed time."""

    def __init__(self, stream: IO[str], *, lasting: bool = True) -> None:
        from rich.progress import BarColumn, Progress, SpinnerColumn, TextColumn

        self._lasting = lasting
        self._view: JobView | None = None
        self._work = ""
        self._seen_s = time.monotonic()
        self._progress = Progress(
            SpinnerColumn(),
            TextColumn("{task.description}", markup=False),
            BarColumn(bar_width=20),
            _clock_of(self),
            TextColumn("{task.fields[more]}", markup=False, style="dim"),
            console=render.console(stream),
            transient=True,
        )
        self._task = self._progress.add_task("contacting your node", total=None, more="")

    def __enter__(self) -> LiveDisplay:
        self._progress.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._progress.stop()
        if self._lasting and self._view is not None and error[0] is None:
            self._progress.console.print(f"state: {self._view.line}  elapsed: {render.elapsed(self._view.elapsed_ms)}")

    def show(self, view: JobView) -> None:
        self._view = view
        self._seen_s = time.monotonic()
        more = f"round {view.round} of {view.rounds_max}" if view.round > 1 else ""
        if view.clock == "run":
            each = " for each run" if view.elements > 1 else ""
            more = f"of at most {render.duration(view.run_ms_max)}{each}  {more}".strip()
        total = view.replicas if view.round and not view.ended else None
        description = view.wait_line or self._work or view.progress_line
        self._progress.update(self._task, description=description, total=total, completed=view.replied, more=more)

    def show_work(self, line: str) -> None:
        self._work = line
        if line and not (self._view and self._view.wait_line):
            self._progress.update(self._task, description=line)

    def note(self, text: str) -> None:
        self._progress.console.out(text)

    def elapsed(self) -> str:
        """Format the elapsed time that the node last reported, plus the time since then if the job is running."""
        if self._view is None:
            return ""
        since_ms = 0 if self._view.ended else int(1000 * (time.monotonic() - self._seen_s))
        return render.elapsed(self._view.elapsed_ms + since_ms)


def _clock_of(owner: LiveDisplay) -> Any:
    from rich.progress import ProgressColumn, Task
    from rich.text import Text

    class Clock(ProgressColumn):
        """A column that shows the time since the job was submitted, not since this display started."""

        def render(self, task: Task) -> Text:
            return Text(owner.elapsed())

    return Clock()
