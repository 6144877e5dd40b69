"""Admits the one-time identities (*holders*) that tickets and notes fund, on terms that the node's owner sets."""

from __future__ import annotations

from quorate import errors
from quorate.ledger.rate_limits import REGISTRATIONS
from quorate.model.payments.money import MoneyOrder
from quorate.model.payments.ticket import TicketTerms
from quorate.model.units import HOUR_MS, NodeId
from quorate.node.access.tenant_registry import Registry
from quorate.node.access.tenant_usage import TenantUsage
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node

HOLDERS_AN_HOUR = REGISTRATIONS.most // 2
"""Half of the registrations that the network allows. Holders could otherwise use all by passing one credit along."""
_TERMS = ("ticket_terms", b"own")


class HourlyLimit:
    """A rate limiter that admits `most` distinct names in any hour. A restart resets it."""

    def __init__(self, most: int, what: str) -> None:
        self._most, self._what = most, what
        self._passed_ms: dict[bytes, int] = {}

    def take(self, name: bytes, now_ms: int) -> None:
        self._passed_ms = recent = {one: at_ms for one, at_ms in self._passed_ms.items() if now_ms - at_ms < HOUR_MS}
        if name not in recent and len(recent) >= self._most:
            wait_s = (min(recent.values()) + HOUR_MS - now_ms) // 1000 + 1
            limit, fix = f"{self._most} an hour at this node", f"try again in {wait_s} s; nothing is lost"
            raise errors.QuotaReached(
                f"this node has received too many {self._what} in the last hour", field="ticket", limit=limit, fix=fix
            ).after(wait_s)
        recent.setdefault(name, now_ms)

    def give_back(self, name: bytes) -> None:
        self._passed_ms.pop(name, None)


class HolderGate:
    def __init__(self, node: Node, ledger: LedgerClient, registry: Registry, tenant_usage: TenantUsage) -> None:
        self._node = node
        self._ledger_client = ledger
        self._registry = registry
        self._tenant_usage = tenant_usage
        self._rate_limit = HourlyLimit(HOLDERS_AN_HOUR, "redemptions")
        self.has, self.signer_of = registry.is_holder, tenant_usage.signer_of

    @property
    def terms(self) -> TicketTerms:
        row = self._node.expiry_index.rows.load(*_TERMS)
        return unpack(row, TicketTerms) if row else TicketTerms()

    async def set_terms(self, terms: TicketTerms) -> TicketTerms:
        self._node.expiry_index.rows.put(*_TERMS, pack(terms))
        await self._registry.saved()
        return terms

    async def let_in(self, registration: MoneyOrder) -> None:
        """Register and admit a holder. Call this before funding it, so that a crash cannot lock out a funded holder."""
        account = NodeId(registration.transaction.signer)
        if not self.has(account):  # anyone can replay a redemption from the ledger, so count it only once
            self._rate_limit.take(account, self._node.now())
        try:
            await self._ledger_client.register(registration)
        except errors.QuorateError:
            if not self.has(account):  # nothing was spent, so one note could otherwise exhaust the limit
                self._rate_limit.give_back(account)
            raise
        self._tenant_usage.forget_holders()
        await self._registry.add_holder(account)
