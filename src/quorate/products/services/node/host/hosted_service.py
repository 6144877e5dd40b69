"""One service at a member. Every peer message and timer leads to `make_progress`, which does all pending work."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple, TypeAlias

from quorate.errors import QuorateError
from quorate.hosting.keys import ServiceKey, SlotKey
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_release import Release
from quorate.model.services.service_slot import ServiceHead, SlotEntry
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.products.services.node.host.history import ServiceHistory
from quorate.products.services.node.host.member_context import MemberContext
from quorate.products.services.node.host.message_intake import MessageIntake
from quorate.products.services.node.host.replica import SNAPSHOT_MS, ServiceReplica
from quorate.products.services.node.host.replication import SlotOrder
from quorate.products.services.node.host.rows import ServiceRows
from quorate.products.services.node.host.upload_intake import UploadIntake
from quorate.products.services.node.host.view_change import ViewChange
from quorate.products.services.rules.slot_execution import ServiceProgram
from quorate.products.services.runtime.runner_interface import AppRunner

BUSY_MS, IDLE_MS = 100, SNAPSHOT_MS
"""The polling interval for timeouts, while the service is busy and while it is idle."""
ASLEEP_MS = 600_000
"""Idle time after which a service's workers are stopped. A native app stops its own workers, and keeps its packages."""
HOLD_AGAIN_MS = 60_000
"""How often a member checks that it still stores the packages of a native release, which a new member may need."""

MakeRunner: TypeAlias = Callable[[Callable[[], ServiceRecord]], AppRunner]
"""Creates the runner of a service from a function that returns the service's current record."""


class HostContext(NamedTuple):
    """The objects that all services of a member share. `listeners` are called for each committed entry, but entries are
    skipped after a state transfer, and may be repeated after a restart."""

    node: Node
    slot_key: SlotKey
    runner: MakeRunner
    listeners: list[Callable[[HostedService, SlotEntry, Turn], None]]


class HostedService:
    """Connects the components that host one service. Code that uses `program` must update `used_ms`."""

    def __init__(self, context: HostContext, record: ServiceRecord, key: ServiceKey) -> None:
        node = self._node = context.node
        self.key = key
        self.rows = ServiceRows(node.expiry_index.rows, record.service, key)
        self.place = MemberContext(node, context.slot_key, record)
        runner = context.runner(lambda: self.record)
        self.replica = ServiceReplica(node, self.rows, runner, lambda: self.record, self.make_progress)
        self.intake = MessageIntake(self.place, self.replica)
        self.upload_intake = UploadIntake(self.place, self.replica, self.intake, self.make_progress)
        self.order = SlotOrder(self.place, self.replica, self.intake, self.rows, self.make_progress)
        self.view_change = ViewChange(self.place, self.order, self.intake, self.replica)
        self.used_ms: int | None = None
        self._listeners = context.listeners
        self._alarm: asyncio.TimerHandle | None = None
        self._alarm_ms = self._ticked_ms = 0
        self._hold_ms: int | None = 0
        self._is_closed = False

    @property
    def record(self) -> ServiceRecord:
        return self.place.record

    @property
    def head(self) -> ServiceHead:
        """The latest agreed head (summary of the state) that this member has reached."""
        return self.replica.head

    @property
    def program(self) -> ServiceProgram:
        return self.replica.program

    @property
    def history(self) -> ServiceHistory:
        return self.replica.history

    def why_halted(self) -> str:
        return self.intake.why_halted()

    def changed(self, record: ServiceRecord, turn: Turn) -> None:
        is_next_term = record.term != self.record.term  # a term is the period of one leader
        has_other_gateways = record.terms.gateways != self.record.terms.gateways
        self.place.record = record
        if has_other_gateways:
            self.intake.drop_refused()
        if is_next_term:
            self.order.enter(turn)
            self.view_change.enter()
            self.intake.enter()
        self.make_progress(turn)

    def make_progress(self, turn: Turn) -> None:
        """Do all pending work. Errors are contained, so that a bad slot cannot block a view change or the caller."""
        if not self._is_closed:
            self._wake_in(BUSY_MS)
            self._node.attempt(self.record.service, self._move_slots, turn)
            self._node.attempt(self.record.service, self._run_timers, turn)

    def _move_slots(self, turn: Turn) -> None:
        self._commit(turn)
        self.upload_intake.make_progress(turn)
        if self.order.make_progress(turn):
            self._commit(turn)
            self.order.make_progress(turn)

    def _run_timers(self, turn: Turn) -> None:
        now = self._node.now()
        self.intake.pass_on(turn)
        if now - self._ticked_ms >= BUSY_MS:
            self._ticked_ms = now
            self._tick(turn)
        self.view_change.make_progress(turn)
        if (tick_ms := self.order.tick_in_ms()) is not None and tick_ms > 0:
            self._wake_in(tick_ms)

    def _commit(self, turn: Turn) -> None:
        for entry in self.replica.advance(self.order.held, turn):
            self.used_ms = self._node.now()
            self.intake.served(entry, turn)
            for listener in self._listeners:
                self._node.attempt(entry.head.service, lambda part: listener(self, entry, part), turn)  # noqa: B023

    def _tick(self, turn: Turn) -> None:
        self.intake.tick(turn)
        self.order.tick(turn)
        self.view_change.tick(turn)
        is_running = self.replica.is_running or self.replica.is_running_draft
        release = self.program.release(self.head)
        if release is not None and release.is_native:
            if self._hold_ms is not None and self._node.now() >= self._hold_ms:
                self._hold_ms = None
                self._node.spawn_contained(self.record.service, self._hold_packages(release))
        elif self.used_ms is not None and self._node.now() - self.used_ms > ASLEEP_MS and not is_running:
            self.used_ms = None
            self._node.spawn_contained(self.record.service, self.program.runner.close())

    async def _hold_packages(self, release: Release) -> None:
        """Make the runner keep the release's packages, even if no request follows a restart. No app is started."""
        try:
            with suppress(QuorateError):  # the next request reports the error
                if not self._is_closed:
                    await self.program.runner.trial(release, self.program.pieces)
        finally:
            self._hold_ms = self._node.now() + HOLD_AGAIN_MS

    def _wake_in(self, delay_ms: int) -> None:
        due_ms = self._node.now() + delay_ms
        if self._alarm is None or due_ms < self._alarm_ms:
            if self._alarm is not None:
                self._alarm.cancel()
            self._alarm = asyncio.get_running_loop().call_later(delay_ms / 1000, self._on_alarm)
            self._alarm_ms = due_ms

    def _on_alarm(self) -> None:
        self._alarm = None
        is_busy = self.order.is_awake or self.intake.waiting or self.replica.is_behind or self.view_change.is_under_way
        is_busy = is_busy or bool(self.upload_intake.under_way)
        if is_busy or self._node.now() - self._ticked_ms >= IDLE_MS or self.order.is_tick_near(IDLE_MS):
            self._node.put(self.make_progress)
        else:
            self._wake_in(max(1, self._ticked_ms + IDLE_MS - self._node.now()))

    async def close(self) -> None:
        self._is_closed = True
        if self._alarm is not None:
            self._alarm.cancel()
        self.upload_intake.close()
        await self.replica.close()
