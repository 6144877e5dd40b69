"""The pool of a tenant: an account on the ledger that pays each newcomer the same amount.

So the ledger shows to which tenant a key belongs, but not who has invited it. The pool's key follows from the node's.
"""

from __future__ import annotations

from quorate.access.tenants import PAYMENT_MS
from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.messaging.signed_transactions import own_registration, signed_order
from quorate.model.transaction import TransferCredits
from quorate.model.units import DIGEST_BYTES, MicroCredits, Millis, NodeId
from quorate.node.ledger_client import LedgerClient
from quorate.node.node import Node


class TenantPool:
    def __init__(self, node: Node, ledger: LedgerClient, space: bytes) -> None:
        self._node = node
        self._ledger_client = ledger
        seed = digest("tenant pool", node.identity.to_bytes(), space)
        self._keys = Identity.generate(node.identity.bundle.suite, lambda size: seed)
        self.account = self._keys.node_id

    async def open(self) -> None:
        await self._ledger_client.register(
            own_registration(self._keys, self._node.network, self._node.ports.entropy.draw)
        )

    async def balance_micro(self) -> int:
        return (await self._ledger_client.holdings(self.account)).balance_micro

    async def pay(self, to: NodeId, amount_micro: int, expires_ms: int, nonce: bytes) -> None:
        """The same arguments again move nothing."""
        network = self._node.network
        move = TransferCredits(network, to, MicroCredits(amount_micro), Millis(expires_ms), nonce)
        await self._ledger_client.move(signed_order(self._keys, network, move, self._node.ports.entropy.draw))

    async def pay_all(self, to: NodeId) -> None:
        ports = self._node.ports
        if left_micro := await self.balance_micro():
            await self.pay(to, left_micro, ports.clock.now_ms() + PAYMENT_MS, ports.entropy.draw(DIGEST_BYTES))
