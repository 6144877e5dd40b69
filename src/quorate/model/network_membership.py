"""The ledger events for members that join or leave a network, and the messages that distribute them to all nodes."""

import re
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import Count, Hash, Micro, Ms, Node, Word

UNINVITED = "uninvited"
"""The operator and the neighbourhood (group of related operators) of every member that joins by proof of work, without
an invitation. One person can join many times this way, so together they get at most one place in a cohort."""
DIRECT_MEMBERS_MAX = 256
"""The member limit of a network without *hubs*, the public nodes that relay for the others. Each node then connects to
every other, and renews all access rules when one joins."""
MEMBERS_MAX = 4096
NEWS_MAX = 32  # changes in one `MemberNews`
ID_DIGITS_MIN = 8
"""The number of leading digits of an id that are displayed, and that are accepted in place of the full id."""
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


def is_name(text: str) -> bool:
    """Return whether `text` is a valid, safely printable name for a member, an operator or a neighbourhood."""
    return _NAME.fullmatch(text) is not None


def check_name(text: str, field: str) -> None:
    if not is_name(text):
        limit = "1 to 63 letters, digits, dots, hyphens or underscores; a letter or digit first"
        raise InvalidField(
            f"{text[:70]!a} is not a valid name", field=field, limit=limit, fix="choose a name such as acme-1"
        )


class Joined(Value, frozen=True, tag="joined"):
    """Ledger event: a governor has admitted `account`. The treasury has lent it `stake_micro`, and has given
    `credits_micro` to its `user`, or to the account itself if it has none. `number` counts the membership changes from
    1, so that a node can detect a gap."""

    network: Hash
    number: Count
    account: Node
    bundle: KeyBundle
    role: Word
    name: Word
    operator: Word
    neighbourhood: Word  # a named group of related operators
    user: KeyBundle | None
    stake_micro: Micro
    credits_micro: Micro
    height: Count
    time_ms: Ms


class Removed(Value, frozen=True, tag="removed"):
    """Ledger event: `account` is no longer a member, `by` its own decision or that of the governors. It gets its own
    stake, `stake_micro`, back by `due_ms`. `number` counts the membership changes."""

    network: Hash
    number: Count
    account: Node
    by: Node
    stake_micro: Micro
    due_ms: Ms
    height: Count
    time_ms: Ms


class AskMembers(Value, frozen=True, tag="ask_members"):
    """A request for the membership changes after the first `known`, which the node has already saved."""

    network: Hash
    known: Count


class MemberNews(Value, frozen=True, tag="member_news"):
    """A list of membership changes, in order, each with its proof."""

    network: Hash
    changes: Annotated[tuple[Proven, ...], msgspec.Meta(max_length=NEWS_MAX)]
