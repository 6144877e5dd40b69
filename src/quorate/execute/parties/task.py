"""The task of one party in a job on secret shares, and the messages between a node and the party's worker."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Protocol, TypeAlias

from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.mpc.failures import AbortReason
from quorate.mpc.frames import Trio

RUNS_PLANS = "plan:pure"
"""The capability that a provider lists in its offer if it can run such jobs."""


class PartyTask(Task, frozen=True, kw_only=True):
    """A party's task. `module` is the *plan* (program), `stdin` its share, and `sent_bytes` what each party sends."""

    trio: Trio  # the three members, and this one's place among them
    transfer_ms: int  # the job's transfer timeout
    sent_bytes: int
    fuel: int
    is_packed: bool = False  # as in the plan
    is_heavy: bool = False  # whether its arithmetic is worth loading the compiled kernels


class PartySetup(Frame, frozen=True):
    """The first message to a worker: how to jail itself, and whether to load the compiled kernels first."""

    parent: int  # the parent's process id
    data_bytes: int  # RLIMIT_DATA
    niceness: int
    compiled: bool


class RunParty(Frame, frozen=True):
    """The request to start one attempt at the computation."""

    plan: bytes
    place: int  # this party's number
    part: bytes  # its shares of the input
    secrets: dict[int, bytes]


class PartyRound(Frame, frozen=True):
    """One round's messages to or from the peers. A round without messages makes the worker abandon the attempt. When
    its final check begins, the worker also sends `unchecked`, its unverified share of the result."""

    messages: dict[int, bytes]
    unchecked: bytes = b""


class PartyEnded(Frame, frozen=True):
    """An attempt's outcome. `opened` is the digest of all revealed values, or empty if it failed or was abandoned."""

    result: bytes = b""
    opened: bytes = b""
    cpu_ms: int = 0
    memory_peak_bytes: int = 0
    layers: tuple[str, ...] = ()
    aborted: AbortReason | None = None
    out_of_range: int | None = None  # the number of the input that has failed its range check


CallParty: TypeAlias = Callable[[RunParty | PartyRound], Awaitable[PartyRound | PartyEnded]]
"""A function that sends a message to a worker and returns its response. Raises WorldError if the worker is gone."""


class PartyWorkers(Protocol):
    """Provides workers. `lack` is why no party can run here, or "". `worker` raises WorldError if none starts."""

    lack: str

    def worker(self, task: PartyTask) -> AbstractAsyncContextManager[CallParty]: ...

    async def close(self) -> None: ...
