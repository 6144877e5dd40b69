"""A service on the test ledger, and what its members sign."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from itertools import count
from typing import Any

from msgspec.structs import replace
from tests.support.ledger.ledger_world import World

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey
from quorate.hosting.keys import SlotKey
from quorate.ledger import invariants
from quorate.ledger.hosting.services import service_id
from quorate.model.offer import HostingOffer
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ChangeService, NameLeader, OpenService, ServiceRecord, ServiceTerms
from quorate.model.services.service_bill import PostBill, ServiceBill
from quorate.model.services.service_slot import (
    AgreedSlot,
    Milestone,
    SeatSignature,
    SignedLead,
    SignedVow,
    SlotLead,
    SlotResult,
    Vow,
)
from quorate.model.units import DAY_MS, Digest, NodeId

MINUTE, GIGA_FUEL, MEBIBYTE_DAY = 10, 7, 24
TERMS = ServiceTerms(copies_min=0, copies_max=0, spend_day_micro=100_000, domains=())
_NONCES = count()


@cache
def slot_key(member: NodeId) -> SlotKey:
    return SlotKey(SealKey.generate(lambda size: (member * 4)[:size]))


def host(world: World, who: Identity, minute: int = MINUTE, **changes: Any) -> None:
    hosting = HostingOffer(slot_key(who.node_id).public, minute, GIGA_FUEL, MEBIBYTE_DAY)
    world.stand(who, **{"hosting": hosting, "expires_ms": world.now + 30 * DAY_MS, **changes})


def hosts(providers: int = 6, **options: Any) -> World:
    world = World(providers=providers, **options)
    for who in world.providers:
        host(world, who)
    return world


def opening(world: World, **changes: Any) -> OpenService:
    nonce = next(_NONCES).to_bytes(32)
    return replace(
        OpenService(world.network, "book", 4, (), TERMS, nonce, 1_000_000, world.now + 60_000, nonce), **changes
    )


def signatures(statement: Value, members: Iterable[NodeId]) -> tuple[SeatSignature, ...]:
    return tuple(SeatSignature(member, slot_key(member).sign(statement)) for member in members)


FALSE_QUORUMS = ("too few", "one signer three times", "a repeated signer", "a forged signature", "an outsider")
"""The ways in which `Hosted.false_quorum` falls short of three seats."""


class Hosted:
    """A service of the world's requester."""

    def __init__(self, world: World, **changes: Any) -> None:
        self.world, self.owner, self.order = world, world.requester, opening(world, **changes)
        self.id = service_id(self.owner.node_id, value_digest(self.order))
        assert self.status(self.order, self.owner) == "ok"

    @property
    def record(self) -> ServiceRecord:
        return self.world.state.services[self.id].record

    @property
    def seated(self) -> list[NodeId]:
        """The leader first, then the others in turn."""
        members = [seat.member for seat in self.record.seats]
        first = members.index(self.record.leader)
        return members[first:] + members[:first]

    def status(self, value: Value, who: Identity | None = None) -> str:
        status = self.world.status(who or self.world.node, value)
        invariants.check(self.world.state)
        return status

    def change(self, amount: int = 0, status: Any = None, **terms: Any) -> ChangeService:
        world, new = self.world, replace(self.record.terms, **terms) if terms else None
        return ChangeService(
            world.network, self.id, amount, new, status, world.now + 60_000, next(_NONCES).to_bytes(32)
        )

    def set(self, amount: int = 0, status: Any = None, **terms: Any) -> None:
        assert self.status(self.change(amount, status, **terms), self.owner) == "ok"

    def lead(self, slot: str, before: Milestone | None = None, by: NodeId | None = None) -> SignedLead:
        lead = SlotLead(self.id, self.record.term, before or self.record.start, slot_named(slot))
        return SignedLead(lead, slot_key(by or self.record.leader).sign(lead))

    def agreed(self, count: int, signers: int = 3, term: int = 0) -> AgreedSlot:
        head = digest("head", count.to_bytes(8))
        result = SlotResult(self.id, term or self.record.term, head, Milestone(count, head), head)
        return AgreedSlot(result, signatures(result, self.seated[:signers]))

    def false_quorum(self, statement: Value, fault: str) -> tuple[SeatSignature, ...]:
        """Signatures under `statement` that must not count as three. The outsider is a host without a seat."""
        first, second, third = signatures(statement, self.seated[:3])
        outsider = next(who.node_id for who in self.world.providers if who.node_id not in self.seated)
        return {
            "too few": (first, second),
            "one signer three times": (first, first, first),
            "a repeated signer": (first, second, second),
            "a forged signature": (first, second, replace(third, signature=second.signature)),
            "an outsider": (first, second, *signatures(statement, [outsider])),
        }[fault]

    def vow(self, member: NodeId, **shown: Any) -> SignedVow:
        vow = replace(Vow(self.id, self.record.term, None, None, (), None), **shown)
        return SignedVow(vow, *signatures(vow, [member]))

    def naming(self, *vows: SignedVow) -> NameLeader:
        return NameLeader(self.world.network, self.id, vows)

    def take_over(self, **shown: Any) -> NameLeader:
        """All but the leader vow."""
        return self.naming(*(self.vow(member, **shown) for member in self.seated[1:]))

    def bill(self, **changes: Any) -> ServiceBill:
        """The next bill, for no new work unless `changes` say so."""
        meter, now = self.record.meter, self.world.now
        bill = ServiceBill(self.id, meter.bills + 1, now, meter.count, meter.fuel, meter.minutes, 0, (), 0)
        return replace(bill, **changes)

    def posting(self, bill: ServiceBill, signers: int = 3) -> PostBill:
        return PostBill(self.world.network, bill, signatures(bill, self.seated[:signers]))

    def pay(self, **changes: Any) -> None:
        assert self.status(self.posting(self.bill(**changes))) == "ok"


def slot_named(name: str) -> Digest:
    return digest("slot", name.encode())
