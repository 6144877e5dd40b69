"""The part of the client with which an operator gives free service and credit."""

from __future__ import annotations

import re

from quorate.api.endpoints import friends as verbs
from quorate.client.api_client import ApiClient
from quorate.errors import InvalidField
from quorate.model.friends import FriendOrder, FriendView, Repayment

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")


class FriendMethods:
    """Each of these returns the whole list."""

    _api: ApiClient

    async def friends(self) -> tuple[FriendView, ...]:
        """The friends of your node, their friends, and who owes what."""
        return (await self._api.ask(verbs.friends, None)).friends

    async def add_friend(
        self, node: str, *, free: bool = False, credit_micro: int = 0, vouch: bool = False
    ) -> tuple[FriendView, ...]:
        """Writes the rule for the node with this name or id; `FriendOrder` explains it. Raises UnknownAccount."""
        return (await self._api.ask(verbs.add_friend, FriendOrder(node_named(node), free, credit_micro, vouch))).friends

    async def remove_friend(self, node: str) -> tuple[FriendView, ...]:
        """Raises UnknownFriend."""
        return (await self._api.ask(verbs.remove_friend, verbs.FriendName(node_named(node)))).friends

    async def note_repayment(self, node: str, amount_micro: int) -> tuple[FriendView, ...]:
        """Lowers the debt of a node. No money moves."""
        return (await self._api.ask(verbs.note_repayment, Repayment(node_named(node), amount_micro))).friends


def node_named(node: str) -> str:
    if not _NAME.fullmatch(node):
        raise InvalidField(ascii(node[:40]), field="node", fix="give a name or an id from quorate network members")
    return node
