"""Replicates slots (blocks of messages). The leader proposes a slot; each member accepts ("holds"), runs and signs it,
and counts the signatures. See `rules/voting_rules.py` for what may be signed, and `drafts.py` for native calls."""

from __future__ import annotations

import logging
from functools import partial

import msgspec
from msgspec.structs import replace

from quorate.errors import WorldError
from quorate.hosting.head_chain import compute_milestone, is_agreed, is_signed_by_leader, slot_digest
from quorate.hosting.keys import has_signed
from quorate.hosting.money import describe_halt
from quorate.model.services.service_replication import SeatBeat, SlotDrafted, SlotOpened, SlotRan
from quorate.model.services.service_slot import (
    AgreedSlot,
    MessageSlot,
    SeatSignature,
    SignedDraftResult,
    SignedLead,
    SlotLead,
    SlotResult,
)
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn, Work
from quorate.node.loop.rows import pack, unpack
from quorate.products.services.node.host.drafts import SlotDrafts
from quorate.products.services.node.host.member_context import MemberContext
from quorate.products.services.node.host.message_intake import MessageIntake
from quorate.products.services.node.host.replica import ServiceReplica
from quorate.products.services.node.host.rows import OWN, ServiceRows
from quorate.products.services.rules import voting_rules
from quorate.products.services.rules.admission import TIME_OFF_MS_MAX, is_tick_due, may_follow
from quorate.products.services.rules.failure_detector import BEAT_MS, WRONG_RESULTS_MAX
from quorate.products.services.rules.slot_execution import tick_after, tick_due_ms
from quorate.products.services.rules.voting_rules import VotingState

log = logging.getLogger("quorate.node")

AWAKE_MS = 3_000
"""How long a leader keeps sending frequent heartbeats after its last slot."""
SLEEPING_BEAT_MS = 30_000
AGAIN_MS = 2 * BEAT_MS  # the interval between resends
_SAVED = b"keeping"  # the key of the row with the voting state and the last accepted slot


class _Saved(msgspec.Struct, frozen=True):
    state: VotingState
    opened: SlotOpened | None


