"""Keeps a wrong clock out of the ledger. Block times never decrease, so one block that is dated days ahead makes every
offer and order look expired for days.

A *leap* is a forward jump of the clock that elapsed time cannot explain, at startup or while running. The replica then
makes no block until the clock is set back, or one of these confirms the new time:

- the kernel: the machine has been up for that long, or a time server sets its clock;
- the clocks of most machines of the network, unless all members are on this machine;
- the operator, with `quorate ledger confirm-clock`.

Members are notified by an unsolicited `not_now` response with the cause, and by an empty one when it is resolved.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

import msgspec

from quorate.jobs.ledger_refusals import describe_clock_jump, describe_clock_lag
from quorate.messaging.envelopes import Outgoing
from quorate.model.transaction import NOT_NOW, Answer
from quorate.model.units import CLOCK_SKEW_MS_MAX, DIGEST_BYTES, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.ports import KernelTime

log = logging.getLogger("quorate.node")

LEAP_MS = 2 * CLOCK_SKEW_MS_MAX
"""The largest tolerated jump. Orders are valid for this long, so a ledger that is less far ahead still accepts them."""
MARK_MS = LEAP_MS // 2
"""How often the time is saved, so that restarting an idle ledger does not look like a leap."""
NOTIFY_MS = 1_000
_ROW = ("clock_mark", b"time")


class _Mark(msgspec.Struct, frozen=True):
    """The last trusted time, with the kernel's boot id and uptime at that moment."""

    time_ms: int
    boot: bytes
    up_ms: int


def silent_kernel() -> KernelTime:
    return KernelTime(boot=b"", up_ms=0, served_ms=0)


class ClockGuard:
    """Detects clock leaps. `ledger_ms` returns the time of the newest block. `trouble` is why the ledger accepts no
    work, or "". `holds` is false for a replica that does not date blocks alone, and so never pauses after a leap.
    `is_alone` means that all members share this machine's clock."""

    def __init__(self, node: Node, ledger_ms: Callable[[], int], kernel: Callable[[], KernelTime]) -> None:
        self._node = node
        self._clock = node.ports.clock
        self._ledger_ms = ledger_ms
        self._kernel = kernel
        row = node.ports.store.load(*_ROW)
        # A new ledger, or one from an earlier release, has no mark. Its downtime is unknown, so trust the clock.
        self._mark = unpack(row, _Mark) if row else _Mark(0, b"", 0)
        self._trusted_ms = self._mark.time_ms or self._clock.now_ms()
        self._trusted_at_ms = self._clock.monotonic_ms()
        self._next_check = node.alarm("clock", self._remind)
        self.holds = True
        self.is_alone = False
        self.leap_ms = 0
        self.trouble = ""

    def poll(self, turn: Turn) -> Millis | None:
        """Return the time for a new block, or None after a leap. Call this in every turn."""
        now_ms = self._clock.now_ms()
        passed_ms = self._clock.monotonic_ms() - self._trusted_at_ms
        leap_ms = now_ms - max(self._trusted_ms + passed_ms, self._ledger_ms())
        self.leap_ms = leap_ms if self.holds and leap_ms > LEAP_MS and not self._is_vouched_for(now_ms) else 0
        if not self.leap_ms and now_ms >= self._trusted_ms:
            self._trust(now_ms, turn)
        behind_ms = self._ledger_ms() - now_ms
        trouble = (
            describe_clock_jump(leap_ms)
            if self.leap_ms
            else describe_clock_lag(behind_ms)
            if behind_ms > LEAP_MS
            else ""
        )
        has_changed, self.trouble = bool(trouble) != bool(self.trouble), trouble
        if has_changed:
            log.warning("the ledger %s", f"accepts no work: {trouble}" if trouble else "has resumed")
            self._notify_all(turn)
        elif trouble:  # otherwise a peer that gets a response would assume that the ledger is ready
            self._notify({message.to for message in (*turn.now, *turn.later)} & self._node.members.ids, turn)
        if has_changed or not self._next_check.is_set:
            self._next_check.set(Millis(self._node.now() + (NOTIFY_MS if trouble else MARK_MS)))
        return None if self.leap_ms else now_ms

    def confirm(self, turn: Turn) -> None:
        """Trust the current time, because the operator has confirmed it."""
        self._trust(self._clock.now_ms(), turn)

    def _trust(self, now_ms: int, turn: Turn) -> None:
        self._trusted_ms = now_ms
        self._trusted_at_ms = self._clock.monotonic_ms()
        if abs(now_ms - self._mark.time_ms) >= MARK_MS and not self._node.disk.lack:
            kernel = self._kernel()
            self._mark = _Mark(now_ms, kernel.boot, kernel.up_ms)
            turn.save(*_ROW, pack(self._mark))

    def _is_vouched_for(self, now_ms: int) -> bool:
        kernel, mark, node = self._kernel(), self._mark, self._node
        if kernel.boot and kernel.boot == mark.boot and now_ms - mark.time_ms <= kernel.up_ms - mark.up_ms + LEAP_MS:
            return True
        if kernel.served_ms and abs(kernel.served_ms - now_ms) <= CLOCK_SKEW_MS_MAX:
            return True
        if self.is_alone:
            return False
        # A founder's node shares its machine, and so its clock, with a replica of the ledger.
        others = {one.account for one in node.members.all() if not one.removed_ms and not one.is_user}
        others -= {node.node_id, node.genesis.joining.authority, *node.genesis.joining.governors}
        agreeing = len(others & node.clocks.agreeing(now_ms))
        return agreeing > 0 and 2 * (agreeing + 1) > len(others) + 1

    def _remind(self, _: bytes, turn: Turn) -> None:
        """Repeat the notification. The end of this turn also checks the clock again."""
        if self.trouble:
            self._notify_all(turn)

    def _notify_all(self, turn: Turn) -> None:
        self._notify(self._node.peers(), turn)

    def _notify(self, peers: Iterable[NodeId], turn: Turn) -> None:
        """Send `trouble` to these peers, before all other messages of this turn."""
        nothing = Digest(bytes(DIGEST_BYTES))
        for peer in sorted(peers):
            notice = Outgoing(peer, Answer(self._node.network, nothing, NOT_NOW, self.trouble, peer))
            if notice not in turn.now:
                turn.now.insert(0, notice)
