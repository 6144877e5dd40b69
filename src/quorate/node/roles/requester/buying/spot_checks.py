"""Stores the outcomes of clients' spot checks (`client/submission/spot_checks.py`), and which results they discredit.
Each requester has its own marks, which are separate rows because a settled job never changes."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import InvalidField
from quorate.jobs.requester.state import JobState
from quorate.model.responses.views import SpotMark
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.retention.expiry_index import YEAR_DAYS
from quorate.node.roles.requester.buying.local_reputation import LocalReputation
from quorate.verify.methods import method_of

FINDINGS, RECORDS = "spot_finding", "spot_record"
SPANS_MAX = 16  # the most `doubted` time spans of one operator; beyond that, the first two are merged


class _Record(msgspec.Struct, frozen=True):
    """The spot checks of one operator. `right_ms` is the submission time of its last job that passed. Jobs that were
    submitted in a `doubted` span, from a passed job until the discovery of a wrong one, are suspect."""

    right_ms: int = 0
    doubted: tuple[tuple[int, int], ...] = ()

    def after_wrong(self, submitted_ms: int, now_ms: int) -> _Record:
        """Add the span of a wrong job. If a later job passed, the span's start is unknown, so it begins at 0."""
        spans = sorted((*self.doubted, (self.right_ms if self.right_ms < submitted_ms else 0, now_ms)))
        if len(spans) > SPANS_MAX:
            spans[:2] = [(spans[0][0], max(spans[0][1], spans[1][1]))]
        return _Record(self.right_ms, tuple(spans))


class SpotMarks:
    def __init__(self, node: Node, experience: LocalReputation) -> None:
        self._node = node
        self._experience = experience
        self._rows = node.expiry_index.rows

    def of(self, state: JobState) -> SpotMark:
        if not _is_checkable(state):
            return ""
        if finding := self._rows.load(FINDINGS, state.job_id):
            return "right" if finding == b"right" else "wrong"
        spans = self._load_record(state).doubted
        return "doubted" if any(start <= state.submitted_ms <= end for start, end in spans) else ""

    def note(self, state: JobState, is_right: bool, refuters: Sequence[str], is_of_owner: bool, turn: Turn) -> None:
        """Record a job's first spot check. A tenant's report is unverified, so it does not lower the reputation. If
        other operators are the `refuters`, they may collude, so it counts like a vote."""
        if not _is_checkable(state):
            raise InvalidField(
                "this job has no result with proof spot, so it cannot be spot-checked",
                field="job",
                fix="report only jobs that were spot-checked",
            )
        if self._rows.load(FINDINGS, state.job_id):
            return
        record = self._load_record(state)
        if is_right:
            record = _Record(max(record.right_ms, state.submitted_ms), record.doubted)
        else:
            record = record.after_wrong(state.submitted_ms, self._node.now())
        self._rows.put(FINDINGS, state.job_id, b"right" if is_right else b"wrong")
        self._rows.put(RECORDS, _key(state), pack(record))
        self._node.expiry_index.use([(FINDINGS, state.job_id), (RECORDS, _key(state))], YEAR_DAYS)
        turn.saves_side_rows = True
        if is_of_owner and not is_right and refuters:
            self._experience.record_dissent(state.only_operator, state.value.core, refuters, turn)
        elif is_of_owner and not is_right:
            self._experience.learn(state.only_operator, state.value.core.program.kind, "wrong", turn)

    def _load_record(self, state: JobState) -> _Record:
        row = self._rows.load(RECORDS, _key(state))
        return unpack(row, _Record) if row else _Record()


def _is_checkable(state: JobState) -> bool:
    return method_of(state.value.core.proof).is_checked_by_owner and bool(state.only_operator)


def _key(state: JobState) -> bytes:
    return digest("spot record", state.job.signer, state.only_operator.encode())
