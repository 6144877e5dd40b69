"""Brings sealed calls to the members of services, for the owner at the door and for other members."""

from __future__ import annotations

import asyncio

from quorate.errors import NoNetwork
from quorate.mail.postbox import Letter
from quorate.model.codec import decode
from quorate.model.service_calls import SealedCall, SealedReply
from quorate.node.shell import Shell
from quorate.node.turn import Turn

ASK_AGAIN_S = 2.0
CALL_S = 10.0


class MemberCalls:
    """Get it with `node.part`."""

    def __init__(self, node: Shell) -> None:
        self._node = node
        self._waiting: dict[asyncio.Future[SealedReply], SealedCall] = {}
        node.read(SealedReply, self._replied)

    async def call(self, call: SealedCall, seconds: float = CALL_S) -> SealedReply:
        """Repeats the call until the member answers. Raises NoNetwork."""
        waiting: asyncio.Future[SealedReply] = asyncio.get_running_loop().create_future()
        self._waiting[waiting] = call
        try:
            while seconds > 0:
                self._node.put(lambda turn: turn.send(call.member, call, after_save=False))
                await asyncio.wait([waiting], timeout=min(seconds, ASK_AGAIN_S))
                if waiting.done():
                    return waiting.result()
                seconds -= ASK_AGAIN_S
        finally:
            del self._waiting[waiting]
        raise NoNetwork(f"member {call.member.hex()[:8]} does not answer", field="member", fix="quorate service list")

    def _replied(self, letter: Letter, turn: Turn) -> None:
        reply = decode(letter.body, SealedReply)
        for waiting, call in self._waiting.items():
            if (call.member, call.nonce) == (letter.sender, reply.nonce) and not waiting.done():
                waiting.set_result(reply)
