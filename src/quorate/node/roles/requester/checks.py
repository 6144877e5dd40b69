"""Keeps each user's open checks and distrust, and answers the `Review` of a job (`jobs/requester/checks.py`).

Only the distrust has a row of its own. The open checks follow from the saved jobs. Distrust is never shared between
users, because the author of a program can have any operator outvoted.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec

from quorate.jobs.requester.check_state import list_pending, read_check
from quorate.jobs.requester.state import Decided, JobEvent, JobState, Reviewed
from quorate.model.demands import Demands
from quorate.model.effects import Effect
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.retention.expiry_index import YEAR_DAYS
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.state_machines import Machines
from quorate.verify.check import user_checks
from quorate.verify.check.counting import Check, Verdict, judge
from quorate.verify.check.user_checks import UserChecks

ROWS = "distrust"
BATCH_RUNS_MIN = 3
"""A job's batch counts as under way while so many runs of its other checks have started."""

_Batch = tuple[NodeId, bytes, Demands]
"""A node is not told which jobs form a batch. It takes those that share their user, program and demands."""


class _Distrust(msgspec.Struct, frozen=True):
    """For how many more of the user's checks each operator is distrusted."""

    checks_left: dict[str, int]


class _Work(msgspec.Struct, frozen=True):
    """The providers that owe one check a claim, and those of them that have started. A check that `is_stuck` cannot
    end until sleepers return."""

    batch: _Batch
    is_stuck: bool
    pending: tuple[NodeId, ...]
    running: tuple[NodeId, ...]


