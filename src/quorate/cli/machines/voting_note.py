"""Tells the user of a command when the network has too few operators for a vote."""

from __future__ import annotations

from quorate import errors
from quorate.api.endpoints import admission
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder, load_config
from quorate.model.responses.admission_views import MemberView
from quorate.model.responses.voting_capacity import VotingCapacity, assess_voting


def assess_voting_here(members: list[MemberView]) -> VotingCapacity:
    """Count the votes among `members` for this machine's jobs. If it only provides, count them for those of others."""
    config = home_folder() / "node" / "config.json"
    return assess_voting(members, submits_jobs=not config.exists() or "requester" in load_config(config).roles)


def request_voting() -> VotingCapacity | None:
    """Count the operators that this machine's node knows. Return None if it does not respond, because the command
    that reports this has already done its work."""
    try:
        # Otherwise each newcomer would exchange keys with every member.
        return assess_voting_here(foreground.ask(admission.contacts, None))
    except errors.QuorateError:
        return None


def note_voting(voting: VotingCapacity | None) -> None:
    """Print the cause and the fix if the network cannot vote."""
    if voting and not voting.can_vote:
        render.note(f"{voting.summary}; fix: {voting.fix}")
