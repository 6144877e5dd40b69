"""Sends the progress and live log of long jobs to their requesters' nodes, as `Pulse` heartbeats (docs/adr/jobs.md)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice

from cachetools import FIFOCache

from quorate.execute.engine import Glimpse
from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseState
from quorate.messaging.envelopes import Message
from quorate.model.runs.live_log import PULSE_MS, STREAMS, AskLog, LogPart, Pulse, StreamName, WorkStage
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.units import DAY_MS, HOUR_MS, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.privacy.tiers import tier_of

AGE_MS_MIN = PULSE_MS // 2
"""A job that finishes sooner than this sends no heartbeat."""
MUTE_AFTER_MS, MUTE_BEATS = 10_000, 5
"""If a guest has neither output nor progress after `MUTE_AFTER_MS`, only one heartbeat in `MUTE_BEATS` is sent."""
PULSES_MAX = 32
"""Only this many of the oldest leases (a provider's jobs) send heartbeats. The others are queued behind them."""
UNPAID_MS_MAX = HOUR_MS
RUN_MS_MAX = UNPAID_MS_MAX // 3
"""The most unpaid time that one run can add, so that a user who cancels one long run still sees the next run's log."""
ACCOUNTS_MAX = 4_096  # how many accounts, and how many ended leases, are tracked for unpaid work


class UnpaidWork:
    """Tracks each account's unpaid processor time: runs whose live log it could read, but for which it paid only
    attempt fees (docs/adr/jobs.md). Totals are in memory, and expire a day after the last unpaid run. From protocol 10
    on, this arises only for work outside an open escrow, or for a job that other providers have finished."""

    def __init__(self) -> None:
        self._owed: dict[NodeId, tuple[int, int]] = {}

    def is_too_much(self, account: NodeId, now: Millis) -> bool:
        return self._owed_ms(account, now) > UNPAID_MS_MAX

    def add(self, account: NodeId, cpu_ms: int, now: Millis) -> None:
        self._owed[account] = self._owed_ms(account, now) + min(cpu_ms, RUN_MS_MAX), now + DAY_MS
        if len(self._owed) > ACCOUNTS_MAX:
            del self._owed[min(self._owed, key=lambda other: self._owed_ms(other, now))]

    def make_up(self, account: NodeId, paid_ms: int) -> None:
        owed_ms, until_ms = self._owed.pop(account, (0, 0))
        if owed_ms > paid_ms:
            self._owed[account] = owed_ms - paid_ms, until_ms

    def _owed_ms(self, account: NodeId, now: Millis) -> int:
        owed_ms, until_ms = self._owed.get(account, (0, 0))
        return owed_ms if now < until_ms else 0


class JobHeartbeats:
    """Sends heartbeats and logs. `leases` are the active jobs, oldest first, and `glimpse` samples a job's guest."""

    def __init__(
        self,
        node: Node,
        leases: Mapping[bytes, LeaseState],
        glimpse: Callable[[bytes], Glimpse | None],
        awaits_data: Callable[[bytes], bool],
    ) -> None:
        self._node = node
        self._leases = leases
        self._glimpse = glimpse
        self._awaits_data = awaits_data
        self._alarm = node.alarm("pulses", self._beat)
        self._beats = 0
        self._may_ask: set[tuple[bytes, StreamName]] = set()
        self._unpaid = UnpaidWork()
        self._shown: dict[bytes, tuple[NodeId, int]] = {}
        """The account and processor time of each unpaid lease that has shown a log or progress."""
        self._counted = FIFOCache[bytes, tuple[NodeId, int]](ACCOUNTS_MAX)
        """The same for ended leases that were counted as unpaid. The ledger may still pay for them."""

    def wake(self) -> None:
        """Start the heartbeat timer. Call this when work on a job begins."""
        if not self._alarm.is_set:
            self._alarm.set(Millis(self._node.now() + PULSE_MS))

    def paid(self, state: LeaseState) -> None:
        """Credit a job's processor time to its account. Call this when the job is settled with an accepted result."""
        self._shown.pop(state.agreement_id, None)
        self._unpaid.make_up(state.job.core.requester, state.body.cpu_bucket_ms if state.body else 0)

    def use_settled(self, settlement: Settlement) -> None:
        """Handle a settlement without an accepted result. If it pays this provider, the run is no longer unpaid."""
        if any(paid.account == self._node.node_id and paid.reason == "price" for paid in settlement.payments):
            self._shown.pop(settlement.agreement, None)
            if counted := self._counted.pop(settlement.agreement, None):
                self._unpaid.make_up(*counted)

    def _count_unpaid(self) -> None:
        for agreement in [shown for shown in self._shown if shown not in self._leases]:
            self._counted[agreement] = self._shown.pop(agreement)
            self._unpaid.add(*self._counted[agreement], self._node.now())

    def _beat(self, key: bytes, turn: Turn) -> None:
        self._may_ask.clear()
        self._beats += 1
        self._count_unpaid()
        for state in islice(filter(lease.is_at_work, self._leases.values()), PULSES_MAX):
            self.wake()
            age_ms = self._node.now() - state.since_ms
            if state.stage == "stopping" or age_ms < AGE_MS_MIN or tier_of(state.job.core).step_ms:
                continue
            pulse = self._pulse(state)
            shows = bool(pulse.progress or pulse.stdout_bytes or pulse.stderr_bytes)
            if shows or age_ms <= MUTE_AFTER_MS or self._beats % MUTE_BEATS == 0:
                turn.send(state.node, pulse, after_save=False)
            if shows and not (state.terms.channel and state.is_paid_by_use):  # a channel tracks its own debts
                self._shown[state.agreement_id] = state.job.core.requester, pulse.cpu_ms
            if shows:
                self._may_ask.update((state.agreement_id, stream) for stream in STREAMS)

    def _pulse(self, state: LeaseState) -> Pulse:
        seen = self._glimpse(state.agreement_id)
        fetches = state.stage in ("new", "fetching") or self._awaits_data(state.agreement_id)
        stage: WorkStage = "running" if seen else "fetching" if fetches else "preparing"
        stage = "proving" if state.stage == "proving" else stage
        if seen and self._unpaid.is_too_much(state.job.core.requester, self._node.now()):
            stage, seen = "withholding", Glimpse(seen.cpu_ms)
        seen = seen or Glimpse()
        return Pulse(
            agreement=state.agreement_id,
            stage=stage,
            cpu_ms=seen.cpu_ms,
            progress=b"" if seen.progress is None else self._encrypt(state, seen.progress.to_bytes(2)),
            stdout_bytes=seen.stdout.end,
            stderr_bytes=seen.stderr.end,
        )

    def asked(self, message: Message, turn: Turn) -> None:
        """Send a part of the live log, only to the job's own node, and only once for each heartbeat and stream."""
        request = decode(message.body, AskLog)
        state = self._leases.get(request.agreement)
        if state is None or message.sender != state.node or (request.agreement, request.stream) not in self._may_ask:
            return
        self._may_ask.remove((request.agreement, request.stream))
        seen = self._glimpse(request.agreement) or Glimpse()
        if data := (seen.stdout if request.stream == "stdout" else seen.stderr).between(request.start, request.end):
            part = LogPart(
                agreement=request.agreement, stream=request.stream, end=request.end, data=self._encrypt(state, data)
            )
            turn.send(state.node, part, after_save=False)

    def _encrypt(self, state: LeaseState, data: bytes) -> bytes:
        job, node = state.job, self._node
        return tier_of(job.core).member.seal_live(job, state.agreement_id, node.node_id, data, node.ports.entropy.draw)
