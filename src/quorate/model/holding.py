"""The letters of stoppable jobs (docs/adr/0116)."""

from __future__ import annotations

from typing import Literal

from quorate.model.codec import Value
from quorate.model.units import Count, Hash

NOTICE_MS = 30_000
StopCause = Literal["draining", "needed", "reservation over"]
CAUSES: dict[StopCause, str] = {
    "draining": "its operator takes it out of service",
    "needed": "firm or reserved work needs the machine",
    "reservation over": "the reservation ends",
}
STOPPED_UNSAVED = "stopped before the program had saved"
"""The refusal with which a member gives up a stopped job. Nothing is paid for it."""


class Stopping(Value, frozen=True, tag="stopping"):
    """A member gives notice: it stops the job at the program's next save, and at the latest after `notice_ms`."""

    agreement: Hash
    cause: StopCause
    notice_ms: Count
