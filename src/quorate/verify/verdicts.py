"""Computes the verdict from the openings. The requester, the members, the ledger and readers of a receipt all use this
code.

A vote counts only if its status is votable (R5). The members of a round are those in its RoundClose. The proof
method says how wide a round is, and how many of its members must agree.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorate.model.agreement import Agreement
from quorate.model.claim import Opening, Vote
from quorate.model.demands import Proof
from quorate.model.trap import is_votable
from quorate.model.units import Digest, NodeId
from quorate.model.verdict import Tally, Verdict
from quorate.verify.counting import VoteCount, count
from quorate.verify.methods import method_of


def vote_of(opening: Opening) -> Vote | None:
    """The vote in an opening. None if it reports a failure, because failures never count as agreement."""
    vote = opening.body.vote
    return vote if is_votable(vote.status) else None


def count_openings(openings: Mapping[NodeId, Opening], proof: Proof, width: int) -> VoteCount[NodeId, Vote]:
    return count(
        {member: vote_of(opening) for member, opening in openings.items()}, width, method_of(proof).needed(width)
    )


def tally(
    number: int, members: Sequence[NodeId], openings: Mapping[NodeId, Opening], proof: Proof, width: int
) -> Tally:
    """Counts a round. `members` are those of its RoundClose, in its order."""
    opened = {member: openings[member] for member in members if member in openings}
    result = count_openings(opened, proof, width)
    return Tally(
        round=number,
        outcome="accepted" if result.outcome == "accepted" else "split" if result.outcome == "split" else "short",
        agreed=result.agreed,
        dissented=result.dissented,
        failed=result.failed,
        silent=tuple(member for member in members if member not in openings),
    )


def verdict_of(
    agreement: Agreement, agreement_id: Digest, tallies: Sequence[Tally], vote: Vote | None, reexecuted: bool
) -> Verdict:
    """Makes the verdict. `vote` is the accepted vote, if the last tally is `accepted`."""
    return Verdict(
        network=agreement.network,
        agreement=agreement_id,
        accepted=vote is not None,
        vote=vote,
        rule=method_of(agreement.proof).rule,
        reason="" if vote is not None else "no outcome reached the threshold",
        reexecuted=reexecuted,
        rounds=tuple(tallies),
    )
