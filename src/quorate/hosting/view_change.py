"""Computes where a service continues under a new leader (its next *term*), from the view-change votes (`Vow`) of the
current term. The ledger and the members call the same function (docs/adr/services.md).

A block of requests is agreed when three of four members have signed it. So any three votes include one from an honest
signer, which reports the block as agreed or as still open (proposed). The next term starts at the highest agreed block
and must continue with the open one. This guarantees that no request whose response was sent is lost. In a vote, `twice`
has two conflicting proposals (`lead`) of the leader, and `without` names a member to remove.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from quorate.hosting.head_chain import is_agreed, is_signed_by_leader
from quorate.hosting.keys import has_signed
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_slot import Milestone, SignedVow, Vow
from quorate.model.units import Digest, NodeId


class Takeover(NamedTuple):
    """The start of the next term.

    The history continues from `start`, with the block `first` if that is set. `caught` is true if the old leader signed
    two blocks for one position. `leaving` is the member to replace if there is a substitute. `heirs` are the candidates
    for the new leader: the members that voted, in order of preference.
    """

    start: Milestone
    first: Digest | None
    caught: bool
    leaving: NodeId | None
    heirs: tuple[NodeId, ...]


def is_valid_view_change_vote(record: ServiceRecord, signed: SignedVow) -> bool:
    """Return whether a vote to replace a web service's leader is signed by a current voting host, for the current
    leadership term, with valid evidence from that term.
    """
    vote = signed.vow
    by = signed.by
    if (vote.service, vote.term) != (record.service, record.term):
        return False
    if vote.agreed and (vote.agreed.result.term != record.term or vote.agreed.result.after.count <= record.start.count):
        return False
    if vote.open and vote.open.lead.before != _find_last_agreed(record, vote):
        return False
    return (
        has_signed(record.seat_of(by.member), vote, by.signature)
        and (vote.agreed is None or is_agreed(record, vote.agreed))
        and all(is_signed_by_leader(record, lead) for lead in (vote.open, *vote.twice) if lead)
    )


def compute_takeover(record: ServiceRecord, votes: Iterable[SignedVow]) -> Takeover | None:
    """Return where a service's history continues under a new leader, and who may lead, or None if `votes` are too few.

    Pass only votes that `is_valid_view_change_vote` accepts. If a member has two votes, the later one counts.
    """
    by_member = {signed.by.member: signed.vow for signed in votes}
    # Every agreed block carries a quorum of signatures, so one vote is enough to prove it.
    start = max(
        (_find_last_agreed(record, vote) for vote in by_member.values()), key=_rank_milestone, default=record.start
    )
    kept = record.first if start == record.start else None
    held = {
        member: vote.open.lead.slot
        for member, vote in by_member.items()
        if vote.open and vote.open.lead.before == start
    }
    is_alone = len(record.seats) == 1
    caught = not is_alone and _has_conflicting_proposals(by_member.values())
    # A dishonest leader could report an open block that nobody else has, with which no new term could ever continue.
    is_unshared = not is_alone and kept is None and list(held) == [record.leader]
    # Ignore the leader's vote and its block: the other members must then form the quorum without it.
    if caught or is_unshared:
        by_member.pop(record.leader, None)
        held.pop(record.leader, None)
    if len(by_member) < max(1, record.needed):
        return None
    leaving = record.leader if caught else _choose_leaving_member(record, by_member)
    return Takeover(
        start=start,
        first=kept or _find_most_held_block(held),
        caught=caught,
        leaving=leaving,
        heirs=_order_successors(record, by_member),
    )


def _find_last_agreed(record: ServiceRecord, vote: Vow) -> Milestone:
    """Return the latest point in the history that `vote` proves to be agreed, or else the start of the current term."""
    return vote.agreed.result.after if vote.agreed else record.start


def _rank_milestone(milestone: Milestone) -> tuple[int, bytes]:
    """Return the sort key of a point in the history: its message count, then its digest to break ties."""
    return milestone.count, milestone.head


def _has_conflicting_proposals(votes: Iterable[Vow]) -> bool:
    """Return whether the hosts' votes for a new leader show that a web service's leader proposed two different blocks
    for the same position.
    """
    leads = {signed.lead for vote in votes for signed in (vote.open, *vote.twice) if signed}
    return len({lead.before for lead in leads}) < len(leads)


def _find_most_held_block(held: Mapping[NodeId, Digest]) -> Digest | None:
    """Return the digest of the open block that the most members have, or None. `held` has each member's open block.

    If the leader signed two blocks and one of them was agreed, two of the other three members hold the agreed one.
    """
    holders = Counter(held.values())
    return max(holders, key=lambda slot: (holders[slot], slot), default=None)


def _choose_leaving_member(record: ServiceRecord, by_member: Mapping[NodeId, Vow]) -> NodeId | None:
    """Return the member to replace in this view change, or None. `by_member` has each member's vote.

    That is a member whose removal is requested by more members than could be dishonest, or else one that asks to leave.
    A full quorum is not required: three votes start a term, and the member could always make its own one of them.
    """
    removal_votes = Counter(vote.without for vote in by_member.values())
    members = [seat.member for seat in record.seats]
    voted = (member for member in members if removal_votes[member] > record.liars_max)
    willing = (member for member in members if member in by_member and by_member[member].without == member)
    return next(voted, None) or next(willing, None)


def _order_successors(record: ServiceRecord, by_member: Mapping[NodeId, Vow]) -> tuple[NodeId, ...]:
    """Return the candidates for a web service's next leader: the hosts with a vote in `by_member`, in rotation after
    the current leader. Those that want to leave come last.
    """
    members = [seat.member for seat in record.seats]
    after = members.index(record.leader) + 1
    voters = [member for member in (*members[after:], *members[:after]) if member in by_member]
    return tuple(sorted(voters, key=lambda member: by_member[member].without == member))
