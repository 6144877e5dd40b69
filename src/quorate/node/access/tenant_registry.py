"""The registry of tenants, each with an id (`space`), and of tokens. It keeps the `Authenticator` up to date. A change
applies at once, so that two concurrent requests cannot both pass a check. It is on disk before the response."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from msgspec.structs import replace

from quorate.access.caller import KNOWN, ROLES, Caller, holder_of_ticket, scopes_named
from quorate.access.tenants import SavedToken, Tenant, require_active, without_maker
from quorate.access.tokens import SESSION, SESSION_MS, TOKEN, new_bearer
from quorate.errors import AboveCap, NameTaken, NotAllowed, NotSignedIn, UnknownAccess
from quorate.model.network_membership import check_name
from quorate.model.responses.access_views import NewToken, SessionView, TokenOrder, TokenView
from quorate.model.units import DAY_MS, NodeId
from quorate.node.access.authentication import Authenticator, Pass
from quorate.node.drain_state import OLD_ACCESS
from quorate.node.loop.loop_turn import in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.retention.expiry_index import YEAR_DAYS

TOKENS_MAX = 256
"""The limit for each tenant."""
SESSIONS_MAX = 64
"""The limit for each key. A further session ends the oldest."""
_HOLDER = "ticket_holder"  # the kind of row that marks an account as a ticket holder


class Registry:
    def __init__(self, node: Node, gate: Authenticator) -> None:
        self.gate = gate
        self._node = node
        self._rows = node.expiry_index.rows
        self._tokens: dict[str, SavedToken] = {}
        self._identities = defaultdict[bytes, set[NodeId]](set)
        self._spaces: dict[NodeId, bytes] = {}
        for _, row in node.ports.store.scan("tenant"):
            self._index_tenant(unpack(row, Tenant))
        for _, row in node.ports.store.scan("token"):
            self._accept(unpack(row, SavedToken))
        self.is_restored = self._rows.load(OLD_ACCESS.kind, OLD_ACCESS.key) is not None
        if self.is_restored:
            self._revoke_after_restore()

    def _revoke_after_restore(self) -> None:
        """Revoke all tokens and invitations and pause all tenants, because a backup lacks later revocations."""
        self.end_tokens(lambda token: True)
        for tenant in list(self.gate.tenants.values()):
            self.put(replace(tenant, invitations=(), paused=True))
        self._rows.put(OLD_ACCESS.kind, OLD_ACCESS.key, None)

    def now_ms(self) -> int:
        return self._node.ports.clock.now_ms()

    async def saved(self) -> None:
        """Return once all changes and the access log are on disk."""
        await in_turn(self._node.put, self.gate.log.save)

    # Tenants

    def tenants(self, caller: Caller) -> list[Tenant]:
        found = (one for one in self.gate.tenants.values() if caller.shares(one.space) and not one.removed)
        return sorted(found, key=lambda one: one.name)

    def named(self, caller: Caller, name: str) -> Tenant:
        for tenant in self.tenants(caller):
            if tenant.name == name:
                return tenant
        raise UnknownAccess("this node has no such tenant", field="tenant", fix="use a name from quorate tenant list")

    def tenant_of(self, account: NodeId) -> Tenant | None:
        """Return the tenant that this key has joined, if any. A key can only ever join one."""
        return self.gate.tenants.get(self._spaces.get(account, b""))

    def put(self, tenant: Tenant) -> None:
        """Store a tenant. Users whose role has changed lose their sessions and the tokens that they created."""
        before = self.gate.tenants.get(tenant.space, tenant).people
        self._index_tenant(tenant)
        self._rows.put("tenant", tenant.space, pack(tenant))
        if changed := {account.hex() for account, role in before.items() if tenant.people[account] != role}:
            self.gate.end(lambda known: known.caller.holder in changed)
            self.end_tokens(lambda token: token.maker in changed)

    def _index_tenant(self, tenant: Tenant) -> None:
        self.gate.tenants[tenant.space] = tenant
        self._identities[tenant.space].update(tenant.people)
        self._spaces |= dict.fromkeys(tenant.people, tenant.space)

    def new_session(self, account: NodeId) -> SessionView:
        tenant, now_ms = self.tenant_of(account), self.now_ms()
        role = tenant.people[account] if tenant else "submitter" if self.is_holder(account) else None
        if role is None:
            raise NotSignedIn(
                "this key has not joined a tenant of this node", field="key", fix="run quorate tenant join INVITATION"
            )
        if tenant:
            require_active(tenant)
        own = [name for name, known in self.gate.passes.items() if known.caller.account == account]
        oldest = own[: 1 - SESSIONS_MAX]
        self.gate.end(lambda known: known.caller.credential in oldest or _is_old_session(known, now_ms))
        bearer = new_bearer(SESSION, self._node.ports.entropy.draw)
        if tenant is None:
            caller = holder_of_ticket(account, bearer.id)
        else:
            name, identities = account.hex()[:16], self._identities[tenant.space]
            caller = Caller(name, "session", ROLES[role], identities, tenant.name, tenant.space, account, bearer.id)
        self.gate.passes[bearer.id] = Pass(caller, bearer.check, now_ms + SESSION_MS)
        return SessionView(bearer.text, now_ms + SESSION_MS, caller.tenant, role)

    def end_all_of(self, account: NodeId) -> None:
        """Revoke the sessions of an account, and the tokens and invitations that it created. It keeps its role."""
        self.gate.end(lambda known: known.caller.account == account)
        self.end_tokens(lambda token: token.maker == account.hex())
        if tenant := self.tenant_of(account):
            self.put(without_maker(tenant, account.hex()))

    def is_holder(self, account: NodeId) -> bool:
        return self._rows.load(_HOLDER, account) is not None

    async def add_holder(self, account: NodeId) -> None:
        """Let the key that redeemed a ticket sign in for a year, which is as long as the node keeps a job."""
        self._rows.put(_HOLDER, account, b"1")
        self._node.expiry_index.use([(_HOLDER, account)], YEAR_DAYS)
        await self.saved()

    # Tokens

    def tokens(self, caller: Caller) -> list[TokenView]:
        valid = (one for one in self._tokens.values() if caller.shares(one.space) and one.expires_ms > self.now_ms())
        return sorted(map(self._view, valid), key=lambda view: (view.tenant, view.name))

    async def new_token(self, caller: Caller, order: TokenOrder) -> NewToken:
        if caller.via == "token":  # a token could otherwise extend its own lifetime
            raise NotAllowed(
                "an API token cannot be used to create other tokens",
                field="caller",
                limit="a person who is signed in with a key",
                fix="sign in with a key",
            )
        check_name(order.name, "name")
        scopes, now_ms = scopes_named(order.scopes), self.now_ms()
        caller.require_all(scopes, "give a token a scope that you do not have")
        space = self.named(caller, order.tenant).space if order.tenant else caller.space
        self.end_tokens(lambda token: token.expires_ms <= now_ms)
        names = {token.name for token in self._tokens.values() if token.space == space}
        if order.name in names:
            raise NameTaken(
                f"a token named {order.name} already exists",
                field="name",
                fix="choose another name, or revoke the existing token",
            )
        if len(names) >= TOKENS_MAX:
            raise AboveCap(
                "there are too many tokens to create another API token",
                field="tokens",
                limit=str(TOKENS_MAX),
                fix="revoke a token with quorate token revoke",
            )
        bearer = new_bearer(TOKEN, self._node.ports.entropy.draw)
        expires_ms = now_ms + order.days * DAY_MS
        token = SavedToken(bearer.id, bearer.check, order.name, space, scopes, caller.holder, expires_ms)
        self._accept(token)
        self._rows.put("token", token.id.encode(), pack(token))
        await self.saved()
        return NewToken(token.id, token.name, self._view(token).tenant, scopes, expires_ms, bearer.text)

    async def revoke(self, caller: Caller, name: str) -> TokenView:
        """Revoke the token with this id or unique name. Ids take precedence, because a name can imitate an id."""
        views = self.tokens(caller)
        found = [view for view in views if view.id == name] or [view for view in views if view.name == name]
        if len(found) != 1:
            message = "several tokens have this name" if found else "this node has no such token"
            raise UnknownAccess(message, field="token", fix="use an id from quorate token list")
        caller.require_all(self._tokens[found[0].id].scopes, "revoke a token with a scope that you do not have")
        self.end_tokens(lambda token: token.id == found[0].id)
        await self.saved()
        return found[0]

    def end_tokens(self, is_meant: Callable[[SavedToken], bool]) -> None:
        """Revoke the tokens that match `is_meant`, and the invitations that they created."""
        ended = [token.id for token in self._tokens.values() if is_meant(token)]
        self.gate.end(lambda known: known.caller.credential in ended)
        for name in ended:
            del self._tokens[name]
            self._rows.put("token", name.encode(), None)
            for tenant in list(self.gate.tenants.values()):
                if (without := without_maker(tenant, name)) != tenant:
                    self.put(without)

    def _accept(self, token: SavedToken) -> None:
        identities = self._identities[token.space] if token.space else None
        tenant = self._view(token).tenant
        caller = Caller(token.name, "token", KNOWN.union(token.scopes), identities, tenant, token.space, None, token.id)
        self._tokens[token.id] = token
        self.gate.passes[token.id] = Pass(caller, token.check, token.expires_ms)

    def _view(self, token: SavedToken) -> TokenView:
        tenant = self.gate.tenants[token.space].name if token.space else ""
        return TokenView(token.id, token.name, tenant, token.scopes, token.expires_ms)


def _is_old_session(known: Pass, now_ms: int) -> bool:
    return known.caller.via == "session" and known.expires_ms <= now_ms
