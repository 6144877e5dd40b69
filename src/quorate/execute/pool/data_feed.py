"""Gives a worker the blocks of data sets that its guest reads. The worker has no key and can open no file.

A worker may ask only for a block of the task that it is running, and only for one at a time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

from quorate.execute import frames
from quorate.execute.pool.child import Booking, Child
from quorate.model.trap import RunStatus


def feed(child: Child, ask: frames.AskBlock) -> None:
    """Begins to answer, or kills a worker that may not ask this. That also ends a run that was withdrawn too late."""
    step = child.steps[0] if child.steps else None
    booking = step.booking if step is not None and step.number == ask.number and not step.loads else None
    is_flooding = child.feeding is not None or child.channel.unsent_bytes > frames.FRAME_BYTES_MAX
    if booking is None or booking.task.blocks is None or is_flooding or not _exists(booking, ask):
        child.kill(RunStatus.WORKER_DEATH)
    else:
        child.feeding = asyncio.create_task(_answer(child, booking, booking.task.blocks(ask.place, ask.block)))


def _exists(booking: Booking, ask: frames.AskBlock) -> bool:
    return 0 <= ask.place < len(booking.data_blocks) and 0 <= ask.block < booking.data_blocks[ask.place]


async def _answer(child: Child, booking: Booking, reading: Awaitable[bytes]) -> None:
    try:
        plaintext = await reading
    except Exception as fault:
        booking.fault = fault
        child.kill(RunStatus.WORKER_DEATH)
    else:
        child.feeding = None
        if child.ready:
            child.channel.send(frames.DataBlock(plaintext))
