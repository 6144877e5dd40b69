"""The messages with which a requester's node asks a provider how long jobs wait for its slots (docs/adr/jobs.md).

The response is an unverified claim. It is only shown to users, and has no effect on a draw, a timeout or a payment.
"""

from typing import Annotated, Final

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import DAY_MS, KIB, Hash, Node, Word

QUEUED_JOBS_MAX: Final = 1_024
ESTIMATE_MS_MAX: Final = 7 * DAY_MS


class SlotEstimate(Value, frozen=True, tag="slot_estimate"):
    """A provider's estimate of how long a job waits for a slot. `wait_ms` is 0 if a slot is free, and None if the job
    waits for an unknown time. With `is_by_limits`, it assumes that a job of unknown length runs to its time limit."""

    first_protocol = 14

    wait_ms: Annotated[int, msgspec.Meta(ge=0, le=ESTIMATE_MS_MAX)] | None
    is_by_limits: bool


class QueuedJob(Value, frozen=True, tag="queued_job"):
    """A job that waits for one of a provider's slots."""

    first_protocol = 14

    agreement: Hash
    estimate: SlotEstimate


class AskQueue(Value, frozen=True, tag="ask_queue"):
    """A node asks how long a new job with a program of this `kind` would wait or, if `kind` is empty, which of the
    node's jobs are waiting. `user` is the new job's requester, and is named only if it already has jobs there."""

    first_protocol = 14

    kind: Word
    user: Node | None


class QueueNews(Value, frozen=True, tag="queue_news"):
    """The response to `question`: the estimate for the new job, or else the asking node's waiting `jobs`."""

    first_protocol = 14
    size_max = 128 * KIB

    question: AskQueue
    new_job: SlotEstimate | None
    jobs: Annotated[tuple[QueuedJob, ...], msgspec.Meta(max_length=QUEUED_JOBS_MAX)]
