"""The bills of a member's services: it says that it is there, proposes, checks, signs and posts. `products/services/rules/billing.py`
says when, and what is fair."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from quorate.hosting.keys import SlotKey, has_signed
from quorate.messaging.envelopes import Letter
from quorate.model.codec import Value, decode
from quorate.model.effects import Post
from quorate.model.evidence import Signed
from quorate.model.service import ServiceRecord
from quorate.model.service_bill import BillSigned, MemberTally, PostBill, ServiceBill
from quorate.model.service_slot import SeatSignature, ServiceHead
from quorate.model.transaction import Answer
from quorate.model.units import HOUR_MS, Digest, Millis, NodeId
from quorate.node.loop_turn import Turn
from quorate.node.node import Shell
from quorate.products.services.node.host.hosted_service import KeptService
from quorate.products.services.node.records import ServiceRecords
from quorate.products.services.rules.billing import LOOK_MS, TALLY_MS, BillWatch


@dataclass
class _BillDesk:
    """It outlives a service that has ended, for the last bill. `bill` is this member's own proposal."""

    watch: BillWatch
    head: ServiceHead
    stored_bytes: int = 0
    told_ms: int = 0
    ended_ms: int = 0
    bill: ServiceBill | None = None
    signatures: dict[NodeId, bytes] = field(default_factory=dict)
    is_posting: bool = False


class ServiceBills:
    """Nothing here is saved. A seat may sign several bills with one number, because the ledger pays only one."""

    def __init__(
        self, node: Shell, key: SlotKey, services: Mapping[Digest, KeptService], load: Callable[[KeptService], int]
    ) -> None:
        self._node, self._key, self._services, self._load = node, key, services, load
        self._desks: dict[Digest, _BillDesk] = {}
        self._civil = node.ports.clock.now_ms
        self._alarm = node.alarm("service bills", self._look)
        self._is_looking = False
        node.part(ServiceRecords).listeners.append(self._learned)
        node.read(MemberTally, self._tallied)
        node.read(BillSigned, self._signed)

    def begin(self, kept: KeptService) -> None:
        watch = BillWatch(self._node.node_id, kept.record, self._civil())
        self._desks[kept.record.service] = _BillDesk(watch, kept.head)
        if not self._is_looking:
            self._look_later()

    def _look_later(self) -> None:
        self._is_looking = bool(self._desks)
        self._alarm.set(Millis(self._node.now() + LOOK_MS) if self._desks else None)

    def _learned(self, record: ServiceRecord, turn: Turn) -> None:
        desk, now = self._desks.get(record.service), self._civil()
        if desk is None or record.revision <= desk.watch.record.revision:
            return
        desk.watch.follow(record, now)
        if record.status == "ended" and not desk.ended_ms:
            self._measure(desk)
            desk.ended_ms = now
            self._node.attempt(record.service, partial(self._look_at, desk), turn)

    def _look(self, key: bytes, turn: Turn) -> None:
        for service, desk in list(self._desks.items()):
            is_open = desk.watch.record.balance_micro and self._civil() < desk.ended_ms + 2 * HOUR_MS
            if is_open if desk.ended_ms else service in self._services:
                self._node.attempt(service, partial(self._look_at, desk), turn)
            else:
                del self._desks[service]
        self._look_later()

    def _look_at(self, desk: _BillDesk, turn: Turn) -> None:
        watch, own, now = desk.watch, self._node.node_id, self._civil()
        record, head, stored_bytes = watch.record, desk.head, desk.stored_bytes
        if own not in record.members:
            return
        kept = self._measure(desk)
        tally = MemberTally(record.service, desk.head.count, self._load(kept) if kept else 0)
        watch.hear(own, tally, now)
        if tally.load_per_mille or abs(now - desk.told_ms) >= TALLY_MS:
            desk.told_ms = now
            self._tell_seats(record, tally, turn)
        watch.look(now, desk.head.fuel)
        if record.seat_of(own) and watch.is_own_turn(now) and not desk.is_posting:
            # The head of the last look is one that the other seats have reached too.
            desk.bill = watch.proposal(head, min(stored_bytes, desk.stored_bytes) or desk.stored_bytes, now)
            desk.signatures = {own: self._key.sign(desk.bill)}
            self._tell_seats(record, BillSigned(desk.bill, desk.signatures[own], is_answer=False), turn)
            self._post(desk, desk.bill, turn)

    def _measure(self, desk: _BillDesk) -> KeptService | None:
        """Members store the state and the history, which counts the files of every release."""
        kept = None if desk.ended_ms else self._services.get(desk.watch.record.service)
        if kept is not None:
            desk.head, desk.stored_bytes = kept.head, kept.head.state_bytes + kept.head.history_bytes
        return kept

    def _tell_seats(self, record: ServiceRecord, value: Value, turn: Turn) -> None:
        for seat in record.seats:
            if seat.member != self._node.node_id:
                turn.send(seat.member, value, after_save=False)

    def _tallied(self, letter: Letter, turn: Turn) -> None:
        tally = decode(letter.body, MemberTally)
        if desk := self._desks.get(tally.service):
            desk.watch.hear(letter.sender, tally, self._civil())

    def _signed(self, letter: Letter, turn: Turn) -> None:
        said = decode(letter.body, BillSigned)
        bill, desk = said.bill, self._desks.get(said.bill.service)
        if desk is None or not has_signed(desk.watch.record.seat_of(letter.sender), bill, said.signature):
            return
        if not said.is_answer:
            self._examine(desk, letter.sender, bill, turn)
        elif bill == desk.bill:
            desk.signatures[letter.sender] = said.signature
            self._post(desk, bill, turn)

    def _examine(self, desk: _BillDesk, proposer: NodeId, bill: ServiceBill, turn: Turn) -> None:
        record = desk.watch.record
        if bill.number != record.meter.bills + 1:
            self._node.part(ServiceRecords).refresh(record.service, proposer)
        self._measure(desk)
        if fault := desk.watch.why_unfair(bill, desk.head, desk.stored_bytes, self._civil()):
            text = f"a bill of service {record.name} is not signed: {fault}"
            self._node.complaints.tell(logging.INFO, proposer.hex()[:8], text, kind="bill")
        elif record.seat_of(self._node.node_id):
            turn.send(proposer, BillSigned(bill, self._key.sign(bill), is_answer=True), after_save=False)

    def _post(self, desk: _BillDesk, bill: ServiceBill, turn: Turn) -> None:
        if len(desk.signatures) >= desk.watch.record.needed:
            signatures = tuple(SeatSignature(*one) for one in sorted(desk.signatures.items()))
            self._node.transactions.post(self, bill.service, Post(PostBill(self._node.network, bill, signatures)), turn)
            desk.bill, desk.is_posting = None, True

    def answered(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if desk := self._desks.get(Digest(key)):
            desk.is_posting = False
            if answer.status != "ok":  # the event of another bill may have been lost
                self._node.part(ServiceRecords).refresh(Digest(key))

    def spoke(self, key: bytes, beside: Signed) -> None:
        """Nothing is signed beside a bill."""
