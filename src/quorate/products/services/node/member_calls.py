"""Brings sealed calls to the members of services, for the owner at the API and for other members."""

from __future__ import annotations

from quorate.errors import NoNetwork
from quorate.messaging.envelopes import Message
from quorate.model.codec import decode
from quorate.model.service_admin_calls import SealedCall, SealedReply
from quorate.node.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peer_requests import PeerRequests

ASK_AGAIN_S = 2.0
CALL_S = 10.0


class MemberCalls:
    """Get it with `node.part`."""

    def __init__(self, node: Node) -> None:
        self._open = PeerRequests[SealedReply](node, ASK_AGAIN_S)
        node.read(SealedReply, self._replied)

    async def call(self, call: SealedCall, seconds: float = CALL_S) -> SealedReply:
        """Repeats the call until the member answers. Raises NoNetwork."""
        if reply := await self._open.ask(call.member, call, (call.member, call.nonce), seconds):
            return reply
        raise NoNetwork(f"member {call.member.hex()[:8]} does not answer", field="member", fix="quorate service list")

    def _replied(self, message: Message, turn: Turn) -> None:
        reply = decode(message.body, SealedReply)
        self._open.answered((message.sender, reply.nonce), reply)
