"""Computes a job's verdict from the revealed votes (openings), for requester, members, ledger and receipts alike.

A report of a failure is no vote (rule R5 of docs/spec/protocol.md). The members of a round are those in its RoundClose.
The proof method sets a round's size, and how many of its members must agree. This threshold stays the same if members
are missing. An outcome below it never wins, even if it has the most votes (message 9, rule R7).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from typing import Generic, Literal, NamedTuple, TypeVar

from msgspec.structs import replace

from quorate.model.agreement import Agreement
from quorate.model.claim import Opening, Vote
from quorate.model.demands import Proof
from quorate.model.runs.trap import is_votable
from quorate.model.sentences.sentence_wording import CARRIED
from quorate.model.units import Digest, NodeId
from quorate.model.verdict import Tally, Verdict
from quorate.verify.methods import method_of

Choice = TypeVar("Choice", bound=Hashable)
Voter = TypeVar("Voter", bound=Hashable)


class VoteCount(NamedTuple, Generic[Voter, Choice]):
    """The result of a count. `outcome` is accepted if `choice` has reached the threshold, split if no choice can reach
    it any more, and open otherwise. `agreed` voted for `choice`, `dissented` for something else, and `failed` reported
    a failure."""

    outcome: Literal["accepted", "split", "open"]
    choice: Choice | None
    agreed: tuple[Voter, ...]
    dissented: tuple[Voter, ...]
    failed: tuple[Voter, ...]


def count(votes: Mapping[Voter, Choice | None], size: int, needed: int) -> VoteCount[Voter, Choice]:
    """Count the votes of a round with `size` members, of which `needed` must agree.

    A vote of None is a failure, and members who are not in `votes` may still vote. Voters keep their order. Returns
    whether a choice is accepted, still can be, or no longer can be, and who agreed, dissented or failed.
    """
    groups: dict[Choice, list[Voter]] = {}
    failed: list[Voter] = []
    for voter, choice in votes.items():
        if choice is None:
            failed.append(voter)
        else:
            groups.setdefault(choice, []).append(voter)
    best = max(groups, key=lambda choice: len(groups[choice]), default=None)
    top = len(groups[best]) if best is not None else 0
    # The threshold does not shrink when members fail or stay silent. Otherwise colluders could win by keeping honest
    # members away.
    if best is not None and top >= needed:
        others = tuple(voter for choice, voters in groups.items() if choice != best for voter in voters)
        return VoteCount(
            outcome="accepted", choice=best, agreed=tuple(groups[best]), dissented=others, failed=tuple(failed)
        )
    awaited = size - len(votes)
    everyone = tuple(voter for voters in groups.values() for voter in voters)
    return VoteCount(
        outcome="open" if top + awaited >= needed else "split",
        choice=None,
        agreed=(),
        dissented=everyone,
        failed=tuple(failed),
    )


def is_contradictory(votes: Collection[Choice | None], size: int, needed: int) -> bool:
    """Return whether so many voters contradict the leading choice that it cannot win, even with all missing votes.

    Honest voters agree, so this takes at least `size - needed + 1` dishonest ones. The round has `size` voters, of
    which `needed` must agree. A vote of None is a failure, and contradicts nothing.
    """
    groups = Counter(vote for vote in votes if vote is not None)
    return size - (groups.total() - max(groups.values(), default=0)) < needed


def vote_of(opening: Opening) -> Vote | None:
    """Return the vote in a revealed claim, or None if it reports a failure. Failures never count as agreement."""
    vote = opening.body.vote
    return vote if is_votable(vote.status) else None


def count_openings(openings: Mapping[NodeId, Opening], proof: Proof, width: int) -> VoteCount[NodeId, Vote]:
    """Count the results that providers revealed in a round of a job, and return whether enough agree, and who does.

    `width` is the number of providers in the round. The job's proof method, `proof`, sets how many must agree.
    """
    return count(
        {member: vote_of(opening) for member, opening in openings.items()}, width, method_of(proof).needed(width)
    )


def tally_openings(
    number: int, members: Sequence[NodeId], openings: Mapping[NodeId, Opening], proof: Proof, width: int
) -> Tally:
    """Return the record of a job's round `number`: its outcome, and who agreed, dissented, failed or stayed silent.

    `members` are the providers that committed to a result before the round closed; only their revealed results in
    `openings` count. `width` is the planned number of providers, and `proof` sets how many must agree.
    """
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


def build_verdict(
    agreement: Agreement,
    agreement_id: Digest,
    tallies: Sequence[Tally],
    vote: Vote | None,
    reexecuted: bool,
    openings: Iterable[Opening] = (),
) -> Verdict:
    """Return the verdict on a job, which says whether a result was accepted, from the vote counts of its rounds.

    `vote` is the accepted result, or None if there is none. `reexecuted` says whether a further provider ran the job as
    a check. `openings` are the revealed results of all rounds.
    """
    if agreement.clears_honest_votes:
        # A round without a quorum lists all its voters as dissenting. Clear those who voted for the accepted result.
        right = {opening.member for opening in openings if opening.body.vote == vote}
        tallies = [
            replace(tally, dissented=tuple(member for member in tally.dissented if member not in right))
            for tally in tallies
        ]
    return Verdict(
        network=agreement.network,
        agreement=agreement_id,
        accepted=vote is not None,
        vote=vote,
        rule=method_of(agreement.proof).rule,
        reason="" if vote is not None else CARRIED["no_outcome"],
        reexecuted=reexecuted,
        rounds=tuple(tallies),
    )
