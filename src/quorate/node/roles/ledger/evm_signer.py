"""Signs a ledger replica's statements for EVM contracts. `ledger/evm.py` defines what may be signed."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

from quorate.crypto.secp256k1 import EvmKey
from quorate.ledger.evm import Unsigned, build_evm_statement, is_refuted
from quorate.ledger.state import State
from quorate.messaging.envelopes import Message
from quorate.model.contracts.evm import AskEvmSignature, EvmSignatureGiven, EvmStatement
from quorate.model.serialization.codec import decode
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.rate_limits import RateLimits
from quorate.receipt.evm import evm_digest

SIGNATURES_PER_S = 4
"""The rate limit per member. A throttled node retries."""


class EvmSigner:
    def __init__(self, node: Node, state: Callable[[], State]) -> None:
        self._node = node
        self._state = state
        self._allowed = RateLimits(node.now, SIGNATURES_PER_S)
        node.read(AskEvmSignature, self._on_request)

    @cached_property
    def _key(self) -> EvmKey:
        return EvmKey(self._node.identity)

    def _on_request(self, message: Message, turn: Turn) -> None:
        if not self._allowed.takes(message.sender):
            return
        request = decode(message.body, AskEvmSignature)
        found = self._build_statement(request)
        if isinstance(found, Unsigned):
            given = EvmSignatureGiven(request.nonce, found.value, None, b"")
        else:
            signature = self._key.sign(evm_digest(self._node.network, request.job, found))
            given = EvmSignatureGiven(request.nonce, "", found, signature)
        turn.send(message.sender, given, after_save=True)  # an unsaved block could still be lost

    def _build_statement(self, request: AskEvmSignature) -> EvmStatement | Unsigned | None:
        if request.exhibit is None:
            return None if is_refuted(self._state(), request.job) else Unsigned.NOT_REFUTED
        return build_evm_statement(self._state(), self._node.ports.clock.now_ms(), request.job, request.exhibit)