class SlotOrder:
    """One member's part in ordering slots. `opened` is the last one that it accepted, in any term (a leader's period).

    `wrong` records when each member signed a result other than the agreed one. A member that `is_forgetful` may have
    lost track of what it signed, so in every term that it enters, it votes for a view change, which ends the term
    (`vow`).
    """

    def __init__(
        self,
        ctx: MemberContext,
        replica: ServiceReplica,
        intake: MessageIntake,
        rows: ServiceRows,
        make_progress: Work,
    ) -> None:
        self._ctx = ctx
        self._replica = replica
        self._intake = intake
        self._rows = rows
        self._make_progress = make_progress
        self._now, self._wall_ms = ctx.node.now, ctx.node.ports.clock.now_ms
        row = rows.load(OWN, _SAVED)
        if row is None and rows.has(OWN, _SAVED):
            raise WorldError(
                "a stored record of the service is damaged", field="store", fix="run quorate node restore BACKUP"
            )
        saved = unpack(row, _Saved) if row else _Saved(voting_rules.entered(ctx.record), None)
        self.state = saved.state if saved.state.term == ctx.record.term else voting_rules.entered(ctx.record)
        self.opened = saved.opened
        self.wrong: dict[NodeId, list[int]] = {}
        self.is_forgetful = False
        self.drafts = SlotDrafts(ctx, replica)
        self._durable = self.state.open
        self._offered: tuple[SlotOpened, int] | None = None
        self._late: SignedLead | None = None
        self._results: dict[NodeId, SlotRan] = {}
        self._awake_ms = self._sent_ms = self._beat_ms = -SLEEPING_BEAT_MS
        replica.learn(self.state.base, self.state.agreed)
        if self.opened is not None:
            replica.offer(self.opened.signed.lead.slot, self.opened.slot)

    @property
    def held(self) -> MessageSlot | None:
        return self.opened.slot if self.opened else None

    @property
    def draft(self) -> MessageSlot | None:
        """The draft for the next slot, until this member has accepted that slot."""
        return self.drafts.find_draft(self.state.base.head) if self.state.open is None else None

    @property
    def is_awake(self) -> bool:
        is_required = voting_rules.required_slot(self.state, self._ctx.record) is not None
        is_open = self.state.open is not None or self.draft is not None
        return is_open or is_required or self._now() - self._awake_ms < AWAKE_MS

    def tick_in_ms(self) -> int | None:
        head = self._replica.head
        due_ms = tick_due_ms(head, self._replica.program.release(head))
        return None if due_ms is None or self._intake.why_halted() else due_ms - self._wall_ms()

    def is_tick_near(self, within_ms: int) -> bool:
        return (tick_ms := self.tick_in_ms()) is not None and tick_ms <= within_ms

    def enter(self, turn: Turn) -> None:
        self.state = voting_rules.entered(self._ctx.record)
        self._offered = None
        self._results = {}
        self.drafts.enter()
        self._replica.learn(self.state.base)
        self._replica.ran = None  # if the members' results differed, a second run may make them agree
        self._awake_ms, self._sent_ms = self._now(), 0
        (self.vow if self.is_forgetful else self._save)(turn)

    def vow(self, turn: Turn) -> None:
        self.state = voting_rules.vowed(self.state)
        self._save(turn)

    # Messages from other members

    def slot_opened(self, sender: NodeId, opened: SlotOpened, turn: Turn) -> None:
        record, lead = self._ctx.record, opened.signed.lead
        is_known = self._offered is not None and self._offered[0].signed == opened.signed
        if opened.signed == self.state.open or is_known:
            self._repeat_result([sender], turn)
        elif lead.slot == slot_digest(opened.slot) and (
            lead.slot == record.first or is_signed_by_leader(record, opened.signed)
        ):
            self._replica.offer(lead.slot, opened.slot)
            if sender not in record.members:
                self._replica.note_former_member(sender)
            if lead.term == record.term and (lead.slot != record.first or is_signed_by_leader(record, opened.signed)):
                self._slot_led(sender, opened, turn)

    def _slot_led(self, sender: NodeId, opened: SlotOpened, turn: Turn) -> None:
        self._apply_proof(opened.agreed)
        self._compare(opened.signed)
        position = opened.signed.lead.before
        if position == self.state.base and (opened.slot.before, opened.slot.number) == (position.head, position.count):
            self._offered, self._awake_ms = (opened, self._wall_ms()), self._now()
        elif position.count < self.state.base.count:
            self._beat([sender], turn)

    def slot_drafted(self, sender: NodeId, drafted: SlotDrafted, turn: Turn) -> None:
        ctx, slot = self._ctx, drafted.slot
        if drafted.term != ctx.record.term or slot.decision is not None or ctx.leads or not ctx.votes:
            return
        if sender == ctx.record.leader or self.drafts.is_vouched_for(drafted):
            self._apply_proof(drafted.agreed)
            if (slot.before, slot.number) == (self.state.base.head, self.state.base.count):
                self.drafts.take(drafted)
            elif slot.number < self.state.base.count:
                self._beat([sender], turn)

    def slot_ran(self, sender: NodeId, ran: SlotRan, turn: Turn) -> None:
        record = self._ctx.record
        result = ran.result
        before = self._results.get(sender)
        if ran == before and result.after.count <= self.state.base.count:
            self._beat([sender], turn)  # the sender repeats its result, so it has missed the other signatures
        if (result.service, result.term, result.slot) != (record.service, record.term, ran.signed.lead.slot):
            return
        is_new = before is None or ran.signed.lead.before.count > before.signed.lead.before.count
        if is_new and has_signed(record.seat_of(sender), result, ran.signature):
            if self.state.open not in (None, ran.signed) and is_signed_by_leader(record, ran.signed):
                self._compare(ran.signed)
            self._count(sender, ran)

    def seat_beat(self, sender: NodeId, beat: SeatBeat, turn: Turn) -> None:
        self._apply_proof(beat.agreed)
        theirs, own = (beat.term, beat.agreed.result.after.count if beat.agreed else 0), self.state
        if theirs < (own.term, own.base.count if own.agreed else 0):
            self._beat([sender], turn)

    def _apply_proof(self, agreed: AgreedSlot | None) -> None:
        if agreed is None:
            return
        known = self._replica.proof(agreed.result.slot)
        if known is not None and known.result.term >= agreed.result.term:
            self.state = voting_rules.advanced(self.state, known)  # the proof may have arrived before its term began
        elif is_agreed(self._ctx.record, agreed):
            self._agree(agreed)

    def _compare(self, signed: SignedLead) -> None:
        for known in (self.state.open, self._offered[0].signed if self._offered else None):
            if known is not None:
                self.state = voting_rules.compared(self.state, known, signed)

    def _count(self, member: NodeId, ran: SlotRan) -> None:
        self._results[member] = ran
        equal = [SeatSignature(who, one.signature) for who, one in self._results.items() if one.result == ran.result]
        if (proof := self._replica.proof(ran.result.slot)) and proof.result.term == ran.result.term:
            self._judge(member, ran.result, proof.result)
        elif len(equal) >= self._ctx.record.needed:
            self._agree(AgreedSlot(ran.result, tuple(equal)))

    def _agree(self, agreed: AgreedSlot) -> None:
        self._replica.learn(agreed.result.after, agreed)
        self.state = voting_rules.advanced(self.state, agreed)
        for member, ran in self._results.items():
            self._judge(member, ran.result, agreed.result)

    def _judge(self, member: NodeId, result: SlotResult, agreed: SlotResult) -> None:
        if (result.term, result.slot) == (agreed.term, agreed.slot) and result != agreed:
            self.wrong[member] = [*self.wrong.get(member, ()), self._now()][-WRONG_RESULTS_MAX:]

    # Steps

    def make_progress(self, turn: Turn) -> bool:
        """Sign, propose or accept the next slot if possible. Return whether the replica has new work."""
        before = self.state
        self._sign(turn)
        if self.state.open is None:
            (self._lead if self._ctx.leads else self._follow)(turn)
        return self.state is not before

    def _is_ready(self) -> bool:
        replica = self._replica
        return replica.at == self.state.base and replica.history.knows_last_day(replica.head)

    def _lead(self, turn: Turn) -> None:
        state, record = self.state, self._ctx.record
        if state.has_vowed:
            return
        required = voting_rules.required_slot(state, record)
        slot, results = (self._replica.slot(required), ()) if required else self._decide_next_slot(turn)
        if slot is not None and all(map(self._replica.has_body, slot.messages)) and self._replica.has_ends(slot):
            lead = SlotLead(record.service, state.term, state.base, required or slot_digest(slot))
            opened = SlotOpened(SignedLead(lead, self._ctx.key.sign(lead)), slot, state.agreed, results)
            self._replica.offer(lead.slot, slot)
            self._hold(opened, turn)
            self._ctx.send(self._ctx.others, opened, turn, after_save=True)

    def _decide_next_slot(self, turn: Turn) -> tuple[MessageSlot | None, tuple[SignedDraftResult, ...]]:
        """Return the slot that can be proposed now, if any, and the signed results that support its decision."""
        replica = self._replica
        if self.draft is None:
            slot = self._next_slot()
            if slot is None or (first := replica.program.find_native(replica.head, slot.messages)) is None:
                return slot, ()
            has_tick = slot.messages[0].origin == "timer"
            if first > has_tick:  # messages before the switch to a native release run as usual
                return replace(slot, messages=slot.messages[:first]), ()
            if has_tick and len(slot.messages) > 1 and replica.follows_undone_tick():
                slot, has_tick = replace(slot, messages=slot.messages[1:]), False
            slot = replace(slot, messages=slot.messages[: has_tick + self.drafts.size])
            self.drafts.propose(SlotDrafted(slot.service, self.state.term, slot, self.state.agreed), turn)
        if not self._is_ready():
            return None, ()
        self.drafts.run(turn)
        return self.drafts.decide() or (None, ())

    def _next_slot(self) -> MessageSlot | None:
        replica, time_ms = self._replica, Millis(max(self._wall_ms(), self._replica.head.time_ms))
        is_due = is_tick_due(replica.head, replica.program.release(replica.head), time_ms)
        if not (self._intake.waiting or is_due) or not self._is_ready() or self._intake.why_halted():
            return None
        has = replica.history.has_message
        pending = self._intake.waiting.next_slot(lambda key, message: not has(key) and replica.can_run(message))
        messages = (*([tick_after(replica.at.head)] if is_due else []), *pending)
        return (
            MessageSlot(replica.head.service, replica.at.count, replica.at.head, time_ms, messages)
            if messages
            else None
        )

    def _follow_draft(self, turn: Turn) -> None:
        draft, replica = self.draft, self._replica
        if draft is None or not self._is_ready() or voting_rules.required_slot(self.state, self._ctx.record):
            return
        if self.drafts.has_admitted(draft) or (
            self._admits(draft) and replica.program.find_native(replica.head, draft.messages) is not None
        ):
            self.drafts.admit()
            self.drafts.run(turn)

    def _follow(self, turn: Turn) -> None:
        self._follow_draft(turn)
        if self._offered is None:
            return
        (opened, arrived_ms), record = self._offered, self._ctx.record
        if not voting_rules.may_hold(self.state, record, opened.signed.lead):
            return
        # The ledger may require a term's first slot. It came from view-change votes, so an honest member checked it.
        if voting_rules.required_slot(self.state, record) is None:
            if not self._accepts(opened):
                return
            # The timestamp of a slot with a decision was checked when its draft arrived.
            if opened.slot.decision is None and arrived_ms - opened.slot.time_ms > TIME_OFF_MS_MAX:
                log.warning(
                    "a block of requests for %s arrived late, or the clock of this machine or of the leader is wrong",
                    record.name,
                )
                self._late = opened.signed
        if all(map(self._replica.has_body, opened.slot.messages)) and self._replica.has_ends(opened.slot):
            self._hold(opened, turn)

    def _accepts(self, opened: SlotOpened) -> bool:
        """Return whether the leader's slot is valid. Native calls also need a decision that the results support."""
        slot, replica = opened.slot, self._replica
        if slot.decision is None:
            return self._admits(slot) and replica.program.find_native(replica.head, slot.messages) is None
        is_admitted = self._is_ready() and (self.drafts.has_admitted(slot) or self._admits(slot))
        return is_admitted and self.drafts.is_justified(opened, has_vowed=self.state.has_vowed)

    def _admits(self, slot: MessageSlot) -> bool:
        replica = self._replica
        ticking = replica.program.release(replica.head)
        if slot.messages[0].origin != "timer" and is_tick_due(replica.head, ticking, slot.time_ms):
            ticking = None if replica.follows_undone_tick() else ticking
        return (
            self._is_ready()
            and slot.time_ms <= self._wall_ms() + TIME_OFF_MS_MAX
            # The leader checked at the slot's timestamp, and a halt may have begun or ended since.
            and not (self._intake.why_halted() and describe_halt(self._ctx.record, replica.head, slot.time_ms))
            and may_follow(replica.head, ticking, slot, self._intake.is_new)
            and all(map(replica.can_run, slot.messages))
        )

    def _hold(self, opened: SlotOpened, turn: Turn) -> None:
        self.state, self.opened = voting_rules.held(self.state, opened.signed), opened
        self._awake_ms = self._sent_ms = self._now()
        if self._ctx.votes:
            self._save(turn)
            turn.after.append(partial(self._on_saved, opened.signed))

    def _save(self, turn: Turn) -> None:
        self._rows.put(OWN, _SAVED, pack(_Saved(self.state, self.opened)))
        turn.saves_side_rows = True

    def _on_saved(self, signed: SignedLead) -> None:
        if self.state.open == signed:
            self._durable = signed
            if not self._replica.is_running:
                self._ctx.node.put(self._make_progress)

    def _sign(self, turn: Turn) -> None:
        ctx, replica, signed = self._ctx, self._replica, self.state.open
        head = replica.ran.head if replica.ran else replica.head
        if signed is None or signed != self._durable or signed == self._late or not ctx.votes:
            return
        if voting_rules.may_sign(self.state, head.slot) and self._own_result() is None:
            result = SlotResult(head.service, self.state.term, head.slot, compute_milestone(head), head.leaves)
            ran = SlotRan(signed, result, ctx.key.sign(result))
            ctx.send(ctx.others, ran, turn)
            self._sent_ms = self._now()
            self._count(ctx.own, ran)

    def _own_result(self) -> SlotRan | None:
        ran = self._results.get(self._ctx.own)
        return ran if ran is not None and ran.signed == self.state.open else None

    # Retransmission

    def tick(self, turn: Turn) -> None:
        ctx, now = self._ctx, self._now()
        if now - self._beat_ms >= (
            BEAT_MS if ctx.leads and (self.is_awake or self._intake.waiting) else SLEEPING_BEAT_MS
        ):
            self._beat_ms = now
            self._beat(ctx.others, turn)
        if self.draft is not None:
            self.drafts.repeat(turn)
        if now - self._sent_ms < AGAIN_MS or self.opened is None:
            return
        self._sent_ms = now
        slot = self.opened.signed.lead.slot
        if self.state.open is None:
            if voting_rules.required_slot(self.state, ctx.record) == slot and not ctx.leads:
                turn.send(ctx.record.leader, self.opened, after_save=False)
        elif self._durable == self.state.open:
            self._repeat_result(ctx.others, turn)
            if ctx.leads or self.state.has_vowed:
                ctx.send(self._without_result(slot), self.opened, turn)

    def _without_result(self, slot: Digest) -> list[NodeId]:
        have = {member for member, ran in self._results.items() if ran.result.slot == slot}
        return [member for member in self._ctx.other_seats if member not in have]

    def _repeat_result(self, members: list[NodeId], turn: Turn) -> None:
        if ran := self._own_result():
            self._ctx.send(members, ran, turn)
        elif self.state.open is None:
            self._beat(members, turn)

    def _beat(self, members: list[NodeId], turn: Turn) -> None:
        self._ctx.send(members, SeatBeat(self._ctx.record.service, self.state.term, self.state.agreed), turn)
