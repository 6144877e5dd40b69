"""The API handler of tenants and sessions. It reloads a tenant after each await, because the tenant may have changed. A
`space` is a tenant's id, and the `gate` is the node's `Authenticator`."""

from __future__ import annotations

from functools import cache, cached_property, partial

from msgspec.structs import replace

from quorate.access import tenants as rules
from quorate.access.caller import GIVEN, ROLES, Caller, Scope
from quorate.access.invitations import InvitationLine
from quorate.access.tenants import PAYMENT_MS, SavedInvitation, Tenant
from quorate.access.tokens import OWN_SOCKET, Challenges
from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.errors import AlreadyJoined, InvalidField, NameTaken, NotAllowed, TooFewCredits, UnknownAccess
from quorate.market.amount_formatting import in_credits
from quorate.messaging.signed_transactions import own_registration, signed_order
from quorate.model.network_membership import ID_DIGITS_MIN, check_name
from quorate.model.payments.money import MoneyOrder
from quorate.model.responses.access_views import (
    CallerView,
    PersonView,
    SessionView,
    TenantInvitation,
    TenantInvitationOrder,
    TenantOrder,
    TenantView,
)
from quorate.model.transaction import TransferCredits
from quorate.model.units import DAY_MS, DIGEST_BYTES, MicroCredits, Millis, NodeId
from quorate.model.users.access import JoinTenant, SignIn, SignInOrder
from quorate.model.users.key_recovery import KeysReplaced
from quorate.node.access.grants import GrantBook
from quorate.node.access.tenant_registry import Registry
from quorate.node.access.tenant_usage import TenantUsage
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.node import Node
from quorate.node.roles.requester.role import Requester

_DONE = "keys_ended", b"number"
"""The row with the number of the last key replacement that was handled. It is saved together with the revocations."""


class TenantPool:
    """A tenant's account on the ledger, which pays each new user the same amount. The ledger therefore shows to which
    tenant a key belongs, but not who invited it. The pool's key is derived from the node's key."""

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
        """Transfer credits from the pool. A repeated call with the same arguments has no effect."""
        network = self._node.network
        move = TransferCredits(network, to, MicroCredits(amount_micro), Millis(expires_ms), nonce)
        await self._ledger_client.move(signed_order(self._keys, network, move, self._node.ports.entropy.draw))

    async def pay_all(self, to: NodeId) -> None:
        ports = self._node.ports
        if left_micro := await self.balance_micro():
            await self.pay(to, left_micro, ports.clock.now_ms() + PAYMENT_MS, ports.entropy.draw(DIGEST_BYTES))


