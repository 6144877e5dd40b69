"""Where the next term of a service starts, by the vows of the present one. The ledger and the members ask the same
function (docs/adr/0138).

A slot is agreed when three of four have signed it. So one of any three vows comes from an honest member that has
signed it, and shows it as agreed or as open. The next term starts at the highest agreed slot and must go on with the
open one. No answer that has left is lost.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from quorate.hosting.head_chain import is_agreed, is_led
from quorate.hosting.keys import has_signed
from quorate.model.service import ServiceRecord
from quorate.model.service_slot import Milestone, SignedVow, Vow
from quorate.model.units import Digest, NodeId


class Takeover(NamedTuple):
    """The next term starts at `start`, and with the slot `first` if that is set. `caught`: the old leader has signed
    two slots for one place. `leaving` gives up its seat if there is a substitute. `heirs` have vowed and may lead, the
    next in turn first."""

    start: Milestone
    first: Digest | None
    caught: bool
    leaving: NodeId | None
    heirs: tuple[NodeId, ...]


def is_valid_vow(record: ServiceRecord, signed: SignedVow) -> bool:
    """Whether a present seat has signed it for the present term, and all that it shows has happened in this term."""
    vow, by = signed.vow, signed.by
    if (vow.service, vow.term) != (record.service, record.term):
        return False
    if vow.agreed and (vow.agreed.result.term != record.term or vow.agreed.result.after.count <= record.start.count):
        return False
    if vow.open and vow.open.lead.before != _reached(record, vow):
        return False
    return (
        has_signed(record.seat_of(by.member), vow, by.signature)
        and (vow.agreed is None or is_agreed(record, vow.agreed))
        and all(is_led(record, lead) for lead in (vow.open, *vow.twice) if lead)
    )


def next_start(record: ServiceRecord, vows: Iterable[SignedVow]) -> Takeover | None:
    """None while the vows are not enough. Pass only valid vows. Of two vows of one member, the later one counts."""
    said = {one.by.member: one.vow for one in vows}
    start = max((_reached(record, vow) for vow in said.values()), key=_height, default=record.start)
    kept = record.first if start == record.start else None
    held = {member: vow.open.lead.slot for member, vow in said.items() if vow.open and vow.open.lead.before == start}
    is_alone = len(record.seats) == 1
    caught = not is_alone and _has_two_slots(said.values())
    # A lying leader could name a slot that nobody else has, and no term could ever go on with it.
    is_unshared = not is_alone and kept is None and list(held) == [record.leader]
    if caught or is_unshared:
        said.pop(record.leader, None)
        held.pop(record.leader, None)
    if len(said) < max(1, record.needed):
        return None
    leaving = record.leader if caught else _unwanted(record, said)
    return Takeover(start, kept or _most_held(held), caught, leaving, _in_turn(record, said))


def _reached(record: ServiceRecord, vow: Vow) -> Milestone:
    return vow.agreed.result.after if vow.agreed else record.start


def _height(milestone: Milestone) -> tuple[int, bytes]:
    return milestone.count, milestone.head


def _has_two_slots(vows: Iterable[Vow]) -> bool:
    leads = {signed.lead for vow in vows for signed in (vow.open, *vow.twice) if signed}
    return len({lead.before for lead in leads}) < len(leads)


def _most_held(held: Mapping[NodeId, Digest]) -> Digest | None:
    """If the leader has signed two slots and one of them was agreed, two of the other three hold that one."""
    holders = Counter(held.values())
    return max(holders, key=lambda slot: (holders[slot], slot), default=None)


def _unwanted(record: ServiceRecord, said: Mapping[NodeId, Vow]) -> NodeId | None:
    """The member that more want gone than can lie, or else one that wants to go. To ask for three wishes would let a
    member stay by putting its own vow among the three."""
    wishes = Counter(vow.without for vow in said.values())
    seated = [seat.member for seat in record.seats]
    voted = (member for member in seated if wishes[member] > record.liars_max)
    willing = (member for member in seated if member in said and said[member].without == member)
    return next(voted, None) or next(willing, None)


def _in_turn(record: ServiceRecord, said: Mapping[NodeId, Vow]) -> tuple[NodeId, ...]:
    """Those that want to go come last."""
    seated = [seat.member for seat in record.seats]
    after = seated.index(record.leader) + 1
    vowed = [member for member in (*seated[after:], *seated[:after]) if member in said]
    return tuple(sorted(vowed, key=lambda member: said[member].without == member))
