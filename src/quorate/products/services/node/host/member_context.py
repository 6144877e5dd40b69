"""A member's role in one service, and how it sends to the others. A member with a seat votes; the rest only read."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.hosting.keys import SlotKey
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node


class MemberContext:
    """A member's view of one service. `heard` maps each member to the time of its last message about the service."""

    def __init__(self, node: Node, key: SlotKey, record: ServiceRecord) -> None:
        self.node, self.key, self.record = node, key, record
        self.own = node.node_id
        self.heard: dict[NodeId, int] = {}

    @property
    def votes(self) -> bool:
        return self.record.seat_of(self.own) is not None

    @property
    def leads(self) -> bool:
        return self.record.leader == self.own

    @property
    def others(self) -> list[NodeId]:
        return [member for member in self.record.members if member != self.own]

    @property
    def other_seats(self) -> list[NodeId]:
        return [seat.member for seat in self.record.seats if seat.member != self.own]

    def send(self, members: Iterable[NodeId], value: Value, turn: Turn, *, after_save: bool = False) -> None:
        for member in members:
            turn.send(member, value, after_save=after_save)
