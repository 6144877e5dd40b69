"""Decides which bills a voting replica ("seat") proposes and signs, and how many read replicas a service needs.

A replica signs only what it has observed itself. Three must sign, so one malicious member cannot raise a bill. A bill
may defer only the last minutes' fuel, as unbilled work counts towards the daily limit (docs/adr/services.md).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence
from typing import NamedTuple

from quorate.hosting.money import can_work
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_bill import MemberTally, ServiceBill
from quorate.model.services.service_slot import ServiceHead
from quorate.model.units import HOUR_MS, MIB, Millis, NodeId

BILL_MS = HOUR_MS  # the regular interval between bills
LOOK_MS, TALLY_MS = 15_000, 60_000
"""A member reports its load every `LOOK_MS`. While idle, it only sends a heartbeat every `TALLY_MS`."""
SILENCE_MS = 5 * TALLY_MS // 2  # a member without a heartbeat for longer counts as absent
TURN_MS = 2 * LOOK_MS
"""The leader proposes a bill first. Each further voting replica waits this much longer."""
OVERDUE_MS = 600_000
"""If a bill is overdue this long, the replicas disagree about who was absent, and it then lists nobody as absent."""
CLOCKS_MS = 5_000  # the allowed difference between clocks
FUEL_LOOKS = 8
"""A bill must include at least the fuel that the replica observed this many ticks ago."""

UP_PER_MILLE, UP_MS = 700, 30_000  # this load for this long adds read replicas
DOWN_PER_MILLE, DOWN_MS = 300, 300_000  # less load for this long removes some
AIM_PER_MILLE = 500


class BillWatch:
    """What the replica `own` has observed since the last bill. It is not saved, so a restart forgets all absences."""

    def __init__(self, own: NodeId, record: ServiceRecord, now_ms: int) -> None:
        self.record, self._own = record, own
        self._heard = dict.fromkeys(record.members, now_ms)
        self._loads: dict[NodeId, LoadSample] = {}
        self._samples: list[LoadSample] = []
        self._absent_ms = Counter[NodeId]()
        self._ticked_ms = now_ms
        self._watched_ms = 0
        self._due_ms: int | None = None
        self._has_newcomer = False
        self._fuels = deque[int](maxlen=FUEL_LOOKS)
        self._lacks_copies = False

    def follow(self, record: ServiceRecord, now_ms: int) -> None:
        before, self.record = self.record, record
        is_billed = record.meter.bills != before.meter.bills
        if record.members != before.members:
            self._heard = {member: self._heard.get(member, now_ms) for member in record.members}
            self._samples = []
            self._has_newcomer |= record.seats != before.seats or not set(record.members) <= set(before.members)
        if is_billed:
            self._absent_ms = Counter()
            self._watched_ms = 0
            self._due_ms = None
            self._has_newcomer = False
        # If the ledger could not add enough read replicas, request them again only with the next regular bill.
        if is_billed or record.terms != before.terms:
            self._lacks_copies = is_billed and self._copies(now_ms) > len(record.copies)

    def hear(self, member: NodeId, tally: MemberTally, now_ms: int) -> None:
        """Record a member's heartbeat, unless that member lacks messages that the last bill already covered."""
        if member in self._heard and tally.count >= self.record.meter.count:
            self._heard[member], self._loads[member] = now_ms, LoadSample(now_ms, tally.load_per_mille)

    def tick(self, now_ms: int, fuel: int = 0) -> None:
        """Call this every `LOOK_MS`, with the fuel that the service has used up to its latest agreed state."""
        if self.record.status != "ended":  # after the end, replicas that lag would never catch up
            self._fuels.append(fuel)
        passed, self._ticked_ms = min(max(0, now_ms - self._ticked_ms), TALLY_MS), now_ms
        self._watched_ms += passed
        silent = self._silent(now_ms)
        there = self._heard.keys() - silent
        self._absent_ms.update(dict.fromkeys(silent, passed))
        loads = (self._loads.get(member) for member in there)
        busy = sum(load.per_mille for load in loads if load and now_ms - load.time_ms <= 2 * LOOK_MS)
        self._samples = [*recent([*self._samples, LoadSample(now_ms, busy // max(1, len(there)))])]
        self._due_ms = (self._due_ms or now_ms) if self._is_due(now_ms) else None

    def _is_due(self, now_ms: int) -> bool:
        record, copies = self.record, self._copies(now_ms)
        is_change = copies < len(record.copies) or (copies > len(record.copies) and not self._lacks_copies)
        return is_change or self._has_newcomer or record.status == "ended" or now_ms >= record.meter.until_ms + BILL_MS

    def is_own_turn(self, now_ms: int) -> bool:
        seated = [seat.member for seat in self.record.seats]
        place = (seated.index(self._own) - seated.index(self.record.leader)) % len(seated)
        return self._due_ms is not None and now_ms >= self._due_ms + place * TURN_MS

    def proposal(self, head: ServiceHead, stored_bytes: int, now_ms: int) -> ServiceBill:
        record = self.record
        return ServiceBill(
            service=record.service,
            number=record.meter.bills + 1,
            until_ms=Millis(now_ms),
            count=head.count,
            fuel=head.fuel,
            minutes=head.minutes,
            stored_bytes=stored_bytes,
            missing=() if self._is_overdue(now_ms) else tuple(sorted(self._find_absent(quarters=2))),
            copies=self._copies(now_ms),
        )

    def why_unfair(self, bill: ServiceBill, head: ServiceHead, stored_bytes: int, now_ms: int) -> str:
        """Return why this replica refuses to sign the bill, or "". `head` must be agreed."""
        record, missing = self.record, set(bill.missing)
        present, wanted = len(record.copies), self._copies(now_ms)
        checks = {
            "it is not the next bill": (bill.service, bill.number) != (record.service, record.meter.bills + 1),
            "it charges for more work than was done": bill.count > head.count
            or bill.fuel > head.fuel
            or bill.minutes > head.minutes,
            "it charges for time in the future": bill.until_ms > now_ms + CLOCKS_MS,
            "it defers time to the next bill": bill.until_ms < now_ms - TURN_MS or bill.minutes + 2 < head.minutes,
            "it defers fuel to the next bill": len(self._fuels) == FUEL_LOOKS and bill.fuel < self._fuels[0],
            "it charges for the wrong amount of storage": not stored_bytes // 2 - MIB
            <= bill.stored_bytes
            <= max(stored_bytes, MIB),
            "it omits a member that was present": not missing <= self._find_absent(quarters=1),
            "it pays a member that was absent": not self._is_overdue(now_ms)
            and not self._find_absent(quarters=3) <= missing,
            "its number of read replicas does not match the load": not min(present, wanted)
            <= bill.copies
            <= max(present, wanted),
        }
        return next((reason for reason, applies in checks.items() if applies), "")

    def _find_absent(self, quarters: int) -> set[NodeId]:
        """Return the members that were silent for more than `quarters` / 4 of the observed time."""
        if not self._watched_ms:
            return self._silent(self._ticked_ms)
        return {one for one in self.record.members if 4 * self._absent_ms[one] > quarters * self._watched_ms}

    def _silent(self, now_ms: int) -> set[NodeId]:
        return {member for member, heard in self._heard.items() if member != self._own and now_ms - heard > SILENCE_MS}

    def _is_overdue(self, now_ms: int) -> bool:
        return self._due_ms is not None and now_ms >= self._due_ms + OVERDUE_MS

    def _copies(self, now_ms: int) -> int:
        return wanted_copies(self.record, self._samples) if can_work(self.record, now_ms) else 0


# The autoscaler (docs/adr/services.md). The load is the members' average utilization by reads. Each change aims at 50
# %, which is far from both thresholds, so the number of read replicas does not oscillate.


class LoadSample(NamedTuple):
    time_ms: int
    per_mille: int  # the load, in thousandths


def wanted_copies(record: ServiceRecord, samples: Sequence[LoadSample]) -> int:
    """Return the desired number of read replicas. `samples` date from the last change of members, oldest first."""
    seats, copies = len(record.seats), len(record.copies)
    lately, long = _list_loads(samples, UP_MS), _list_loads(samples, DOWN_MS)
    if lately and min(lately) >= UP_PER_MILLE:
        copies = _readers_for(min(lately), seats + copies) - seats
    elif long and max(long) < DOWN_PER_MILLE:
        copies = min(copies - 1, _readers_for(max(long), seats + copies) - seats)
    return min(max(copies, record.terms.copies_min), record.terms.copies_max)


def recent(samples: Sequence[LoadSample], span_ms: int = DOWN_MS) -> Sequence[LoadSample]:
    """Return the fewest recent samples that cover the span, or all samples if they do not cover it."""
    old = sum(sample.time_ms <= samples[-1].time_ms - span_ms for sample in samples)
    return samples[max(0, old - 1) :]


def _list_loads(samples: Sequence[LoadSample], span_ms: int) -> list[int]:
    """Return the loads within the span, or an empty list until the samples cover all of it."""
    found = recent(samples, span_ms)
    return [sample.per_mille for sample in found] if found and found[-1].time_ms - found[0].time_ms >= span_ms else []


def _readers_for(per_mille: int, readers: int) -> int:
    return -(-per_mille * readers // AIM_PER_MILLE)
