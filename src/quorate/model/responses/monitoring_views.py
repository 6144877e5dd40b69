"""JSON views for monitoring: job changes and timelines, counts, providers, health and backups. Times are milliseconds
since 1970 by the node's clock, and 0 for what has not happened."""

from typing import Literal

import msgspec

from quorate.model.offer import Prices
from quorate.model.responses.views import JobView
from quorate.model.units import Micro, Small

StepName = Literal["submit", "match", "distribute", "execute", "verify", "settle", "return"]
StepState = Literal["done", "under_way", "to_come", "failed", "skipped"]
VoteState = Literal["due", "sealed", "shown", "agreed", "dissented", "failed", "none"]
Period = Literal["minute", "hour"]
PERIODS_KEPT: dict[Period, int] = {"minute": 24 * 60, "hour": 90 * 24}


class JobChange(msgspec.Struct, frozen=True):
    """One event of a stream, with the newest view of a job. A reader resumes after it with `cursor`. An event without a
    job is a heartbeat."""

    cursor: str
    job: JobView | None = None


class StepView(msgspec.Struct, frozen=True):
    """One of the seven steps of a job. `detail` is a short description of its result."""

    name: StepName
    state: StepState
    began_ms: int
    ended_ms: int
    detail: str


class PlaceView(msgspec.Struct, frozen=True, kw_only=True):
    """A provider in one round (0 for a reserve), with the times of its assignment and responses. Equal votes have equal
    `vote_digest`. `gone` is the reason why it was dropped. `has_key` means that it was sent the input key."""

    node: str
    name: str
    operator: str
    region: str
    simulated: tuple[str, ...]
    round: Small = 0
    asked_ms: int = 0  # when it was assigned the job
    started_ms: int = 0
    committed_ms: int = 0
    opened_ms: int = 0  # when it revealed its claim
    vote: VoteState = "none"
    vote_digest: str = ""
    gone: str = ""
    has_key: bool = False
    paid_micro: Micro


class Timeline(msgspec.Struct, frozen=True, kw_only=True):
    """The full timeline of one job. Its history is in `job.notes`. `needed` is the number of votes that must agree.
    `deadline_ms` is when the current phase times out. `trace` is the id of the job's trace on every node."""

    job: JobView
    now_ms: int
    deadline_ms: int
    trace: str
    needed: Small
    steps: tuple[StepView, ...]
    places: tuple[PlaceView, ...]
    escrow_micro: Micro
    refunded_micro: Micro


class PeriodCount(msgspec.Struct, frozen=True, kw_only=True):
    """The jobs that were settled in one period, by final state. `voted` of them came to a vote, and `unanimous` of
    those had no differing votes. `median_ms` is the completed jobs' time to a result, to two significant digits.
    `checkpoints` of the `failed` jobs are segments of chains that have asked for another."""

    start_ms: int
    jobs: Small
    completed: Small
    failed: Small
    timed_out: Small
    cancelled: Small
    rejected: Small
    voted: Small
    unanimous: Small
    median_ms: int
    paid_micro: Micro
    checkpoints: Small = 0


class Counts(msgspec.Struct, frozen=True, kw_only=True):
    """Counts of the caller's jobs. `periods` are oldest first and have no gaps; `total` covers them all. `open` jobs
    have not ended, and `need_wraps` of those wait for keys from their client. `escrow_micro` is now in escrow."""

    per: Period
    periods: tuple[PeriodCount, ...]
    total: PeriodCount
    open: Small
    need_wraps: Small
    escrow_micro: Micro


class FunctionView(msgspec.Struct, frozen=True):
    """A function that a provider sells. `id` and `build` are hexadecimal."""

    name: str
    id: str
    build: str
    exact: bool  # one build gives the same bytes on every machine
    prices: Prices


class ProviderView(msgspec.Struct, frozen=True, kw_only=True):
    """A provider as this node sees it. `why` is the reason it is not ready, phrased to follow "it". `busy` counts only
    the caller's jobs. `reputation` is 0 to 10,000. The fields from `region` on come from its newest offer, if any.
    `memory_bytes` is the maximum for one program. `is_listed` is true while the ledger lists a valid offer from it.
    `protocol` is the newest protocol that it supports, or 0 if that is unknown."""

    node: str
    name: str
    operator: str
    state: Literal["ready", "silent", "away", "no_offer"]
    why: str
    absent_since_ms: int
    busy: Small
    reputation: Small
    region: str
    slots: int
    device_profile: str
    cpu_cores: int
    storage_bytes: int
    bandwidth_bytes_per_s: int
    fuel_per_s: int
    base_micro: Micro
    per_mega_fuel_micro: Micro
    attempt_micro: Micro
    functions: tuple[FunctionView, ...]
    privacy: tuple[str, ...]
    capabilities: tuple[str, ...]
    simulated: tuple[str, ...]
    memory_bytes: int | None = None
    is_listed: bool = False
    protocol: int = 0


class ProviderList(msgspec.Struct, frozen=True):
    """The providers that are members, sorted by name."""

    now_ms: int
    providers: tuple[ProviderView, ...]


class Health(msgspec.Struct, frozen=True):
    """The response to a successful liveness or readiness probe."""

    status: Literal["alive", "ready"]


class BackupView(msgspec.Struct, frozen=True):
    """A backup at `path` on the machine of the node. A restore also needs the files `kept_apart`."""

    name: str
    path: str
    made_ms: int
    size_bytes: int
    kept_apart: tuple[str, ...]
