"""Keeps a wrong clock out of the ledger. The time of blocks never goes back, so one block that is dated days ahead
makes every offer and order look expired for days.

A clock has leapt if it reads later than this replica can account for: at a start, or while it runs. The replica then
makes no block until the clock is set back, or one of these vouches for it:

* the kernel: the machine has been up for that long, or a time server sets its clock;
* the clocks of most machines of the network, unless all its members are on this one;
* the operator, with `quorate ledger confirm-clock`.

Members learn the cause from a `not_now` answer that nobody has asked for. An empty one ends it.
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
"""Orders are valid for so long, so a ledger that is less ahead still takes them."""
MARK_MS = LEAP_MS // 2
"""How often the time is saved, so that the start of a quiet ledger is no leap."""
TELL_MS = 1_000
_ROW = ("clock_mark", b"time")


class _Mark(msgspec.Struct, frozen=True):
    """A time that was believed, and what the kernel said then."""

    time_ms: int
    boot: bytes
    up_ms: int


def silent_kernel() -> KernelTime:
    return KernelTime(boot=b"", up_ms=0, served_ms=0)


class ClockGuard:
    """`ledger_ms` returns the time of the newest block. `trouble` says why the ledger takes no work, or is empty. A
    replica whose clock cannot date a block alone does not `hold` any.
    One that `is_alone` shares its clock with all members."""

    def __init__(self, node: Node, ledger_ms: Callable[[], int], kernel: Callable[[], KernelTime]) -> None:
        self._node = node
        self._clock = node.ports.clock
        self._ledger_ms = ledger_ms
        self._kernel = kernel
        row = node.ports.store.load(*_ROW)
        # Without a mark the ledger is new, or of a release that kept none. Nothing says then how long it was off.
        self._mark = unpack(row, _Mark) if row else _Mark(0, b"", 0)
        self._believed_ms = self._mark.time_ms or self._clock.now_ms()
        self._believed_at_ms = self._clock.monotonic_ms()
        self._next_look = node.alarm("clock", self._remind)
        self.holds = True
        self.is_alone = False
        self.leap_ms = 0
        self.trouble = ""

    def poll(self, turn: Turn) -> Millis | None:
        """The time for a block, or None after a leap. Call it in every turn."""
        now_ms = self._clock.now_ms()
        passed_ms = self._clock.monotonic_ms() - self._believed_at_ms
        leap_ms = now_ms - max(self._believed_ms + passed_ms, self._ledger_ms())
        self.leap_ms = leap_ms if self.holds and leap_ms > LEAP_MS and not self._is_vouched_for(now_ms) else 0
        if not self.leap_ms and now_ms >= self._believed_ms:
            self._believe(now_ms, turn)
        behind_ms = self._ledger_ms() - now_ms
        trouble = (
            describe_clock_jump(leap_ms)
            if self.leap_ms
            else describe_clock_lag(behind_ms)
            if behind_ms > LEAP_MS
            else ""
        )
        is_news, self.trouble = bool(trouble) != bool(self.trouble), trouble
        if is_news:
            log.warning("the ledger %s", f"accepts no work: {trouble}" if trouble else "has resumed")
            self._notify_all(turn)
        elif trouble:  # or a peer that gets an answer would take the ledger for ready
            self._notify({message.to for message in (*turn.now, *turn.later)} & self._node.members.ids, turn)
        if is_news or not self._next_look.is_set:
            self._next_look.set(Millis(self._node.now() + (TELL_MS if trouble else MARK_MS)))
        return None if self.leap_ms else now_ms

    def confirm(self, turn: Turn) -> None:
        """Takes the operator's word for the present time."""
        self._believe(self._clock.now_ms(), turn)

    def _believe(self, now_ms: int, turn: Turn) -> None:
        self._believed_ms = now_ms
        self._believed_at_ms = self._clock.monotonic_ms()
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
        """The end of this turn looks again."""
        if self.trouble:
            self._notify_all(turn)

    def _notify_all(self, turn: Turn) -> None:
        self._notify(self._node.peers(), turn)

    def _notify(self, peers: Iterable[NodeId], turn: Turn) -> None:
        """Sends the cause ahead of all else that these peers get in this turn."""
        nothing = Digest(bytes(DIGEST_BYTES))
        for peer in sorted(peers):
            notice = Outgoing(peer, Answer(self._node.network, nothing, NOT_NOW, self.trouble, peer))
            if notice not in turn.now:
                turn.now.insert(0, notice)