class TenantHandler:
    def __init__(self, requester: Requester, registry: Registry, ledger: LedgerClient) -> None:
        self.tenant_usage = TenantUsage(requester, registry.gate)
        self._node = requester.node
        self._registry = registry
        self._gate = registry.gate
        self._ledger_client = ledger
        self._now_ms = registry.now_ms
        self._pool = cache(partial(TenantPool, self._node, ledger))

    # Sessions

    @cached_property
    def _challenges(self) -> Challenges:
        node = self._node
        return Challenges(node.network, node.node_id, node.ports.entropy.draw, node.envelope_codec.directory.account_of)

    def challenge(self) -> SignIn:
        return self._challenges.new(self._now_ms())

    def sign_in(self, order: SignInOrder) -> SessionView:
        return self._registry.new_session(self._signer(order))

    def _signer(self, order: SignInOrder) -> NodeId:
        return self._challenges.answered_by(
            order, [self._gate.address.url, *self._gate.aliases, OWN_SOCKET], self._now_ms()
        )

    def caller_view(self, caller: Caller) -> CallerView:
        tenant, scopes = self._gate.tenants.get(caller.space), tuple(one for one in GIVEN if one in caller.scopes)
        if tenant is None:
            return CallerView("", caller.name, caller.via, None, scopes, None, None)
        role = tenant.people[caller.account] if caller.account else None
        used = self.tenant_usage.used(tenant.space)
        return CallerView(tenant.name, caller.name, caller.via, role, scopes, tenant.quotas, used)

    # Tenants

    def views(self, caller: Caller) -> list[TenantView]:
        return [self._view(tenant) for tenant in self._registry.tenants(caller)]

    async def add(self, caller: Caller, order: TenantOrder) -> TenantView:
        _require_no_tenant(caller)
        self._require_free(caller, order.name)
        space = self._node.ports.entropy.draw(DIGEST_BYTES)
        await self._pool(space).open()
        self._require_free(caller, order.name)
        return await self._save(Tenant(space, order.name, order.quotas, order.credits_micro))

    def _require_free(self, caller: Caller, name: str) -> None:
        check_name(name, "name")
        if any(one.name == name for one in self._registry.tenants(caller)):
            raise NameTaken(
                f"a tenant named {name} already exists",
                field="name",
                fix="choose another name, or change its quotas with quorate tenant set",
            )

    async def change(self, caller: Caller, order: TenantOrder) -> TenantView:
        _require_no_tenant(caller)
        tenant = self._registry.named(caller, order.name)
        return await self._save(replace(tenant, quotas=order.quotas, credits_micro=order.credits_micro))

    async def resume(self, caller: Caller, name: str) -> TenantView:
        _require_no_tenant(caller)
        return await self._save(replace(self._registry.named(caller, name), paused=False))

    async def remove(self, caller: Caller, name: str, refund: NodeId | None) -> None:
        """Remove a tenant. Access ends first, even without the ledger; it stays listed until its pool is emptied."""
        _require_no_tenant(caller)
        if refund:
            caller.require(Scope.OWNER, "choose who receives the credits left in the tenant's pool")
        space = self._registry.named(caller, name).space
        await self._revoke_access(space, removed=False)
        await self._pool(space).pay_all(refund or self._node.node_id)
        await self._revoke_access(space, removed=True)

    async def _revoke_access(self, space: bytes, *, removed: bool) -> None:
        self._registry.end_tokens(lambda token: token.space == space)
        tenant = self._gate.tenants[space]
        await self._save(replace(tenant, people=dict.fromkeys(tenant.people), invitations=(), removed=removed))

    async def _save(self, tenant: Tenant) -> TenantView:
        self._registry.put(tenant)
        await self._registry.saved()
        return self._view(tenant)

    def _view(self, tenant: Tenant) -> TenantView:
        return TenantView(
            name=tenant.name,
            quotas=tenant.quotas,
            used=self.tenant_usage.used(tenant.space),
            people=tuple(PersonView(key.hex(), role) for key, role in sorted(tenant.people.items()) if role),
            invitations_open=sum(not one.used_by for one in tenant.valid(self._now_ms())),
            credits_micro=tenant.credits_micro,
            pool=self._pool(tenant.space).account.hex(),
            promised_micro=tenant.promised_micro(self._now_ms()),
            paused=tenant.paused,
        )

    # People

    async def invite(self, caller: Caller, order: TenantInvitationOrder) -> TenantInvitation:
        tenant = self._registry.named(caller, order.tenant)
        caller.require_all(ROLES[order.role], "assign a role above your own")
        rules.require_active(tenant)
        pool = self._pool(tenant.space)
        owed_micro = tenant.credits_micro if rules.is_paid(order.role) else 0
        has_micro = await pool.balance_micro() if owed_micro else 0
        self._gate.require_valid(caller)
        tenant, now_ms = self._registry.named(caller, order.tenant), self._now_ms()
        if owed_micro and (lacks := tenant.promised_micro(now_ms) + owed_micro - has_micro) > 0:
            limit = f"{in_credits(owed_micro)} for each new person"
            fix = f"run quorate account send {lacks} --to {pool.account.hex()}"
            raise TooFewCredits(
                "the tenant's pool has too few credits to fund one more person", field="pool", limit=limit, fix=fix
            )
        node, address = self._node, self._gate.address
        secret, expires_ms = node.ports.entropy.draw(DIGEST_BYTES), now_ms + order.days * DAY_MS
        invitation = SavedInvitation(rules.invitation_check(secret), order.role, caller.holder, owed_micro, expires_ms)
        await self._save(rules.with_invitation(tenant, invitation, now_ms))
        line = InvitationLine(node.network, node.node_id, secret, address.url, address.authority, address.server_name)
        return TenantInvitation(line.text, tenant.name, order.role, address.url, owed_micro, expires_ms)

    async def join(self, order: JoinTenant) -> SessionView:
        account, check = self._signer(order.proof), rules.invitation_check(order.secret)
        self._accept_invitation(check, account)  # check the invitation before anything is sent to the ledger
        if order.registration.signer != account:
            raise InvalidField(
                "the registration is signed by a different key than the one that is joining",
                field="registration",
                fix="sign the registration with the key that is joining",
            )
        await self._ledger_client.register(MoneyOrder(order.registration, order.stamp, order.proof.bundle))
        tenant, invitation = self._accept_invitation(check, account)
        await self._save(tenant)
        if invitation.owed_micro:
            nonce = digest("tenant payment", check)
            await self._pool(tenant.space).pay(account, invitation.owed_micro, invitation.expires_ms, nonce)
            tenant, invitation = self._accept_invitation(check, account)
            await self._save(rules.with_invitation(tenant, replace(invitation, owed_micro=0), self._now_ms()))
        return self._registry.new_session(account)

    def _accept_invitation(self, check: bytes, account: NodeId) -> tuple[Tenant, SavedInvitation]:
        tenant = next((one for one in self._gate.tenants.values() if one.welcome(check)), None)
        if tenant is None:
            raise rules.no_invitation()
        if (self._registry.tenant_of(account) or tenant) is not tenant:
            limit = "one tenant for each key, permanently"
            fix = "run quorate key new NAME --for-tenant, then join with --as NAME"
            raise AlreadyJoined("this key has already joined another tenant", field="key", limit=limit, fix=fix)
        return rules.joined(tenant, check, account, self._now_ms())

    async def remove_person(self, caller: Caller, name: str, beginning: str) -> TenantView:
        tenant = self._registry.named(caller, name)
        found = [(key, role) for key, role in tenant.people.items() if role and key.hex().startswith(beginning)]
        if len(found) != 1 or len(beginning) < ID_DIGITS_MIN:
            limit = f"at least {ID_DIGITS_MIN} digits of one id"
            raise UnknownAccess(
                "this id does not identify exactly one person of the tenant",
                field="account",
                limit=limit,
                fix="use an id from quorate tenant list NAME",
            )
        account, role = found[0]
        caller.require_all(ROLES[role], "remove a person whose role is above your own")
        return await self._save(rules.with_role(tenant, account, None))


def _require_no_tenant(caller: Caller) -> None:
    if caller.identities is not None:
        limit = "the owner of the node, or a token of no tenant"
        raise NotAllowed(
            "a caller who belongs to a tenant cannot add, change or remove tenants",
            field="caller",
            limit=limit,
            fix="ask the node's owner to do it",
        )


def follow_replacements(node: Node, registry: Registry, grants: GrantBook | None) -> None:
    """Revoke an account's sessions, tokens, invitations and grants whenever its keys are replaced. First handle the
    replacements that the node received before its API started."""
    rows = node.expiry_index.rows

    def end(event: KeysReplaced) -> None:
        registry.end_all_of(event.account)
        if grants:
            grants.end_all_of(event.account)
        rows.put(*_DONE, event.number.to_bytes(8))

    done = int.from_bytes(rows.load(*_DONE) or b"")
    missed = (event for events in node.members.replaced.values() for event in events if event.number > done)
    for event in sorted(missed, key=lambda event: event.number):
        end(event)
    node.members.on_replaced.append(end)
