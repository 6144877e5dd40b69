"""Bills a member's services: sends heartbeats, and proposes, checks, signs and posts bills (see `rules/billing.py`)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from quorate.hosting.keys import SlotKey, has_signed
from quorate.messaging.envelopes import Message
from quorate.model.effects import Post
from quorate.model.serialization.codec import Value, decode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_bill import BillSigned, MemberTally, PostBill, ServiceBill
from quorate.model.services.service_slot import SeatSignature, ServiceHead
from quorate.model.transaction import Answer
from quorate.model.units import HOUR_MS, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Asker, Turn
from quorate.node.node import Node
from quorate.products.services.node.host.hosted_service import HostedService
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.rules.billing import LOOK_MS, TALLY_MS, BillWatch


@dataclass
class _BillHandler:
    """One service's billing state, kept after its end for the final bill. `bill` is this member's own proposal."""

    watch: BillWatch
    head: ServiceHead
    stored_bytes: int = 0
    told_ms: int = 0  # when this member last sent its heartbeat, a `MemberTally`
    ended_ms: int = 0  # when this member saw that the service had ended, or 0
    bill: ServiceBill | None = None
    signatures: dict[NodeId, bytes] = field(default_factory=dict)
    is_posting: bool = False


class ServiceBills(Asker):
    """Bills all hosted services. It saves nothing: the ledger pays a bill number once, even if it is signed twice."""

    def __init__(
        self, node: Node, key: SlotKey, services: Mapping[Digest, HostedService], load: Callable[[HostedService], int]
    ) -> None:
        self._node = node
        self._key = key
        self._services = services
        self._load = load
        self._handlers: dict[Digest, _BillHandler] = {}
        self._wall_ms = node.ports.clock.now_ms
        self._alarm = node.alarm("service bills", self._tick)
        self._is_scheduled = False
        node.part(ServiceRecords).listeners.append(self._on_record)
        node.read(MemberTally, self._on_tally)
        node.read(BillSigned, self._on_signed)

    def begin(self, hosted: HostedService) -> None:
        watch = BillWatch(self._node.node_id, hosted.record, self._wall_ms())
        self._handlers[hosted.record.service] = _BillHandler(watch, hosted.head)
        if not self._is_scheduled:
            self._tick_later()

    def _tick_later(self) -> None:
        self._is_scheduled = bool(self._handlers)
        self._alarm.set(Millis(self._node.now() + LOOK_MS) if self._handlers else None)

    def _on_record(self, record: ServiceRecord, turn: Turn) -> None:
        handler, now = self._handlers.get(record.service), self._wall_ms()
        if handler is None or record.revision <= handler.watch.record.revision:
            return
        handler.watch.follow(record, now)
        if record.status == "ended" and not handler.ended_ms:
            self._measure(handler)
            handler.ended_ms = now
            self._node.attempt(record.service, partial(self._check, handler), turn)

    def _tick(self, key: bytes, turn: Turn) -> None:
        for service, handler in list(self._handlers.items()):
            # may still be billed after its end
            is_open = handler.watch.record.balance_micro and self._wall_ms() < handler.ended_ms + 2 * HOUR_MS
            if is_open if handler.ended_ms else service in self._services:
                self._node.attempt(service, partial(self._check, handler), turn)
            else:
                del self._handlers[service]
        self._tick_later()

    def _check(self, handler: _BillHandler, turn: Turn) -> None:
        watch = handler.watch
        own = self._node.node_id
        now = self._wall_ms()
        record, head, stored_bytes = watch.record, handler.head, handler.stored_bytes
        if own not in record.members:
            return
        hosted = self._measure(handler)
        tally = MemberTally(record.service, handler.head.count, self._load(hosted) if hosted else 0)
        watch.hear(own, tally, now)
        if tally.load_per_mille or abs(now - handler.told_ms) >= TALLY_MS:
            handler.told_ms = now
            self._send_to_seats(record, tally, turn)
        watch.tick(now, handler.head.fuel)
        if record.seat_of(own) and watch.is_own_turn(now) and not handler.is_posting:
            # Bill up to the head of the previous check, which the other voting replicas have reached by now.
            handler.bill = watch.proposal(head, min(stored_bytes, handler.stored_bytes) or handler.stored_bytes, now)
            handler.signatures = {own: self._key.sign(handler.bill)}
            self._send_to_seats(record, BillSigned(handler.bill, handler.signatures[own], is_answer=False), turn)
            self._post(handler, handler.bill, turn)

    def _measure(self, handler: _BillHandler) -> HostedService | None:
        """Update the head (the state's summary) and the size of state plus history, with every release's files."""
        hosted = None if handler.ended_ms else self._services.get(handler.watch.record.service)
        if hosted is not None:
            handler.head, handler.stored_bytes = hosted.head, hosted.head.state_bytes + hosted.head.history_bytes
        return hosted

    def _send_to_seats(self, record: ServiceRecord, value: Value, turn: Turn) -> None:
        for seat in record.seats:
            if seat.member != self._node.node_id:
                turn.send(seat.member, value, after_save=False)

    def _on_tally(self, message: Message, turn: Turn) -> None:
        tally = decode(message.body, MemberTally)
        if handler := self._handlers.get(tally.service):
            handler.watch.hear(message.sender, tally, self._wall_ms())

    def _on_signed(self, message: Message, turn: Turn) -> None:
        signed = decode(message.body, BillSigned)
        bill, handler = signed.bill, self._handlers.get(signed.bill.service)
        if handler is None or not has_signed(handler.watch.record.seat_of(message.sender), bill, signed.signature):
            return
        if not signed.is_answer:
            self._examine(handler, message.sender, bill, turn)
        elif bill == handler.bill:
            handler.signatures[message.sender] = signed.signature
            self._post(handler, bill, turn)

    def _examine(self, handler: _BillHandler, proposer: NodeId, bill: ServiceBill, turn: Turn) -> None:
        record = handler.watch.record
        if bill.number != record.meter.bills + 1:
            self._node.part(ServiceRecords).refresh(record.service, proposer)
        self._measure(handler)
        if reason := handler.watch.why_unfair(bill, handler.head, handler.stored_bytes, self._wall_ms()):
            text = f"this member did not sign a bill of service {record.name}: {reason}"
            self._node.fault_log.write(logging.INFO, proposer.hex()[:8], text, kind="bill")
        elif record.seat_of(self._node.node_id):
            turn.send(proposer, BillSigned(bill, self._key.sign(bill), is_answer=True), after_save=False)

    def _post(self, handler: _BillHandler, bill: ServiceBill, turn: Turn) -> None:
        if len(handler.signatures) >= handler.watch.record.needed:
            signatures = tuple(SeatSignature(*one) for one in sorted(handler.signatures.items()))
            self._node.transactions.post(self, bill.service, Post(PostBill(self._node.network, bill, signatures)), turn)
            handler.bill, handler.is_posting = None, True

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if handler := self._handlers.get(Digest(key)):
            handler.is_posting = False
            if answer.status != "ok":  # we may have missed the ledger event of another bill
                self._node.part(ServiceRecords).refresh(Digest(key))