class Checks:
    def __init__(self, node: Node, jobs: Machines[JobState, JobEvent, Effect], market: MarketState) -> None:
        self._node = node
        self._market = market
        self._jobs = jobs
        node.keep(ROWS, lambda key, turn: None, self._restore)  # the jobs are restored before this
        self._users: dict[NodeId, UserChecks] = {}
        self._work: dict[bytes, _Work] = {}
        self._loads = Counter[NodeId]()
        self._running = Counter[NodeId]()
        self._busy = Counter[_Batch]()
        self._scanned: dict[NodeId, bool] = {}
        """The users whose held results are known to be still held, so that a review need not scan all open checks."""

    def _restore(self, turn: Turn) -> None:
        """Reopen the checks in the order of their first claims."""
        jobs = self._jobs.live.values()
        opened = ((state, check) for state in jobs if state.stage == "round" and (check := read_check(state)))
        for state, check in sorted(opened, key=lambda pair: _find_lead_ms(pair[0])):
            user = state.value.core.requester
            known = self._get(user)
            # A job saves new distrust only at its next review, which a crash may have prevented.
            check = msgspec.structs.replace(check, distrusted=check.distrusted | known.distrusted)
            self._users[user] = msgspec.structs.replace(known, open={**known.open, state.job_id: check})

    def review(self, state: JobState, turn: Turn) -> None:
        """Update the job's check. End all checks of its user that are final, and let this one go on if it is not."""
        job, user = state.job_id, state.value.core.requester
        known = self._get(user)
        if check := read_check(state):
            known, verdicts = self._update(user, job, check, turn)
            for decided, verdict in verdicts.items():
                self._jobs.step(decided, Decided(verdict), turn)
            if job in verdicts:
                return
        event = Reviewed(
            distrusted=known.open[job].distrusted if check else known.distrusted,
            heard=self._node.heard,
            is_absent=self._is_absent,
            loads=self._loads,
            running=self._running,
            count_slots=self._count_slots,
            has_other_work=self._busy[_find_batch(state)] - _count_busy(self._work.get(job)) >= BATCH_RUNS_MIN,
        )
        self._jobs.step(job, event, turn)

    def _update(self, user: NodeId, job: bytes, check: Check, turn: Turn) -> tuple[UserChecks, dict[bytes, Verdict]]:
        """Record the check. Only a new verdict or the end of a check can release a result."""
        known = self._get(user)
        before = known.open.get(job)
        is_same = before and before == msgspec.structs.replace(check, distrusted=check.distrusted | before.distrusted)
        if not is_same:
            known = user_checks.record(known, job, check)
            self._put(user, known, turn)
        if (is_same and user in self._scanned) or not judge(known.open[job]):
            return known, {}
        known, verdicts = user_checks.release(known)
        if verdicts:
            self._put(user, known, turn)
        else:
            turn.put(self._scanned, user, True)
        return known, verdicts

    def note_state(self, state: JobState, turn: Turn) -> None:
        """Count the job's assignments, and close its check if it has ended without a verdict."""
        if not state.check:
            return
        job, user = state.job_id, state.value.core.requester
        before, after = self._work.get(job), _describe_work(state)
        if before != after:
            self._replace_work(job, after)
            turn.undoing.append(lambda: self._replace_work(job, before))
        if state.stage != "round" and (known := self._users.get(user)) and job in known.open:
            close = user_checks.cancel if state.ending == "cancelled" else user_checks.give_up
            self._put(user, close(known, job), turn)

    def _replace_work(self, job: bytes, after: _Work | None) -> None:
        for work, sign in ((self._work.pop(job, None), -1), (after, 1)):
            if work is not None:
                _add(self._loads, work.pending, sign)
                _add(self._running, work.running, sign)
                _add(self._busy, (work.batch,), sign * _count_busy(work))
        if after is not None:
            self._work[job] = after

    def _is_absent(self, provider: NodeId) -> bool:
        """A provider without a valid offer may be online, but takes no new work."""
        presence = self._node.presence
        return (
            bool(presence.absence(provider)) or presence.is_withdrawing(provider) or provider in self._market.sleepers
        )

    def _count_slots(self, provider: NodeId) -> int:
        offer, _ = self._market.about(provider)
        return offer.slots if offer else 1

    def _get(self, user: NodeId) -> UserChecks:
        if known := self._users.get(user):
            return known
        row = self._node.expiry_index.rows.load(ROWS, user)
        return UserChecks(distrusted_until=unpack(row, _Distrust).checks_left if row else {})

    def _put(self, user: NodeId, known: UserChecks, turn: Turn) -> None:
        if (distrust := _select_distrust(known)) != _select_distrust(self._get(user)):
            self._node.expiry_index.rows.put(ROWS, user, pack(distrust))
            self._node.expiry_index.use([(ROWS, user)], YEAR_DAYS)
            turn.saves_side_rows = True
        if len(known.open) < len(self._get(user).open):
            turn.drop(self._scanned, user)
        if known.open:
            turn.put(self._users, user, known)
        else:
            turn.drop(self._users, user)


def _select_distrust(known: UserChecks) -> _Distrust:
    return _Distrust({name: end - known.begun for name, end in known.distrusted_until.items() if end > known.begun})


def _find_lead_ms(state: JobState) -> int:
    return min(slot.opened_ms for slot in state.current.slots if slot.opening)


def _find_batch(state: JobState) -> _Batch:
    core = state.value.core
    return core.requester, core.program.digest, core.demands


def _describe_work(state: JobState) -> _Work | None:
    if not state.check or state.stage not in ("escrow", "wraps", "round"):
        return None
    pending = list_pending(state) if state.rounds else []
    return _Work(
        batch=_find_batch(state),
        is_stuck=bool(state.check.awaited),
        pending=tuple(slot.member for slot in pending),
        running=tuple(slot.member for slot in pending if slot.started_ms and not slot.away_ms),
    )


def _count_busy(work: _Work | None) -> int:
    """One check that is stuck delays its batch whatever the others do."""
    return len(work.running) + BATCH_RUNS_MIN * work.is_stuck if work else 0


def _add[Key](counts: Counter[Key], keys: Iterable[Key], amount: int) -> None:
    for key in keys:
        counts[key] += amount
        if not counts[key]:
            del counts[key]
