"""Delivers encrypted calls to the members of services, on behalf of the owner or of other members."""

from __future__ import annotations

from quorate.errors import NoNetwork
from quorate.messaging.envelopes import Outgoing
from quorate.model.services.service_admin_calls import SealedCall, SealedReply
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

ASK_AGAIN_S = 2.0
CALL_S = 10.0  # the default timeout of a call


class MemberCalls:
    """A node's pending calls to members. Get it with `node.part`."""

    def __init__(self, node: Node) -> None:
        self._requests = PeerRequests[SealedReply](node, ASK_AGAIN_S)
        self._requests.listen(SealedReply, lambda reply: reply.nonce)

    async def call(self, call: SealedCall, seconds: float = CALL_S) -> SealedReply:
        """Resend the call until the member responds. Raises NoNetwork after `seconds`."""
        if reply := await self._requests.ask(Outgoing(call.member, call), call.nonce, seconds):
            return reply
        raise NoNetwork(
            f"member {call.member.hex()[:8]} does not respond",
            field="member",
            fix="check the service with quorate service list",
        )
