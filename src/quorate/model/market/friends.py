"""Messages and API types for friends: nodes whose jobs a provider runs for free or on credit (docs/adr/market.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import Micro, Node

FRIENDS_MAX = 64


class Tab(Value, frozen=True, tag="tab"):
    """A provider's notice to a node that it is a friend, with its debt. The node responds with `Vouched`."""

    owed_micro: Micro


class Vouched(Value, frozen=True, tag="vouched"):
    """All nodes for which the sender currently vouches. The sender is liable for their unpaid debts."""

    nodes: Annotated[tuple[Node, ...], msgspec.Meta(max_length=FRIENDS_MAX)]


class FriendOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to make the member `node` (a name or id) a friend. Its jobs run here for `free`, or on credit up to
    `credit_micro`. With `vouch`, it may use a tenth of this node's credit at other providers, at this node's risk."""

    node: Annotated[str, msgspec.Meta(max_length=128)]
    free: bool = False
    credit_micro: int = 0
    vouch: bool = False


class Repayment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The operator's record that `node` has paid back `amount_micro`, by any means."""

    node: Annotated[str, msgspec.Meta(max_length=128)]
    amount_micro: int


class FriendView(msgspec.Struct, frozen=True):
    """A friend, a friend's friend, or a node to which this node owes money. `vouched_by` is the friend that is liable
    for it. It owes `owes_micro`, and may use `left_micro` more. `you_owe_micro` is the debt that it claims from us."""

    node: str
    name: str
    free: bool
    credit_micro: int
    vouch: bool
    vouched_by: str
    owes_micro: int
    left_micro: int
    defaulted: bool  # whether an overdue debt of it has passed to the friend that vouched for it
    you_owe_micro: int


class FriendList(msgspec.Struct, frozen=True):
    friends: tuple[FriendView, ...]
