"""Whether a network has enough operators for a vote, and what to do if it has not."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from quorate.model.responses.admission_views import MemberView

OPERATORS_MIN = 3
"""The smallest quorum that a job gets by default."""
REJOIN = (
    "to give a member an operator of its own, run quorate network remove NAME, then quorate node stop --purge on that "
    "machine (which deletes its keys and credits), and join it with the new invitation"
)


class VotingCapacity(NamedTuple):
    """The number of member providers, of their distinct operators, and of operators with a provider that is reachable
    and accepts jobs. `excludes_this_node` means that this node's own provider was not counted."""

    providers: int
    operators: int
    reachable_operators: int
    excludes_this_node: bool = False

    @property
    def can_vote(self) -> bool:
        """Whether there are enough operators. A job also needs their machines to be up, and to offer its runtime."""
        return self.operators >= OPERATORS_MIN

    @property
    def summary(self) -> str:
        """One line for people, without the fix."""
        counts = f"{_count(self.providers, 'provider')} of {_count(self.operators, 'operator')}"
        if self.excludes_this_node:
            counts += " besides this machine"
        if not self.can_vote:
            scope = " on this machine's jobs" if self.excludes_this_node else ""
            return f"{counts}: this network cannot vote{scope}, because a vote needs {OPERATORS_MIN} operators"
        if self.reachable_operators < OPERATORS_MIN:
            return f"{counts}: enough for a vote, but only {self.reachable_operators} can be used from here now"
        return f"{counts}: jobs can be voted on"

    @property
    def fix(self) -> str:
        """Advice on how to make a vote possible, or an empty string if it already is."""
        return "" if self.can_vote else advise_on_operators(self.providers, self.operators)

    def as_json(self) -> dict[str, object]:
        """Return the field `voting` of a command's JSON output."""
        return {**self._asdict(), "can_vote": self.can_vote, "fix": self.fix}


def assess_voting(members: Iterable[MemberView], *, submits_jobs: bool = True) -> VotingCapacity:
    """Count the current providers among `members`, and their operators. If this node `submits_jobs`, its own provider
    is not counted, because it never votes on those jobs."""
    present = [one for one in members if one.role == "provider" and one.state not in ("removed", "left")]
    providers = [one for one in present if not (submits_jobs and one.state == "this node")]
    reachable = {one.operator for one in providers if one.state in ("this node", "reachable")}
    operators = {one.operator for one in providers}
    return VotingCapacity(len(providers), len(operators), len(reachable), len(providers) < len(present))


def advise_on_operators(providers: int, operators: int) -> str:
    """Return the fix for a network whose `providers` belong to too few `operators`."""
    missing = OPERATORS_MIN - operators
    machines = max(missing, providers - operators)
    options = f" --machines {machines} --separate-operators" if machines > 1 else ""
    fix = f"add providers of {_count(missing, 'more operator')} (quorate network invite{options})"
    return f"{fix}; {REJOIN}" if providers > operators else fix


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"
