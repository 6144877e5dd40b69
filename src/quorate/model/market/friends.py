"""The messages between friends, and what an operator writes and sees of them (docs/adr/market.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import Micro, Node

FRIENDS_MAX = 64


class Tab(Value, frozen=True, tag="tab"):
    """A provider tells a node that it is a friend, and what it owes there. The node answers with `Vouched`."""

    owed_micro: Micro


class Vouched(Value, frozen=True, tag="vouched"):
    """All nodes for which the sender vouches now. It bears what they do not pay."""

    nodes: Annotated[tuple[Node, ...], msgspec.Meta(max_length=FRIENDS_MAX)]


class FriendOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`node` is the name or id of a member. Its jobs run `free` here, or on credit until it owes `credit_micro`. With
    `vouch`, it may use a tenth of this node's credit at others, and this node bears what it does not pay."""

    node: Annotated[str, msgspec.Meta(max_length=128)]
    free: bool = False
    credit_micro: int = 0
    vouch: bool = False


class Repayment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The operator notes that `node` has paid back so much, in whatever way."""

    node: Annotated[str, msgspec.Meta(max_length=128)]
    amount_micro: int


class FriendView(msgspec.Struct, frozen=True):
    """A friend, a friend's friend, or a node where this one owes. `vouched_by` names who answers for it here. It owes
    `owes_micro`, and may use `left_micro` more. `you_owe_micro` is that node's own word."""

    node: str
    name: str
    free: bool
    credit_micro: int
    vouch: bool
    vouched_by: str
    owes_micro: int
    left_micro: int
    defaulted: bool
    you_owe_micro: int


class FriendList(msgspec.Struct, frozen=True):
    friends: tuple[FriendView, ...]
