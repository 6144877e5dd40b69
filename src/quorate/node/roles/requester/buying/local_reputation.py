"""Stores the node's own scores of operators (`market/local_reputation.py`). They never leave the node."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence

import msgspec

from quorate.execute.functions.added.names import find_model
from quorate.jobs.requester.absences import is_long_vote
from quorate.jobs.requester.state import JobState, Slot
from quorate.jobs.requester.timeouts import overstates_time
from quorate.market.local_reputation import GATE, Experience, Lesson, VoteHistory, is_dissent_proven, score_histories
from quorate.model.job import JobCore
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.retention.expiry_index import YEAR_DAYS
from quorate.verify.verdicts import count, vote_of

ROWS = "experience"  # the table of scores
HISTORIES = "vote_histories"


class _Saved(msgspec.Struct, frozen=True):
    operator: str
    kind: str
    experience: Experience
    accusers: tuple[str, ...] = ()
    """Up to release 0.8.0: like `outvoted_by`, but their votes have set the score to 0 all the same."""
    outvoted_by: tuple[str, ...] = ()
    """The operators that have outvoted this one, as long as they are too few to exclude it."""


class _Histories(msgspec.Struct, frozen=True):
    operators: dict[str, VoteHistory]


class LocalReputation:
    """The scores, with one row per operator and program kind. If honest members can get different results for a kind
    (`may_split`), the history of their votes is kept separately for each requester."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._known: dict[tuple[str, str], Experience] = {}
        self._accusers: dict[tuple[str, str], tuple[str, ...]] = {}
        self._absence_counted_ms: dict[NodeId, int] = {}

    def restore(self) -> None:
        for _, row in self._node.ports.store.scan(ROWS):
            saved = unpack(row, _Saved)
            self._known[saved.operator, saved.kind] = Experience() if saved.accusers else saved.experience
            self._accusers[saved.operator, saved.kind] = saved.accusers or saved.outvoted_by

    def score(self, operator: str, kind: str) -> int:
        """Return the operator's score, from 0 to 10,000. An unknown operator has 5,000."""
        known = self._known.get((operator, kind))
        return known.at(self._node.ports.clock.now_ms()) if known else Experience().score

    def learn(self, operator: str, kind: str, lesson: Lesson, turn: Turn) -> None:
        """Update the operator's score with something that this node or its owner has seen for itself."""
        after = self._known.get((operator, kind), Experience()).after(lesson, self._node.ports.clock.now_ms())
        self._save(operator, kind, after, () if lesson == "wrong" else self._accusers.get((operator, kind), ()), turn)

    def record_dissent(self, operator: str, core: JobCore, winners: Collection[str], turn: Turn) -> None:
        """Record that the `winners` have outvoted the operator. That changes its score only once it is proven, so that
        a minority of colluders cannot exclude an honest operator."""
        kind = core.program.kind
        accusers = {*self._accusers.get((operator, kind), ()), *winners}
        if is_dissent_proven(accusers, self._list_operators({operator, *accusers})):
            self.learn(operator, kind, "wrong", turn)
        else:
            self._save(operator, kind, self._known.get((operator, kind), Experience()), tuple(sorted(accusers)), turn)

    def _save(self, operator: str, kind: str, experience: Experience, accusers: tuple[str, ...], turn: Turn) -> None:
        turn.put(self._accusers, (operator, kind), accusers)
        turn.put(self._known, (operator, kind), experience)
        turn.save(ROWS, f"{kind} {operator}".encode(), pack(_Saved(operator, kind, experience, outvoted_by=accusers)))

    def load_scores(self, core: JobCore) -> Callable[[str], int]:
        """Return a function that gives an operator's score for this job."""
        histories = self._load_histories(core) if core.program.may_split else {}
        own = score_histories(histories, self._list_operators(histories), self._node.now()) if histories else {}

        def score(operator: str) -> int:
            shared = self.score(operator, core.program.kind)
            return shared if shared < GATE else own.get(operator, shared)

        return score

    def job_ended(self, state: JobState, turn: Turn) -> None:
        """Score a job's members, unless the user chose the operators and so could have one outvoted on purpose."""
        core = state.value.core
        lessons = [] if core.demands.operators else _list_lessons(state, self._should_count)
        if not core.program.may_split:
            winners = [*map(state.operator_of, state.current.tally.agreed)] if lessons and state.current.tally else []
            for operator, lesson in lessons:
                if lesson == "wrong":
                    self.record_dissent(operator, core, winners, turn)
                else:
                    self.learn(operator, core.program.kind, lesson, turn)
        elif lessons:
            self.record_vote(core, lessons, [operator for operator, lesson in lessons if lesson == "good"], turn)

    def record_vote(
        self, core: JobCore, lessons: Sequence[tuple[str, Lesson]], winners: Sequence[str], turn: Turn
    ) -> None:
        """Add one vote to the histories that the job's requester has for its kind of program."""
        histories = self._load_histories(core)
        for operator, lesson in lessons:
            histories[operator] = histories.get(operator, VoteHistory()).after(lesson, self._node.now(), winners)
        self._node.expiry_index.rows.put(HISTORIES, _build_key(core), pack(_Histories(histories)))
        self._node.expiry_index.use([(HISTORIES, _build_key(core))], YEAR_DAYS)
        turn.saves_side_rows = True

    def _list_operators(self, working: Iterable[str]) -> set[str]:
        """Return the operators of all providers that are members, awake or not, because colluders win when few are.

        A member with another role may provide too. It counts if its operator has a score, or is `working`.
        """
        working = {*working, *(operator for operator, _ in self._known)}
        present = (member for member in self._node.members.all() if not member.removed_ms)
        return {member.operator for member in present if member.role == "provider" or member.operator in working}

    def _should_count(self, slot: Slot, lesson: Lesson) -> bool:
        """Return whether a member's outcome affects its score. Jobs that it misses together count as one, so that a
        brief outage does not bar it for days. Its successes in that batch are ignored, or they could hide failures."""
        is_absent = slot.opening is None and not slot.refuted
        if slot.assigned_ms <= self._absence_counted_ms.get(slot.member, -1):
            return not is_absent and lesson != "good"
        if is_absent:
            self._absence_counted_ms[slot.member] = self._node.now()
        return True

    def _load_histories(self, core: JobCore) -> dict[str, VoteHistory]:
        row = self._node.expiry_index.rows.load(HISTORIES, _build_key(core))
        return unpack(row, _Histories).operators if row else {}


