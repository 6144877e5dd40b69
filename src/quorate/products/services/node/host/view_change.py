"""One member's part in ending a term (one leader's period): it announces its suspicion, casts a view-change vote (a
`Vow`), and posts the votes to the ledger. Both may name a member to go on `without`, which is to be replaced.
`products/services/rules/failure_detector.py` decides when."""

from __future__ import annotations

import logging

from quorate.hosting.view_change import compute_takeover, is_valid_view_change_vote
from quorate.model.effects import Post
from quorate.model.serialization.codec import Value
from quorate.model.services.service import NameLeader
from quorate.model.services.service_replication import LeaderDoubted, VowGiven
from quorate.model.services.service_slot import SeatSignature, SignedVow, Vow
from quorate.model.transaction import Answer
from quorate.model.units import HOUR_MS, NodeId
from quorate.node.loop.loop_turn import Asker, Turn
from quorate.products.services.node.host.member_context import MemberContext
from quorate.products.services.node.host.message_intake import MessageIntake
from quorate.products.services.node.host.replica import ServiceReplica
from quorate.products.services.node.host.replication import SlotOrder
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.rules import failure_detector, voting_rules
from quorate.products.services.rules.failure_detector import (
    ABSENT_MS,
    BEAT_MS,
    DOUBT_MS,
    SILENCE_MS,
    WRONG_RESULTS_MAX,
    Expectation,
)

log = logging.getLogger("quorate.node")

REPLACE_AGAIN_MS = 600_000
"""If the ledger had no substitute for a member, the others request its replacement again after this time."""
POST_AGAIN_MS = 2_000


