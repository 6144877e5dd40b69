"""Many slots and many terms with one liar among four, in an order that is as unkind as the rules allow.

The members are a model, and the ledger is the real `compute_takeover`. Signatures are sets that nobody can forge.
The liar signs any slot and any result in its own name, and vows what suits it. Letters arrive late, twice or never.
Honest members vow at any moment. Each slot has one message, and its digest serves as the head after it.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import FRESH, sample
from tests.support.values import made

from quorate.hosting.view_change import Takeover, compute_takeover
from quorate.model.services.service import ServiceRecord, ServiceSeat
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

pytestmark = pytest.mark.slow


SEATS: list[Any] = [bytes([number]) * 32 for number in range(4)]
START = Milestone(0, bytes(32))
RECORD = made(
    ServiceRecord, seats=tuple(made(ServiceSeat, member=one) for one in SEATS), term=1, start=START, first=None
)
Judge = Callable[[ServiceRecord, list[SignedVow]], Takeover | None]


class Lost(Exception):
    pass


@dataclass
class Member:
    term: int = 1
    has_vowed: bool = False
    at: Milestone = START
    open: bytes | None = None
    signed: dict[tuple[int, int], bytes] = field(default_factory=dict)


class Play:
    """`without` names a rule that the members leave out."""

    def __init__(self, seed: int, judge: Judge = compute_takeover, without: str = "") -> None:
        self.chance, self.judge, self.without = random.Random(seed), judge, without
        self.liar = self.chance.choice(SEATS)
        self.record = replace(RECORD, leader=self.chance.choice(SEATS))
        self.members = {one: Member() for one in SEATS}
        self.before: dict[bytes, Milestone] = {}
        self.led: defaultdict[int, list[bytes]] = defaultdict(list)
        self.ran: defaultdict[tuple[int, bytes], set[bytes]] = defaultdict(set)
        self.agreed = {0: START.head}
        self.letters: list[tuple[bytes, int, bytes]] = []
        self.vows: dict[bytes, SignedVow] = {}
        self.caught = 0

    def after(self, slot: bytes) -> Milestone:
        return Milestone(self.before[slot].count + 1, slot)

    def is_agreed(self, slot: bytes) -> bool:
        return len(self.ran[self.record.term, slot]) >= 3

    def sign(self, who: bytes, term: int, slot: bytes) -> None:
        self.ran[term, slot].add(who)
        before = self.before[slot]
        if len(self.ran[term, slot]) < 3:  # no answer can have left
            return
        if self.agreed.setdefault(before.count + 1, slot) != slot or self.agreed[before.count] != before.head:
            raise Lost

    def new_slot(self, before: Milestone) -> bytes:
        slot = self.chance.randbytes(32)
        self.before[slot] = before
        return slot

    def places(self) -> list[Milestone]:
        """What can be proved in this term."""
        return [self.record.start, *(self.after(slot) for slot in self.led[self.record.term] if self.is_agreed(slot))]

    def propose(self) -> None:
        record, own = self.record, self.members[self.record.leader]
        if record.leader == self.liar:
            before = self.chance.choice(self.places()[-2:])
            known = [slot for slot, place in self.before.items() if place == before]
            slot = self.chance.choice([*known[-2:], None]) or self.new_slot(before)
            if record.first and before == record.start and self.chance.random() < 0.7:
                slot = record.first
            self.led[record.term].append(slot)
            self.sign(self.liar, record.term, slot)
            self.letters += [(to, record.term, slot) for to in SEATS if self.chance.random() < 0.5]
            return
        if own.term == record.term and not own.has_vowed and (own.open is None or self.is_agreed(own.open)):
            own.at = self.after(own.open) if own.open else own.at
            slot = (record.first if own.at == record.start else None) or self.new_slot(own.at)
            self.led[own.term].append(slot)
            self.take(record.leader, own.term, slot)
        if own.open:
            self.letters += [(to, own.term, own.open) for to in SEATS if to != record.leader]

    def take(self, who: bytes, term: int, slot: bytes) -> None:
        own, before, record = self.members[who], self.before[slot], self.record
        if who == self.liar:
            self.sign(who, term, slot)
            return
        if term != own.term:
            return
        if before.count > own.at.count:  # it was behind, or has to undo its open slot
            own.at, own.open = before, None
        is_barred = term == record.term and before == record.start and record.first not in (None, slot)
        if before != own.at or (is_barred and self.without != "first"):
            return
        if own.has_vowed and self.without != "the vow":
            own.open = own.open or slot  # its next vow shows the slot, which it does not sign
        elif own.signed.setdefault((term, before.count), slot) == slot or self.without == "signing once":
            own.open = slot
            self.sign(who, term, slot)

    def vow(self, who: bytes) -> None:
        own, record = self.members[who], self.record
        at, held = own.at, own.open
        if who == self.liar:
            at = self.chance.choice(self.places())
            if who == record.leader and self.chance.random() < 0.5:
                self.led[record.term].append(self.new_slot(at))  # a slot that nobody else has
            held = self.chance.choice([None, *(slot for slot in self.led[record.term] if self.before[slot] == at)])
        elif own.term != record.term:
            return
        own.has_vowed = True
        agreed = AgreedSlot(SlotResult(record.service, record.term, at.head, at, at.head), ())
        lead = SignedLead(SlotLead(record.service, record.term, at, held), b"") if held else None
        vow = Vow(record.service, record.term, None if at == record.start else agreed, lead, (), None)
        self.vows[who] = SignedVow(vow, SeatSignature(who, b""))

    def name_leader(self) -> None:
        record = self.record
        found = self.judge(record, [vow for vow in self.vows.values() if self.chance.random() < 0.9])
        if found is None:
            return
        assert not found.caught or record.leader == self.liar
        if self.judge is compute_takeover and found.first not in (None, record.first):
            shown = {who for who, one in self.vows.items() if one.vow.open and one.vow.open.lead.slot == found.first}
            assert shown - {record.leader}, "the next term could never get its first slot"
        self.record = replace(record, term=record.term + 1, leader=found.heirs[0], start=found.start, first=found.first)
        self.vows, self.caught = {}, self.caught + found.caught

    def hear(self, who: bytes) -> None:
        if self.members[who].term < self.record.term:
            self.members[who] = Member(self.record.term, at=self.record.start)

    def run(self, steps: int = 600) -> Play:
        chance = self.chance
        for _ in range(steps):
            what = chance.random()
            if what < 0.2:
                self.propose()
            elif what < 0.75 and self.letters:
                at = chance.randrange(len(self.letters))
                letter = self.letters[at] if chance.random() < 0.1 else self.letters.pop(at)
                if chance.random() < 0.9:
                    self.take(*letter)
            elif what < 0.87:
                self.hear(chance.choice(SEATS))
            elif what < 0.95:
                self.vow(chance.choice(SEATS))
            else:
                self.name_leader()
        return self


def test_no_agreed_slot_is_lost_and_no_number_gets_two_answers() -> None:
    plays = [Play(FRESH + seed).run() for seed in range(sample(150, large=400))]
    assert sum(len(play.agreed) - 1 for play in plays) > len(plays)
    assert sum(play.record.term - 1 for play in plays) > 2 * len(plays)
    assert any(play.caught for play in plays)


def _forgets_first(record: ServiceRecord, vows: list[SignedVow]) -> Takeover | None:
    return compute_takeover(replace(record, first=None), vows)


def _forgets_open_slots(record: ServiceRecord, vows: list[SignedVow]) -> Takeover | None:
    return compute_takeover(record, [replace(one, vow=replace(one.vow, open=None)) for one in vows])


def _counts_the_leader(record: ServiceRecord, vows: list[SignedVow]) -> Takeover | None:
    """A ledger that does not wait for the other three: it lets the leader's vow stand in for one that is missing."""
    said = {one.by.member: one for one in vows}
    missing = [one for one in SEATS if one not in said]
    if len(missing) == 1 and record.leader in said:
        vows = [*vows, replace(said[record.leader], by=SeatSignature(missing[0], b""))]
    return compute_takeover(record, vows)


def _ignores_the_leaders_slot(record: ServiceRecord, vows: list[SignedVow]) -> Takeover | None:
    """A ledger that drops the leader's slot, and still counts its vow."""
    bare = [replace(one, vow=replace(one.vow, open=None)) if one.by.member == record.leader else one for one in vows]
    return compute_takeover(record, bare)


@pytest.mark.parametrize(
    "flaw",
    [
        *({"without": rule} for rule in ("signing once", "the vow", "first")),
        *(
            {"judge": one}
            for one in (_forgets_first, _forgets_open_slots, _counts_the_leader, _ignores_the_leaders_slot)
        ),
    ],
    ids=lambda flaw: flaw.get("without") or flaw["judge"].__name__,
)
def test_an_answer_is_lost_if_a_rule_is_left_out(flaw: dict[str, Any]) -> None:
    with pytest.raises(Lost):
        any(not Play(seed, **flaw).run() for seed in range(4_000))
