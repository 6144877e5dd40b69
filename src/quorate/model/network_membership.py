"""Who belongs to a network: the events by which members come and go, and the messages that bring them to every node."""

import re
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import Count, Hash, Micro, Ms, Node, Word

UNINVITED = "uninvited"
"""The operator and the neighbourhood of everybody who joins for a puzzle. One person can solve many puzzles, so all of
them together get one place in a job."""
DIRECT_MEMBERS_MAX = 256
"""Without hubs, each node has a connection and access rules for every other one, and renews all when one joins."""
MEMBERS_MAX = 4096
NEWS_MAX = 32
ID_DIGITS_MIN = 8
"""So many digits of an id are shown, and may stand for it."""
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


def is_name(text: str) -> bool:
    """Whether `text` may name a member, an operator or a neighbourhood. Such words are printed on others' terminals."""
    return _NAME.fullmatch(text) is not None


def check_name(text: str, field: str) -> None:
    if not is_name(text):
        limit = "1 to 63 letters, digits, dots, hyphens or underscores; a letter or digit first"
        raise InvalidField(
            f"{text[:70]!a} is not a valid name", field=field, limit=limit, fix="choose a name such as acme-1"
        )


class Joined(Value, frozen=True, tag="joined"):
    """Ledger event: a governor has admitted `account`. The treasury has lent it `stake_micro`, and given
    `credits_micro` to its `user`, or else to itself. `number` counts the changes of members, from 1, so that a node
    notices a gap."""

    network: Hash
    number: Count
    account: Node
    bundle: KeyBundle
    role: Word
    name: Word
    operator: Word
    neighbourhood: Word
    user: KeyBundle | None
    stake_micro: Micro
    credits_micro: Micro
    height: Count
    time_ms: Ms


class Removed(Value, frozen=True, tag="removed"):
    """Ledger event: `account` is no member any more, `by` its own wish or that of the governors. `stake_micro` of its
    own come back until `due_ms`. `number` counts the changes of members."""

    network: Hash
    number: Count
    account: Node
    by: Node
    stake_micro: Micro
    due_ms: Ms
    height: Count
    time_ms: Ms


class AskMembers(Value, frozen=True, tag="ask_members"):
    """A node has saved the first `known` changes of members, and asks for the following ones."""

    network: Hash
    known: Count


class MemberNews(Value, frozen=True, tag="member_news"):
    """Changes of members, in order, each with its proof."""

    network: Hash
    changes: Annotated[tuple[Proven, ...], msgspec.Meta(max_length=NEWS_MAX)]
