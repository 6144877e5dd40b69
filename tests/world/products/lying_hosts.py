"""Members of services that lie. Each is one more role of its node, and changes the letters of every turn."""

from __future__ import annotations

from random import Random
from typing import Any, ClassVar

from msgspec.structs import replace

from quorate.crypto.digests import digest, value_digest
from quorate.model.serialization.codec import Value
from quorate.model.services.service_replication import LeaderDoubted, MessageServed, SlotOpened, SlotRan, VowGiven
from quorate.model.services.service_slot import MessageSlot, SeatSignature, SignedLead, SignedVow, SlotLead
from quorate.model.services.web import WebRequest, sentence
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import Role
from quorate.products.services.node.host.service_host import ServiceHost


class LyingHost(Role):
    """It is honest until its class says that it `lies`: a story names the liar after the draw."""

    name = "lying"
    liars: ClassVar[dict[NodeId, str]] = {}

    def __init__(self, node: Node) -> None:
        provider: Any = node.roles[0]
        self.host: ServiceHost = provider.plugin(ServiceHost)
        self.own, self.dice = node.node_id, Random(node.ports.entropy.draw(8))

    def on_turn_end(self, turn: Turn) -> None:
        if (way := self.liars.get(self.own)) is None:
            return
        lie = getattr(self, self.dice.choice(WAYS) if way == "anything" else way)
        for letters in (turn.now, turn.later):
            said = ((letter, lie(letter.to, letter.value)) for letter in letters)
            letters[:] = [letter._replace(value=value) for letter, value in said if value is not None]

    def _led(self, opened: SlotOpened, slot: MessageSlot) -> SlotOpened:
        lead = replace(opened.signed.lead, slot=value_digest(slot))
        return replace(opened, signed=SignedLead(lead, self.host.slot_key.sign(lead)), slot=slot)

    def _leads(self, value: SlotOpened) -> bool:
        return self.host.services[value.slot.service].place.leads

    def two_slots(self, to: NodeId, value: Value) -> Value | None:
        if isinstance(value, SlotOpened) and self._leads(value):
            last = self.host.services[value.slot.service].place.other_seats[-1]
            return self._led(value, replace(value.slot, time_ms=value.slot.time_ms + 1)) if to == last else value
        return value

    def ignores(self, to: NodeId, value: Value) -> Value | None:
        """It goes on with other messages, but drops those with the body `unwelcome`."""
        for kept in self.host.services.values():
            kept.intake.take = _refusing(type(kept.intake).take.__get__(kept.intake))  # type: ignore[method-assign]
        return value

    def forges_order(self, to: NodeId, value: Value) -> Value | None:
        if not isinstance(value, SlotOpened) or not self._leads(value):
            return value
        forged = replace(
            value.slot.messages[0], origin="owner", request=WebRequest("PUT", "/_quorate/release", (), b"")
        )
        return self._led(value, replace(value.slot, messages=(forged,))) if value.slot.number else value

    def repeats(self, to: NodeId, value: Value) -> Value | None:
        """It orders message 1 once more."""
        if not isinstance(value, SlotOpened) or not self._leads(value):
            return value
        earlier = self.host.services[value.slot.service].history.entry_from(1)
        return self._led(value, replace(value.slot, messages=earlier.slot.messages)) if earlier else value

    def wrong_results(self, to: NodeId, value: Value) -> Value | None:
        if not isinstance(value, SlotRan):
            return value
        result = replace(value.result, after=replace(value.result.after, head=digest("another head")))
        return replace(value, result=result, signature=self.host.slot_key.sign(result))

    def wrong_replies(self, to: NodeId, value: Value) -> Value | None:
        if not isinstance(value, MessageServed):
            return value
        reply = sentence(200, "a lie")
        return replace(value, answered=replace(value.answered, reply=value_digest(reply)), reply=reply)

    def false_vows(self, to: NodeId, value: Value) -> Value | None:
        """It hides what it has signed. As a leader it shows a slot that does not exist. It doubts every leader."""
        if isinstance(value, SlotRan) and self.dice.random() < 0.3:
            return LeaderDoubted(value.result.service, value.result.term, None)
        if not isinstance(value, VowGiven):
            return value
        key, kept = self.host.slot_key, self.host.services[value.signed.vow.service]
        lead = SlotLead(kept.record.service, kept.record.term, kept.record.start, digest("no slot"))
        vow = replace(
            value.signed.vow, agreed=None, open=SignedLead(lead, key.sign(lead)) if kept.place.leads else None
        )
        return VowGiven(SignedVow(vow, SeatSignature(self.own, key.sign(vow))))

    def silence(self, to: NodeId, value: Value) -> Value | None:
        return None if isinstance(value, SlotOpened | SlotRan | MessageServed | VowGiven) else value


WAYS = ("two_slots", "forges_order", "wrong_results", "wrong_replies", "false_vows", "silence")


def _refusing(take: Any) -> Any:
    return lambda sender, key, message: (
        sentence(503, "no") if message.request.body == b"unwelcome" else take(sender, key, message)
    )
