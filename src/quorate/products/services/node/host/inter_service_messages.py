"""Delivers *letters*: messages between services. Each voting replica of the sender resends its signature for up to a
day, until acknowledged. The receiver's replicas collect the signatures, then queue the letter as a normal message."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice

from quorate.errors import NoNetwork
from quorate.hosting.head_chain import message_id
from quorate.hosting.keys import has_signed
from quorate.messaging.envelopes import Message
from quorate.model.serialization.codec import decode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_replication import LetterSent, MessageServed, NamedLetter
from quorate.model.services.service_slot import SeatSignature, SlotEntry
from quorate.model.units import DAY_MS, Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.timers import wait_for_event
from quorate.products.services.node.host.hosted_service import HostContext, HostedService
from quorate.products.services.node.host.rows import UNSENT
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.rules.inter_service_messages import letter_message, named_letter

UNDER_WAY_MAX = 256
"""The most letters that one service sends concurrently. Its other letters wait on disk."""
COLLECTED_MAX = 1_024
"""The most partly signed letters that are kept for one sending service."""
AGAIN_S_MIN, AGAIN_S_MAX = 0.5, 60.0
LOOK_S = 10.0  # the interval of `watch`
NAME_MS = 5_000
"""How long the result of a service name lookup is cached."""


@dataclass
class _Delivery:
    to: ServiceRecord | None = None
    answered: set[NodeId] = field(default_factory=set)  # the receiver's replicas that have acknowledged
    done: asyncio.Event = field(default_factory=asyncio.Event)


class InterServiceMessages:
    def __init__(self, context: HostContext, services: dict[Digest, HostedService]) -> None:
        self._node = context.node
        self._key = context.slot_key
        self._services = services
        self._records = context.node.part(ServiceRecords)
        self._under_way: dict[Digest, set[bytes]] = {}
        self._deliveries: dict[Digest, _Delivery] = {}
        self._names: dict[str, tuple[int, asyncio.Future[ServiceRecord | None]]] = {}
        self._collected: dict[Digest, OrderedDict[NamedLetter, dict[NodeId, bytes]]] = {}
        context.listeners.append(self._on_commit)
        context.node.read(LetterSent, self._on_letter)
        context.node.read(MessageServed, self._on_served)

    # Sending

    async def watch(self) -> None:
        """Periodically send stored letters that were delayed by the limit, a restart or missing history."""
        while True:
            for hosted in list(self._services.values()):
                for row in islice(hosted.rows.saved_names(UNSENT), UNDER_WAY_MAX):
                    self._begin(hosted, row)
            self._names = {name: one for name, one in self._names.items() if self._node.now() - one[0] < NAME_MS}
            self._collected = {service: one for service, one in self._collected.items() if one}
            await asyncio.sleep(LOOK_S)

    def _on_commit(self, hosted: HostedService, entry: SlotEntry, turn: Turn) -> None:
        for row in hosted.history.letter_rows(entry):
            self._begin(hosted, row)

    def _begin(self, hosted: HostedService, row: bytes) -> None:
        rows = self._under_way.setdefault(hosted.record.service, set())
        if row not in rows and len(rows) < UNDER_WAY_MAX and hosted.rows.has(UNSENT, row):
            rows.add(row)
            self._node.spawn_contained(hosted.record.service, self._send(hosted, row))

    async def _send(self, hosted: HostedService, row: bytes) -> None:
        try:
            if found := hosted.history.letter_of(row):
                await self._deliver(hosted, named_letter(hosted.key, found[0]), found[1] + DAY_MS)
            hosted.rows.put(UNSENT, row, None)
        finally:
            self._under_way[hosted.record.service].discard(row)

    async def _deliver(self, hosted: HostedService, named: NamedLetter, until_ms: int) -> None:
        key = message_id(letter_message(hosted.record, named))
        pause_s = AGAIN_S_MIN
        delivery = self._deliveries[key] = _Delivery()
        try:
            while hosted.place.votes and not delivery.done.is_set() and self._node.ports.clock.now_ms() < until_ms:
                with suppress(NoNetwork):
                    if (to := await self._service_named(named.letter.to)) is None:
                        return
                    delivery.to = to
                    sent = LetterSent(to.service, named, self._key.sign(named))
                    self._node.put(partial(hosted.place.send, [seat.member for seat in to.seats], sent))
                await wait_for_event(delivery.done, 1000 * pause_s)
                pause_s = min(2 * pause_s, AGAIN_S_MAX)
        finally:
            del self._deliveries[key]

    async def _service_named(self, name: str) -> ServiceRecord | None:
        """Look up a service by name. Letters to the same name share one ledger request."""
        if name not in self._names or self._node.now() - self._names[name][0] > NAME_MS:
            self._names[name] = self._node.now(), asyncio.ensure_future(self._look_up(name))
        return await asyncio.shield(self._names[name][1])

    async def _look_up(self, name: str) -> ServiceRecord | None:
        try:
            return next(iter(await self._records.ask(name=name)), None)
        except NoNetwork:
            if (known := self._records.known_as(name)) is None:
                raise
            return known

    def _on_served(self, letter: Message, turn: Turn) -> None:
        delivery = self._deliveries and self._deliveries.get(decode(letter.body, MessageServed).answered.message)
        if delivery and delivery.to and delivery.to.seat_of(letter.sender):
            delivery.answered.add(letter.sender)
            if len(delivery.answered) > delivery.to.liars_max:
                delivery.done.set()

    # Receiving

    def _on_letter(self, letter: Message, turn: Turn) -> None:
        sent = decode(letter.body, LetterSent)
        hosted, named = self._services.get(sent.to), sent.named
        if hosted is None or named.letter.to != hosted.record.name:
            return
        sender = self._records.known(named.letter.service)
        if sender is None or not has_signed(sender.seat_of(letter.sender), named, sent.signature):
            self._records.refresh(named.letter.service, letter.sender)
        elif hosted.history.has_message(message_id(message := letter_message(sender, named))):
            hosted.intake.sent(letter.sender, message, turn)
        else:
            signatures = self._collect(sender, named, SeatSignature(letter.sender, sent.signature))
            for one in signatures:
                hosted.intake.sent(one.member, letter_message(sender, named, signatures), turn)
            hosted.make_progress(turn)

    def _collect(self, sender: ServiceRecord, named: NamedLetter, new: SeatSignature) -> list[SeatSignature]:
        """Add a signature to a letter. Return all its signatures once there are enough, and an empty list before."""
        letters = self._collected.setdefault(sender.service, OrderedDict())
        letters.setdefault(named, {})[new.member] = new.signature
        present = [SeatSignature(*one) for one in letters[named].items() if sender.seat_of(one[0])]
        if len(present) >= sender.needed:
            del letters[named]
            return present
        if len(letters) > COLLECTED_MAX:
            letters.popitem(last=False)
        return []