def _build_key(core: JobCore) -> bytes:
    return core.requester + core.program.kind.encode()


def _list_lessons(state: JobState, should_count: Callable[[Slot, Lesson], bool]) -> list[tuple[str, Lesson]]:
    """Return the operator of each member of an ended job, with its outcome (*lesson*): "good", "wrong" or "failed"."""
    program = state.value.core.program
    # Do not penalize busy or slow members. Otherwise a busy network would have only idle providers left to draw.
    slots = [slot for past in state.rounds for slot in past.slots if not slot.may_have_been_busy]
    if is_long_vote(state, state.ended_ms):  # the same holds for absent members, and providers that never go away
        slots = [slot for slot in slots if slot.opening or not slot.may_have_been_away]
    votes = {slot.member: vote for slot in slots if slot.opening and (vote := vote_of(slot.opening))}
    expected = state.accepted
    if expected is None and program.may_split:
        # One false vote fails a job if no operators are left for a second round, so score against the majority vote.
        # Members without a vote are skipped, because the job or this node may have caused their failure.
        expected = count(votes, len(votes), needed=max(2, len(votes) // 2 + 1)).choice
        slots = [slot for slot in slots if slot.member in votes]
    if expected is None:
        return []
    is_timed = not bills_sound(program.function)
    lessons: list[tuple[str, Lesson]] = []
    for slot in slots:
        vote = votes.get(slot.member)
        lesson: Lesson = "failed" if vote is None else "good" if vote == expected else "wrong"
        if lesson == "good" and is_timed and overstates_time(slot):
            lesson = "failed"
        operator = state.operator_of(slot.member)
        if operator and should_count(slot, lesson):
            lessons.append((operator, lesson))
    return lessons


def bills_sound(function: str) -> bool:
    """Return whether the function is a model that bills by audio length, which may exceed the job's run time."""
    model = find_model(function) if function else None
    return model is not None and model.task in ("transcribe", "speak")