class ViewChange(Asker):
    """The view change of one service. It `is_under_way` while any member suspects another or has voted."""

    def __init__(self, ctx: MemberContext, order: SlotOrder, intake: MessageIntake, replica: ServiceReplica) -> None:
        self._ctx = ctx
        self._order = order
        self._intake = intake
        self._replica = replica
        self._now = ctx.node.now
        self._tried: dict[NodeId, int] = {}
        self._without: NodeId | None = None
        self._ticked_ms = self._now()
        self._is_posting = False
        self.enter()

    def enter(self) -> None:
        if self._without is not None:
            self._tried[self._without] = self._now()
        self._without = None
        self._suspicions: dict[NodeId, tuple[NodeId | None, int]] = {}
        self._votes: dict[NodeId, SignedVow] = {}
        self._since_ms: int | None = None
        self._sent_ms = self._posted_ms = 0
        heard = self._ctx.heard
        self._ctx.heard = {member: heard.get(member, self._now()) for member in self._ctx.others}

    @property
    def is_under_way(self) -> bool:
        return bool(self._suspicions or self._votes)

    def doubted(self, sender: NodeId, doubt: LeaderDoubted, turn: Turn) -> None:
        if doubt.term == self._ctx.record.term and self._ctx.record.seat_of(sender):
            self._suspicions[sender] = doubt.without, self._now()

    def vow_given(self, sender: NodeId, given: VowGiven, turn: Turn) -> None:
        signed = given.signed
        if (
            signed.by.member == sender
            and signed != self._votes.get(sender)
            and is_valid_view_change_vote(self._ctx.record, signed)
        ):
            self._votes[sender] = signed

    def tick(self, turn: Turn) -> None:
        ctx, now = self._ctx, self._now()
        if now - self._ticked_ms > SILENCE_MS // 2 or not self._expects_progress():
            self._since_ms = None  # if this member was itself stalled, the leader's silence proves nothing
        self._ticked_ms = now
        self._suspicions = {member: entry for member, entry in self._suspicions.items() if now - entry[1] < DOUBT_MS}
        if not ctx.votes:
            return
        if self._expects_progress() and self._since_ms is None:
            self._since_ms = now
        is_doubting, unwanted = self._doubts(), self._unwanted()
        if is_doubting or unwanted is not None:
            self._suspicions[ctx.own] = None if is_doubting else unwanted, now
        if ctx.own in self._suspicions and now - self._sent_ms >= BEAT_MS and not self._order.state.has_vowed:
            self._sent_ms = now
            doubt = LeaderDoubted(ctx.record.service, ctx.record.term, self._suspicions[ctx.own][0])
            ctx.send(ctx.other_seats, doubt, turn)

    def _expects_progress(self) -> bool:
        order = self._order
        is_open = order.state.open is not None or voting_rules.required_slot(order.state, self._ctx.record) is not None
        return is_open or order.draft is not None or bool(self._intake.waiting) or order.is_tick_near(BEAT_MS)

    def _doubts(self) -> bool:
        ctx, now = self._ctx, self._now()
        if self._since_ms is None or self._order.state.twice:
            return bool(self._order.state.twice)
        heard_ms = now if ctx.leads else ctx.heard.get(ctx.record.leader, 0)
        moved_ms = now if self._replica.is_running or self._replica.is_behind else self._replica.moved_ms
        return failure_detector.doubts(
            Expectation(self._since_ms, heard_ms, moved_ms, self._intake.is_passed_over), now
        )

    def _unwanted(self) -> NodeId | None:
        """Return the first member that should be replaced. The sole member of a service is never replaced."""
        seats, now = self._ctx.record.seats, self._now()
        members = (seat.member for seat in seats if len(seats) > 1)
        untried = (one for one in members if one not in self._tried or now - self._tried[one] > REPLACE_AGAIN_MS)
        return next(filter(self._should_go, untried), None)

    def _should_go(self, member: NodeId) -> bool:
        ctx, now = self._ctx, self._now()
        if sum(now - when < HOUR_MS for when in self._order.wrong.get(member, ())) >= WRONG_RESULTS_MAX:
            return True
        if member == ctx.own:
            return ctx.node.drain.wish != "serving"
        is_leaving = member in self._suspicions and self._suspicions[member][0] == member
        return is_leaving or now - ctx.heard.get(member, now) > ABSENT_MS or member not in ctx.node.members.ids

    def make_progress(self, turn: Turn) -> None:
        ctx, order = self._ctx, self._order
        if not ctx.votes or not (self.is_under_way or order.state.has_vowed):
            return
        if not order.state.has_vowed:
            doubts = {member: without for member, (without, _) in self._suspicions.items()}
            # Without a reachable quorum, a vote cannot end the term, and would only stop this member from signing.
            reachable = 1 + len(ctx.node.peers().intersection(ctx.other_seats))
            if reachable < ctx.record.needed or not failure_detector.ends_term(ctx.record, doubts, self._votes.keys()):
                return
            log.info("term %d of service %s ends", ctx.record.term, ctx.record.name)
            self._without, self._sent_ms = self._unwanted(), 0
            order.vow(turn)
        self._send_vote(voting_rules.vow_of(order.state, ctx.record.service, self._without), turn)
        self._post(turn)

    def _send_vote(self, vote: Vow, turn: Turn) -> None:
        ctx, own = self._ctx, self._votes.get(self._ctx.own)
        if own is None or own.vow != vote:
            own = self._votes[ctx.own] = SignedVow(vote, SeatSignature(ctx.own, ctx.key.sign(vote)))
        elif self._now() - self._sent_ms < 2 * BEAT_MS:
            return
        self._sent_ms = self._now()
        ctx.send(ctx.other_seats, VowGiven(own), turn, after_save=True)

    def _post(self, turn: Turn) -> None:
        node, record = self._ctx.node, self._ctx.record
        if self._is_posting or self._now() - self._posted_ms < POST_AGAIN_MS:
            return
        votes = tuple(self._votes[member] for member in sorted(self._votes))
        if compute_takeover(record, votes) is not None:
            node.transactions.post(self, record.service, Post(NameLeader(node.network, record.service, votes)), turn)
            self._is_posting, self._posted_ms = True, self._now()

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        """Refresh the record after posting votes, in case the event that starts the next term was lost."""
        self._is_posting = False
        if any(one.vow.term == self._ctx.record.term for one in getattr(transaction, "vows", ())):
            self._ctx.node.part(ServiceRecords).refresh(self._ctx.record.service)
