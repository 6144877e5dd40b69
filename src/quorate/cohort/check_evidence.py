"""Reads a check from a job's roster, draw and openings, for the requester's node, the ledger and receipts alike."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

import msgspec

from quorate.cohort.selection import draw_order
from quorate.crypto.digests import digest
from quorate.model.agreement import Roster, RosterEntry
from quorate.model.checks import ConfirmersDrawn
from quorate.model.claim import Opening
from quorate.model.demands import THIN_POOL
from quorate.model.job import JobCore
from quorate.model.runs.trap import LATE, RunStatus
from quorate.model.units import NodeId
from quorate.model.verdict import Tally
from quorate.verify.check.counting import Check, Claim, count_enough, judge
from quorate.verify.claims import commit_digest
from quorate.verify.verdicts import vote_of

TIMED_OUT = Claim(RunStatus.WALL_CLOCK, is_cut_short=True)


class CheckTerms(msgspec.Struct, frozen=True):
    """The pool of a check and the demands of its job. `drawn` is set once the ledger has the lead's commitment."""

    roster: Roster
    copies: int
    allows_thin_pool: bool
    budget_micro: int
    drawn: ConfirmersDrawn | None = None

    @classmethod
    def of(cls, core: JobCore, roster: Roster, drawn: ConfirmersDrawn | None = None) -> CheckTerms:
        return cls(roster, core.proof.replicas, THIN_POOL in core.demands.allow, core.budget_micro, drawn)

    @property
    def operators(self) -> dict[NodeId, str]:
        return {entry.provider: entry.operator for entry in self.roster.entries}

    @property
    def weights(self) -> tuple[int, ...]:
        """The weight of each operator, the highest first."""
        return tuple(sorted((entry.weight for entry in list_operators(self.roster)), reverse=True))

    @property
    def enough(self) -> int:
        """The number of agreeing operators that needs no order, while nobody differs."""
        return count_enough(len(list_operators(self.roster)), self.copies, self.allows_thin_pool)


@lru_cache(maxsize=64)
def list_operators(roster: Roster) -> tuple[RosterEntry, ...]:
    """Return the heaviest entry of each operator, sorted by its name. Further machines must not raise its chances."""
    heaviest = {entry.operator: entry for entry in sorted(roster.entries, key=lambda entry: entry.weight)}
    return tuple(heaviest[name] for name in sorted(heaviest))


@lru_cache(maxsize=1024)
def order_confirmers(roster: Roster, lead: str, drawn: ConfirmersDrawn | None) -> tuple[str, ...]:
    """Return all operators but the lead, in the drawn order, or by name if there is no draw."""
    others = tuple(entry for entry in list_operators(roster) if entry.operator != lead)
    if drawn:
        others = draw_order(Roster(roster.network, others), digest("confirmers", drawn.agreement, drawn.beacon))
    return tuple(entry.operator for entry in others)


def read_claim(opening: Opening) -> Claim:
    if vote := vote_of(opening):
        return Claim(vote)
    status = opening.body.vote.status
    return TIMED_OUT if status in LATE else Claim(status, is_cut_short=True)


def build_check(terms: CheckTerms, openings: Sequence[Opening]) -> Check:
    """Return the check with these valid openings: at least one, and at most one of each operator.

    The draw counts only with the opening of the very commitment that it followed. Otherwise the first opening leads.
    """
    drawn, operators = terms.drawn, terms.operators
    posted = next((one for one in openings if drawn and _compute_commitment(one) == drawn.commitment), None)
    lead = operators[(posted or openings[0]).member]
    return Check(
        lead=lead,
        order=order_confirmers(terms.roster, lead, drawn if posted else None),
        claims={operators[opening.member]: read_claim(opening) for opening in openings},
        copies=terms.copies,
        is_drawn=posted is not None,
        allows_thin_pool=terms.allows_thin_pool,
    )


def _compute_commitment(opening: Opening) -> bytes:
    return commit_digest(opening.network, opening.assignment, opening.member, opening.body, opening.nonce)


def tally_check(terms: CheckTerms, committed: Sequence[NodeId], openings: Sequence[Opening], is_final: bool) -> Tally:
    """Return the record of a check. Members and openings are in the order of the escrow's draw.

    A result is accepted only if it `is_final`. The requester's node decides that, because it alone knows whom its user
    distrusts and which other checks are open. It says so by acknowledging the result.
    """
    verdict = judge(build_check(terms, openings)) if is_final and openings else None
    votes = {opening.member: vote for opening in openings if (vote := vote_of(opening))}
    agreed = tuple(member for member, vote in votes.items() if verdict and verdict.claim == Claim(vote))
    opened = {opening.member for opening in openings}
    return Tally(
        round=1,
        outcome="accepted" if agreed else "split" if len(set(votes.values())) > 1 else "short",
        agreed=agreed,
        dissented=tuple(member for member in votes if member not in agreed),
        failed=tuple(opening.member for opening in openings if opening.member not in votes),
        silent=tuple(member for member in committed if member not in opened),
    )
