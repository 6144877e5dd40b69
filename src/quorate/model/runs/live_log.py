"""Heartbeats and the live log, which members send to the requester's node while they work (docs/adr/jobs.md).

None of it is signed, saved or voted on. Honest members write the same bytes, so a position in a stream means the same
at each of them, and any of them can continue where another one stopped.
"""

from typing import Annotated, Literal, get_args

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Count, Hash

StreamName = Literal["stdout", "stderr"]
STREAMS: tuple[StreamName, ...] = get_args(StreamName)
WorkStage = Literal["fetching", "preparing", "running", "withholding", "proving"]
"""`preparing`: the member compiles the program, or waits for a free worker. `withholding`: the guest runs, but the
member sends neither log nor progress, because the requester has left too much work unpaid."""
PULSE_MS = 1_000
TAIL_BYTES = 128 * KIB
"""A member keeps this many of the newest bytes of each stream."""
SEALING_BYTES = 2 * KIB
"""An upper bound on the bytes that sealing adds to a part."""
PROGRESS_MAX = 1_000  # progress is in thousandths


class Pulse(Value, frozen=True, tag="pulse"):
    """A member's heartbeat for one job, once a second: its stage, its guest's processor time, and how much the guest
    has written. `progress` is a number from 0 to 1000 in two bytes, sealed for a private job. It is empty until the
    guest reports progress."""

    agreement: Hash
    stage: WorkStage
    cpu_ms: Count
    progress: Annotated[bytes, msgspec.Meta(max_length=SEALING_BYTES)]
    stdout_bytes: Count
    stderr_bytes: Count

    def written(self, stream: StreamName) -> int:
        return self.stdout_bytes if stream == "stdout" else self.stderr_bytes


class AskLog(Value, frozen=True, tag="ask_log"):
    """The requester's node asks a member for the bytes of a stream from `start` to before `end`."""

    agreement: Hash
    stream: StreamName
    start: Count
    end: Count


class LogPart(Value, frozen=True, tag="log_part"):
    """The bytes of a stream before position `end`, as far back as they were requested and the member still has them.
    They are sealed for a private job."""

    agreement: Hash
    stream: StreamName
    end: Count
    data: Annotated[bytes, msgspec.Meta(max_length=TAIL_BYTES + SEALING_BYTES)]
