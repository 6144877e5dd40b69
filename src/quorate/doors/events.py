"""Writes the changes of jobs as server-sent events."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator

from quorate.doors.forms import JobChanges, form_of
from quorate.model.views import JobView


async def written_events(changes: JobChanges) -> AsyncGenerator[bytes, None]:
    """A sign of life has an id and no data, so a reader notes the cursor and shows nothing."""
    async with contextlib.aclosing(changes):
        async for change in changes:
            said = b"event: state\ndata: " + form_of(JobView).write(change.job) if change.job else b": alive"
            yield b"%s\nid: %s\n\n" % (said, change.cursor.encode())
