"""Warns the user when the network has too few operators to vote on a job."""

from __future__ import annotations

from quorate import errors
from quorate.api.endpoints import admission
from quorate.cli.terminal import foreground, render
from quorate.home.config import home_folder, load_config
from quorate.model.responses.admission_views import MemberView
from quorate.model.responses.voting_capacity import VotingCapacity, assess_voting


def assess_voting_here(members: list[MemberView]) -> VotingCapacity:
    """Count the votes available for this machine's jobs or, if it submits none, for other members' jobs."""
    config = home_folder() / "node" / "config.json"
    return assess_voting(members, submits_jobs=not config.exists() or "requester" in load_config(config).roles)


def request_voting() -> VotingCapacity | None:
    """Count the votes among the node's known members. Return None on error, since this is only for a warning."""
    try:
        # The `members` endpoint would exchange keys with every member; `contacts` lists them without doing so.
        return assess_voting_here(foreground.ask(admission.contacts, None))
    except errors.QuorateError:
        return None


def note_voting(voting: VotingCapacity | None) -> None:
    if voting and not voting.can_vote:
        render.note(f"{voting.summary}; fix: {voting.fix}")
