"""Records each job that a provider has accepted, with its outcome and pay, for the provider's operator.

The provider's own state for a job (a *lease*) cannot serve for this. It is deleted after two days, has no order and no
duration, and ignores a payment that follows its end, such as the attempt fee of a cancelled run. A record is written
when its lease is saved anyway, when the ledger reports on its job, and once a minute while its program runs.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import get_args

from msgspec.structs import replace

from quorate.jobs.member.state import LeaseState
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.responses.earnings_views import UNPAID, EarningsView, WorkOutcome, WorkTotal, WorkView
from quorate.model.settlement import Settlement
from quorate.model.units import Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node

RUNS_KEPT = 5_000
"""Older runs are only counted in the totals."""
DETAIL_CHARACTERS_MAX = 200
SAVE_EVERY_MS = 60_000
"""A machine that is switched off during a run forgets at most this much of the run's time."""
RUN_ROWS = "work"
TOTAL_ROWS = "work_total"


class WorkHistory:
    """The latest runs by their agreements, and the totals of older ones. `live` are the leases that have not ended."""

    def __init__(self, node: Node, live: Mapping[bytes, LeaseState]) -> None:
        self._node = node
        self._live = live
        stored = ((key, unpack(row, WorkView)) for key, row in node.ports.store.scan(RUN_ROWS))
        self._runs = dict(sorted(stored, key=lambda item: item[1].number))
        self._older = {key.decode(): unpack(row, WorkTotal) for key, row in node.ports.store.scan(TOTAL_ROWS)}
        self._number = max((run.number for run in self._runs.values()), default=0)
        self._began: dict[bytes, tuple[int, bool]] = {}
        """For each program that may be running, since when, and whether it is known to have left the queue."""
        self._alarm = node.alarm("work history", self._save_durations)

    def note_state(self, key: bytes, state: LeaseState, turn: Turn) -> None:
        """Record a new state of a lease."""
        if key not in self._runs:
            if state.stage in ("new", "done"):  # Anyone can send an assignment, so only an accepted one counts.
                return
            self._number += 1
            self._save(key, WorkView(self._number, state.terms.job.hex(), self._node.now()), turn)
            self._drop_oldest(turn)
        run = self._measure(key, state, turn)
        if state.stage == "done" and run.outcome == "open":
            run = replace(run, outcome=_find_unsettled_outcome(state), detail=state.refusal[:DETAIL_CHARACTERS_MAX])
        self._save(key, run, turn)

    def _measure(self, key: bytes, state: LeaseState, turn: Turn) -> WorkView:
        """Return the lease's record, with the time of its program added if that has just stopped."""
        run = self._runs[key]
        began_ms, has_started = self._began.get(key, (0, False))
        if state.stage in ("running", "proving"):
            if not began_ms or (state.started and not has_started):
                turn.put(self._began, key, (self._node.now(), state.started))
            if state.started and not self._alarm.is_set:
                self._alarm.set(Millis(self._node.now() + SAVE_EVERY_MS))
            return run
        turn.drop(self._began, key)
        if has_started:
            return self._add_time_since(run, began_ms)
        if began_ms and state.body is not None:
            # A short program ends before its start is reported. Its processor time excludes the wait for a slot.
            return self._add_time_since(run, max(began_ms, self._node.now() - state.body.cpu_bucket_ms))
        return run

    def _add_time_since(self, run: WorkView, began_ms: int) -> WorkView:
        return replace(run, duration_ms=run.duration_ms + max(0, self._node.now() - began_ms))

    def _measure_running(self) -> dict[bytes, WorkView]:
        """Return the records of the programs that are running, with their times up to now."""
        running = ((key, began_ms) for key, (began_ms, has_started) in self._began.items() if has_started)
        return {key: self._add_time_since(self._runs[key], began_ms) for key, began_ms in running}

    def _save_durations(self, _: bytes, turn: Turn) -> None:
        for key, run in self._measure_running().items():
            self._save(key, run, turn)
            turn.put(self._began, key, (self._node.now(), True))
            self._alarm.set(Millis(self._node.now() + SAVE_EVERY_MS))

    def note_settlement(self, settlement: Settlement, turn: Turn) -> None:
        """Record how the ledger has settled a job. It may report that more than once."""
        run = self._runs.get(settlement.agreement)
        if run is None:
            return
        own = self._node.node_id
        pay = [paid for paid in settlement.payments if paid.account == own and paid.reason in ("price", "attempt")]
        conduct = {event.kind for event in settlement.reputation if event.account == own}
        outcome: WorkOutcome = "no_result"
        if any(paid.reason == "price" for paid in pay) or "agreed" in conduct:  # a payment of 0 is not listed
            outcome = "paid"
        elif pay:
            outcome = "attempt_fee"
        elif "dissented" in conduct:
            outcome = "outvoted"
        elif run.outcome in UNPAID:  # its part had ended before
            outcome = run.outcome
        elif settlement.accepted:
            outcome = "lost_place"
        elif settlement.cause == "cancel":
            outcome = "cancelled"
        pay_micro = sum(paid.amount_micro for paid in pay)
        self._save(settlement.agreement, replace(run, outcome=outcome, pay_micro=pay_micro), turn)

    def note_windows(self, opened: WindowsOpened, turn: Turn) -> None:
        """Record that a job is being cancelled. An order to stop is the same for that and for a replacement."""
        run = self._runs.get(opened.agreement)
        if run and opened.cause == "cancel" and run.outcome in ("open", "lost_place"):
            state = self._live.get(opened.agreement)
            if state is None or state.body is None:  # a commitment will still be paid
                self._save(opened.agreement, replace(run, outcome="cancelled"), turn)

    def note_bill(self, key: bytes, amount_micro: int, turn: Turn) -> None:
        """Record what a payment channel owes for a run."""
        if run := self._runs.get(key):
            self._save(key, replace(run, outcome="billed", pay_micro=run.pay_micro + amount_micro), turn)

    def _save(self, key: bytes, run: WorkView, turn: Turn) -> None:
        if run != self._runs.get(key):
            turn.put(self._runs, key, run)
            turn.save(RUN_ROWS, key, pack(run))

    def _drop_oldest(self, turn: Turn) -> None:
        """Move the oldest run that has ended into the totals, if there are too many."""
        if len(self._runs) <= RUNS_KEPT:
            return
        key = next((key for key in self._runs if key not in self._live), None)
        if key is None:
            return
        run = self._runs[key]
        total = _add(self._older.get(run.outcome), run)
        turn.drop(self._runs, key)
        turn.save(RUN_ROWS, key, None)
        turn.put(self._older, run.outcome, total)
        turn.save(TOTAL_ROWS, run.outcome.encode(), pack(total))

    def view(self, limit: int, cursor: int, *, only_unpaid: bool) -> EarningsView:
        """Return the totals, and up to `limit` runs from the number `cursor` downwards, or the newest if that is 0."""
        runs = self._runs | self._measure_running()
        sums = dict(self._older)
        for run in runs.values():
            sums[run.outcome] = _add(sums.get(run.outcome), run)
        totals = tuple(sums[outcome] for outcome in get_args(WorkOutcome) if outcome in sums)
        wanted = (run for run in runs.values() if not only_unpaid or run.outcome in (*UNPAID, "attempt_fee"))
        listed = sorted((run for run in wanted if not cursor or run.number <= cursor), key=lambda run: -run.number)
        return EarningsView(
            node=self._node.node_id.hex(),
            earned_micro=sum(total.pay_micro for total in totals if total.outcome != "billed"),
            billed_micro=sum(total.pay_micro for total in totals if total.outcome == "billed"),
            unpaid_runs=sum(total.runs for total in totals if total.outcome in UNPAID),
            unpaid_ms=sum(total.duration_ms for total in totals if total.outcome in UNPAID),
            totals=totals,
            runs=tuple(listed[:limit]),
            next=listed[limit].number if len(listed) > limit else 0,
        )


def _find_unsettled_outcome(state: LeaseState) -> WorkOutcome:
    """Return the outcome of a lease that has ended without a settlement. One that arrives later replaces it."""
    if state.refusal:
        return "gave_up"
    if state.terms.channel:
        return "cancelled"
    # With a result, a lease ends so only if the provider was away until the ledger had forgotten the agreement.
    return "lost_place" if state.body is None else "unknown"


def _add(total: WorkTotal | None, run: WorkView) -> WorkTotal:
    total = total or WorkTotal(run.outcome)
    return WorkTotal(run.outcome, total.runs + 1, total.duration_ms + run.duration_ms, total.pay_micro + run.pay_micro)
