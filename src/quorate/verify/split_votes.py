"""Rules for a *split vote*, in which honest providers return different results: who is paid, and when to stop retrying.

The requester can read the differing results. So if no round reaches a quorum, the last split round is paid for.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from quorate.model.agreement import Agreement
from quorate.model.claim import Opening
from quorate.verify.methods import method_of
from quorate.verify.verdicts import vote_of

SCATTERED_VOTES_MIN = 3
"""The fewest all-different votes that suggest a nondeterministic program. Two could be caused by a single cheater."""


def list_split_voters(terms: Agreement, openings: Iterable[Opening]) -> list[Opening]:
    """Return the providers' revealed votes in a round without a quorum, if they may be paid although they disagree.

    The list is empty if all votes are equal, or if the agreement `terms` does not pay for differing results. Reports of
    a failure are left out.
    """
    voters = [opening for opening in openings if vote_of(opening)] if terms.pays_split_vote else []
    return voters if len({voter.body.vote for voter in voters}) > 1 else []


def list_leading_voters(voters: list[Opening]) -> list[Opening]:
    """Return the voters whose vote is among the most common.

    Only they earn the price, so a lone liar gains nothing by spoiling a round in which the others agree.
    """
    counts = Counter(voter.body.vote for voter in voters)
    return [voter for voter in voters if counts[voter.body.vote] == max(counts.values())]


def is_scattered(terms: Agreement, voters: list[Opening]) -> bool:
    """Return whether enough providers for a quorum voted, at least three, and each for a different result.

    Another round of the job would then end the same way.
    """
    is_enough = len(voters) >= max(SCATTERED_VOTES_MIN, method_of(terms.proof).least)
    return is_enough and len({voter.body.vote for voter in voters}) == len(voters)
