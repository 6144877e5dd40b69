"""Converts a task into a frame (message) for a worker, and the worker's response into an execution or an error.

A worker (`Child`) is not trusted to respect size limits, so `is_answer` validates each response against its task. A run
is *withdrawn* if the pool has taken it back from this worker's queue, to give it to another worker.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from quorate import errors
from quorate.execute import frames
from quorate.execute.engine import REPEAT_TIME_FACTOR, TURN_MS, Batch, Execution, Limits, RunEnd, Task
from quorate.model.runs.trap import FAILURES, RunStatus
from quorate.model.runs.workspace import Workspace, files_bytes

if TYPE_CHECKING:
    from quorate.execute.pool.child import Booking, Child

WorkerAnswer: TypeAlias = frames.DoneTask | frames.DoneBatch | frames.RefusedTask
ENDS = (frames.DoneTask, frames.DoneBatch, frames.RefusedTask)  # the frames that end a run
_REFUSALS = {kind.__name__: kind for kind in errors.UserError.__subclasses__()}


def order(number: int, task: Task) -> frames.RunTask:
    """Return the frame that starts `task`."""
    dependencies = tuple(module.digest for module in task.dependencies)
    parts = (
        number, task.digest, task.id, task.profile, task.entry, task.args, task.stdin, task.world,
        task.limits, task.given, dependencies, without_keys(task.workspace), task.started_ms, task.saves is not None,
    )  # fmt: skip
    return frames.RunBatch(*parts, task.inputs) if isinstance(task, Batch) else frames.RunTask(*parts)


def without_keys(workspace: Workspace) -> Workspace:
    """Return the workspace with zeroed keys. A worker must request decrypted blocks; see `feed`."""
    if segment := workspace.segment:
        keyless = msgspec.structs.replace(segment, key=bytes(len(segment.key)))
        workspace = msgspec.structs.replace(workspace, segment=keyless)
    data = tuple(msgspec.structs.replace(one, key=bytes(len(one.key))) for one in workspace.data)
    return msgspec.structs.replace(workspace, data=data) if data else workspace


def limit_s(task: Task) -> float:
    """Return the timeout after which a worker that has not responded is killed. In a batch, new runs start only during
    the first TURN_MS, so adding that gives the last run its full time limit."""
    return (task.limits.run_ms + (TURN_MS if isinstance(task, Batch) else 0)) / 1000


def is_answer(task: Task, frame: frames.Frame) -> bool:
    """Return whether `frame` is a valid response to `task`: it has the right type and respects the limits."""
    if isinstance(frame, frames.DoneBatch):
        counted = isinstance(task, Batch) and 1 <= len(frame.ends) <= len(task.inputs)
        return counted and all(_fits(task.limits, end) for end in frame.ends)
    if isinstance(frame, frames.DoneTask):
        return not isinstance(task, Batch) and _fits(task.limits, frame)
    return True


def _fits(limits: Limits, end: RunEnd | frames.DoneTask) -> bool:
    return len(end.output) + files_bytes(end.files) <= limits.output_bytes and len(end.log) <= limits.log_bytes


def keep_save(child: Child, frame: frames.Saved) -> None:
    """Store a run's saved state, or kill the worker if the frame is invalid or its run was already withdrawn."""
    step = child.steps[0] if child.steps else None
    task = step.booking.task if step and step.booking and step.number == frame.number and not step.loads else None
    if task and task.saves and _fits(task.limits, frame.end) and 0 <= frame.end.fuel_used <= task.limits.fuel:
        task.saves.keep(frame.end)
    else:
        child.kill(RunStatus.WORKER_DEATH)


def allow_repeats(child: Child, frame: frames.Repeating) -> None:
    """Extend the time limit of a crashed run, which the worker repeats to measure its fuel. Kill the worker if it is
    not entitled to that, or if the run was already withdrawn."""
    step = child.steps[0] if child.steps else None
    task = step.booking.task if step and step.booking and step.number == frame.number and not step.loads else None
    if step and task and task.limits.bills_crashes_by_use and not step.has_repeats:
        step.has_repeats = True
        step.limit_s += REPEAT_TIME_FACTOR * task.limits.run_ms / 1000
    else:
        child.kill(RunStatus.WORKER_DEATH)


def each_us(frame: frames.DoneTask | frames.DoneBatch) -> int:
    return frame.wall_us // len(frame.ends) if isinstance(frame, frames.DoneBatch) else frame.wall_us


def _given_bytes(task: Task) -> int:
    """Return the total size of the files, input and arguments of all runs."""
    inputs = task.inputs if isinstance(task, Batch) else (task.stdin,)
    arguments = sum(len(argument.encode()) for argument in task.args)
    return files_bytes(task.workspace.files) + sum(map(len, inputs)) + len(inputs) * arguments


def execution(frame: frames.DoneTask | frames.DoneBatch, child: Child, task: Task, has_repeats: bool) -> Execution:
    measured = Execution(
        status=RunStatus.SUCCESS,
        in_bytes=_given_bytes(task),
        memory_peak_bytes=frame.memory_peak_bytes,
        cpu_ms=-(-frame.cpu_us // 1000),
        wall_ms=-(-frame.wall_us // 1000),
        engine_version=child.engine_version,
        layers=child.layers,
        has_repeats=has_repeats,
    )
    if isinstance(frame, frames.DoneBatch):
        return msgspec.structs.replace(
            measured,
            status=next((end.status for end in frame.ends if end.status in FAILURES), RunStatus.SUCCESS),
            ends=frame.ends,
            fuel_used=sum(end.fuel_used for end in frame.ends),
            guest_memory_bytes=max(end.guest_memory_bytes for end in frame.ends),
        )
    return msgspec.structs.replace(
        measured,
        status=frame.status,
        exit_code=frame.exit_code,
        output=frame.output,
        files=frame.files,
        removed=frame.removed,
        symlinks=frame.symlinks,
        log=frame.log,
        fuel_used=frame.fuel_used,
        guest_memory_bytes=frame.guest_memory_bytes,
    )


def refusal(frame: frames.RefusedTask) -> errors.QuorateError:
    """Return the exception for a task that the worker refused."""
    kind = _REFUSALS.get(frame.kind, errors.UserError)
    return kind(frame.message, field=frame.field, limit=frame.limit, fix=frame.fix)


def feed(child: Child, request: frames.BlockRequest) -> None:
    """Start sending a worker the data set block that it requested. The worker has no key and cannot open files.

    A worker may request only blocks of its current task, one at a time. Otherwise it is killed, which also ends a run
    that had already started when it was withdrawn.
    """
    step = child.steps[0] if child.steps else None
    booking = step.booking if step is not None and step.number == request.number and not step.loads else None
    is_flooding = child.feeding is not None or child.channel.unsent_bytes > frames.FRAME_BYTES_MAX
    if booking is None or booking.task.blocks is None or is_flooding or not _block_exists(booking, request):
        child.kill(RunStatus.WORKER_DEATH)
    else:
        child.feeding = asyncio.create_task(
            _send_block(child, booking, booking.task.blocks(request.place, request.block))
        )


def _block_exists(booking: Booking, request: frames.BlockRequest) -> bool:
    return 0 <= request.place < len(booking.data_blocks) and 0 <= request.block < booking.data_blocks[request.place]


async def _send_block(child: Child, booking: Booking, reading: Awaitable[bytes]) -> None:
    try:
        plaintext = await reading
    except Exception as error:
        booking.fault = error
        child.kill(RunStatus.WORKER_DEATH)
    else:
        child.feeding = None
        if child.ready:
            child.channel.send(frames.DataBlock(plaintext))
