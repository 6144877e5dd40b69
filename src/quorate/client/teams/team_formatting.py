"""Formats the shares, comments and copies of a job for the user."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.client.formatting.units import short
from quorate.model.users.grant import DID

if TYPE_CHECKING:
    from quorate.client.teams.team import PostView

SHARED = "its script, files, variables, data sets, result and comments"
UNREADABLE = "(sealed: your keys do not decrypt it)"
UNPROVEN = "{} left out because of an invalid or missing signature"


def person(did: str, own: str = "") -> str:
    return "you" if did == own else f"key {short(did.removeprefix(DID))}"


def describe_post(post: PostView, own: str) -> str:
    """Describe who did what in a post. `own` is the user's DID, which is shown as `you`."""
    actions = {
        "share": f"shared it with {person(post.subject, own)}",
        "comment": "wrote",
        "copy": f"ran {short(post.subject)} as a copy of {short(post.job)}",
    }
    return f"{person(post.author, own)} {actions[post.kind]}"
