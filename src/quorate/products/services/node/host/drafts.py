"""One member's handling of drafts in a native service, by the rules in `products/services/rules/draft_rules.py`.

The leader proposes a slot (a batch of messages) as a *draft*, each member runs it and signs its result, and the leader
builds a *block* from the results that a quorum agrees on. A block may *undo* a message that has no such result. A draft
is not binding and may be lost or replaced, so nothing is saved. A *head* summarizes the state after a slot.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from quorate.hosting.keys import has_signed
from quorate.model.services.service_replication import DraftRan, SlotDrafted, SlotOpened
from quorate.model.services.service_slot import (
    SLOT_MESSAGES_MAX,
    DraftResult,
    MessageSlot,
    SeatSignature,
    SignedDraftResult,
)
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.products.services.node.host.member_context import MemberContext
from quorate.products.services.node.host.replica import ServiceReplica
from quorate.products.services.rules import draft_rules
from quorate.products.services.rules.admission import TIME_OFF_MS_MAX
from quorate.products.services.rules.failure_detector import BEAT_MS, UNANSWERED_MS

AGAIN_MS = 2 * BEAT_MS  # the interval between resends
URGENT_MS = 1_000
"""If a draft is still undecided after this time, a member aborts its run of an earlier draft in its favour."""
YIELD_MS = 2 * UNANSWERED_MS
"""How long a member rejects an undo that contradicts a quorum it has seen. By then a dishonest leader is replaced."""
DRAFTS_MAX = 3
"""How many drafts for one position count as progress. An honest leader sends another only after a restart."""


@dataclass
class _Draft:
    """The `attempt`-th draft after one head. `said_ms` times the next resend, and `ran_ms` is when our run ended."""

    said: SlotDrafted  # the leader's message with the draft
    statement: DraftResult
    attempt: int
    is_late: bool  # on arrival, the slot's time was more than `TIME_OFF_MS_MAX` in the past
    taken_ms: int  # when this member received the draft
    said_ms: int
    is_admitted: bool = False  # it is valid, and may follow this member's head
    ran_ms: int | None = None
    quorum_ms: int | None = None  # when the leader first had a quorum of results
    block: tuple[MessageSlot, tuple[SignedDraftResult, ...]] | None = None


class SlotDrafts:
    """Tracks the current draft and the members' results. `size` limits the messages in this member's next draft."""

    def __init__(self, ctx: MemberContext, replica: ServiceReplica) -> None:
        self._ctx = ctx
        self._replica = replica
        self._now = ctx.node.now
        self.size = SLOT_MESSAGES_MAX
        self._draft: _Draft | None = None
        self._results: dict[NodeId, tuple[DraftRan, int]] = {}
        self._judged: tuple[SlotOpened, DraftResult, draft_rules.Judgement, int] | None = None

    def enter(self) -> None:
        """Start a new term (one leader's period in office) by discarding the drafts of the previous one."""
        self._draft = self._judged = None
        self._results = {}

    def find_draft(self, head: Digest) -> MessageSlot | None:
        """Return the draft that follows `head`, if there is one."""
        draft = self._draft
        return draft.said.slot if draft is not None and draft.said.slot.before == head else None

    def take(self, drafted: SlotDrafted) -> None:
        """Make this draft from the leader the current one."""
        known, slot = self._draft, drafted.slot
        if known is None or known.said.slot != slot:
            attempt = known.attempt + 1 if known is not None and known.said.slot.before == slot.before else 1
            is_late = self._ctx.node.ports.clock.now_ms() - slot.time_ms > TIME_OFF_MS_MAX
            statement = draft_rules.describe_draft(drafted.term, slot)
            self._draft = _Draft(drafted, statement, attempt, is_late, taken_ms=self._now(), said_ms=self._now())

    def is_vouched_for(self, drafted: SlotDrafted) -> bool:
        """Return whether enough members have run this draft to prove that it comes from the leader."""
        return (
            len(self._find_results(draft_rules.describe_draft(drafted.term, drafted.slot))) > self._ctx.record.liars_max
        )

    def propose(self, drafted: SlotDrafted, turn: Turn) -> None:
        self.take(drafted)
        self.admit()
        self._ctx.send(self._ctx.other_seats, drafted, turn)

    def admit(self) -> None:
        """Record that the current draft is valid and may follow this member's head."""
        assert self._draft is not None
        self._draft.is_admitted = True

    def has_admitted(self, slot: MessageSlot) -> bool:
        """Return whether `slot` is a prefix of an admitted draft, whose messages are already authenticated."""
        draft = self._draft
        if draft is None or not draft.is_admitted:
            return False
        start = draft.said.slot.messages[: len(slot.messages)]
        return slot == replace(draft.said.slot, messages=start, decision=slot.decision)

    def draft_ran(self, sender: NodeId, ran: DraftRan, turn: Turn) -> None:
        """Store a member's latest result. Only the leader, which forwards it, has to verify the signature."""
        ctx, signed, known = self._ctx, ran.signed, self._results.get(sender)
        seat, result = ctx.record.seat_of(sender), signed.result
        if seat is None or signed.by.member != sender or result.term != ctx.record.term:
            return
        if len(ran.logs) != len(result.messages) or (known is not None and known[0].signed == signed):
            return
        if not ctx.leads or has_signed(seat, result, signed.by.signature):
            self._results[sender] = ran, self._now()

    def run(self, turn: Turn) -> None:
        """Run the current draft, which must be admitted and follow the replica's head, and send the result."""
        ctx, replica, draft = self._ctx, self._replica, self._draft
        assert draft is not None
        own, results = replica.ends.own, self._find_results(draft.statement)
        # Run a late draft anyway if so many members have run it that an honest one must have received it in time.
        if draft.ran_ms is None and (not draft.is_late or len(results) > ctx.record.liars_max):
            if own is None or own.draft is not draft.said.slot:
                replica.begin_draft(draft.said.slot, is_urgent=self._now() - draft.taken_ms >= URGENT_MS)
            else:
                result = replace(draft.statement, ends=own.ends)
                ran = DraftRan(SignedDraftResult(result, SeatSignature(ctx.own, ctx.key.sign(result))), own.logs)
                self._results[ctx.own] = ran, self._now()
                draft.ran_ms = draft.said_ms = self._now()
                ctx.send(ctx.other_seats, ran, turn)
        if draft.attempt <= DRAFTS_MAX and len(results) < ctx.record.needed and self._may_wait(draft):
            replica.moved_ms = self._now()

    def _may_wait(self, draft: _Draft) -> bool:
        """Return whether results may be missing only because calls are still running within their time limit."""
        if draft.ran_ms is None:
            return self._replica.is_running_draft
        results = (ran.signed.result for ran, _ in self._results.values())
        if any(
            one.before == draft.statement.before and not draft_rules.covers(one, draft.statement) for one in results
        ):
            return False  # the leader has sent different drafts, so the results may never come
        release = self._replica.program.release(self._replica.head)
        return self._now() - draft.ran_ms < draft_rules.compute_call_wait_ms(release.run_ms if release else 0)

    def _find_results(self, statement: DraftResult, until_ms: int | None = None) -> list[DraftRan]:
        """Return the results for these messages that have arrived by `until_ms`, or by now."""
        return [
            ran
            for ran, arrived_ms in self._results.values()
            if draft_rules.covers(ran.signed.result, statement) and (until_ms is None or arrived_ms <= until_ms)
        ]

    def decide(self) -> tuple[MessageSlot, tuple[SignedDraftResult, ...]] | None:
        """Return the leader's block for the current draft with the results that support it, or None to keep waiting."""
        draft = self._draft
        assert draft is not None
        if draft.block is not None:
            return draft.block
        slot, runs = draft.said.slot, self._find_results(draft.statement)
        results = [ran.signed.result for ran in runs]
        if (agreement := draft_rules.find_agreement(self._ctx.record, results, len(slot.messages))) is None:
            return None
        if draft.quorum_ms is None:
            draft.quorum_ms = self._now()
        if (count := draft_rules.count_decided(slot, results, agreement, self._now() - draft.quorum_ms)) is None:
            return None
        ends = agreement.ends
        equal = [ran for ran in runs if ran.signed.result.ends[: len(ends)] == ends]
        logs = min(equal, key=lambda ran: (ran.signed.by.member != self._ctx.own, ran.signed.by.member)).logs
        block = draft_rules.build_block(slot, ends, logs[:count])
        draft.block = block, tuple(ran.signed for ran in runs)
        self.size = draft_rules.choose_draft_size(self.size, block)
        return draft.block

    def is_justified(self, opened: SlotOpened, *, has_vowed: bool) -> bool:
        """Return whether to accept the leader's block now. `has_vowed`: this member has voted to end the term."""
        record, slot = self._ctx.record, opened.slot
        if self._judged is None or self._judged[0] is not opened:
            statement = draft_rules.describe_draft(record.term, slot)
            judgement = draft_rules.judge_block(record, slot, statement, filter(self._is_genuine, opened.results))
            # The wait for the last result is measured from the time at which a quorum of results had arrived.
            arrivals = sorted(
                ms for ran, ms in self._results.values() if draft_rules.covers(ran.signed.result, statement)
            )
            since_ms = arrivals[record.needed - 1] if len(arrivals) >= record.needed else self._now()
            self._judged = opened, statement, judgement, since_ms + draft_rules.OBJECTION_MS
        _, statement, judgement, until_ms = self._judged
        if judgement != "unproven":
            return judgement == "proven"
        # A member may have hidden its result from an honest leader. The term can then end only if another view-change
        # vote includes the leader's block. Accepting it is safe: a member that has voted signs no result.
        if has_vowed and self._now() >= until_ms + YIELD_MS:
            return True
        results = [ran.signed.result for ran in self._find_results(statement, until_ms)]
        seen = draft_rules.find_agreement(record, results, len(slot.messages))
        return self._now() >= until_ms and (seen is None or len(seen.ends) < len(slot.messages))

    def _is_genuine(self, signed: SignedDraftResult) -> bool:
        """Return whether a result in a block is authentic. A result that its member sent us directly needs no check."""
        known = self._results.get(signed.by.member)
        if known is not None and known[0].signed == signed:
            return True
        return has_signed(self._ctx.record.seat_of(signed.by.member), signed.result, signed.by.signature)

    def repeat(self, turn: Turn) -> None:
        """Periodically resend the current draft and this member's result for it."""
        ctx, draft = self._ctx, self._draft
        assert draft is not None
        if self._now() - draft.said_ms < AGAIN_MS:
            return
        draft.said_ms = self._now()
        if draft.ran_ms is not None:
            ctx.send(ctx.other_seats, self._results[ctx.own][0], turn)
        have = {ran.signed.by.member for ran in self._find_results(draft.statement)}
        # Other members forward a draft once it is proven to be the leader's, so the leader cannot exclude a member.
        if ctx.leads or len(have) > ctx.record.liars_max:
            ctx.send([member for member in ctx.other_seats if member not in have], draft.said, turn)
