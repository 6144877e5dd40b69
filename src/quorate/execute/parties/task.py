"""The task of a party, and the messages between a node and the party's worker."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Protocol, TypeAlias

from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.mpc.faults import AbortReason
from quorate.mpc.frames import Trio

RUNS_PLANS = "plan:pure"
"""The capability in an offer."""


class PartyTask(Task, frozen=True, kw_only=True):
    """`module` is the plan, and `stdin` this member's part. The plan makes each party send `sent_bytes`."""

    trio: Trio
    transfer_ms: int
    sent_bytes: int
    fuel: int


class PartySetup(Frame, frozen=True):
    """The first message to a worker: how to jail itself, and whether to load the compiled kernels before."""

    parent: int
    data_bytes: int
    niceness: int
    compiled: bool


class RunParty(Frame, frozen=True):
    """Begin an attempt."""

    plan: bytes
    place: int
    part: bytes
    secrets: dict[int, bytes]


class PartyRound(Frame, frozen=True):
    """The messages of one round, to the peers or from them. Without any, the worker drops its attempt. When its
    last check begins, the worker adds its `unchecked` share of the result."""

    messages: dict[int, bytes]
    unchecked: bytes = b""


class PartyEnded(Frame, frozen=True):
    """`opened` is the digest of all opened values. It is empty if a check failed, or the attempt was dropped."""

    result: bytes = b""
    opened: bytes = b""
    cpu_ms: int = 0
    memory_peak_bytes: int = 0
    layers: tuple[str, ...] = ()
    aborted: AbortReason | None = None


AskParty: TypeAlias = Callable[[RunParty | PartyRound], Awaitable[PartyRound | PartyEnded]]
"""Gives a worker one message, and returns its answer. Raises WorldError if the worker is gone."""


class PartyWorkers(Protocol):
    """`lack` says why no party can run here, or is empty. `worker` raises WorldError if none starts."""

    lack: str

    def worker(self, task: PartyTask) -> AbstractAsyncContextManager[AskParty]: ...

    async def close(self) -> None: ...
