"""The verbs of sessions, tenants, tokens and the access log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import ACCESS, REGISTRY, TENANTS, Caller, Scope, digest_named, verb
from quorate.model.access import JoinTenant, SignIn, SignInOrder
from quorate.model.access_views import (
    AccessPage,
    CallerView,
    NewToken,
    SessionView,
    TenantInvitation,
    TenantInvitationOrder,
    TenantOrder,
    TenantView,
    TokenOrder,
    TokenView,
)
from quorate.model.units import NodeId

if TYPE_CHECKING:
    from quorate.node.access.authentication import Gatekeeper
    from quorate.node.access.tenant_handler import TenantDesk
    from quorate.node.access.tenant_registry import Registry

LINES_MAX = 1_000
_Tenant = Annotated[str, Meta(description="The name of a tenant.")]


class TenantName(Parameters, frozen=True):
    tenant: _Tenant


class TenantEnd(Parameters, frozen=True):
    tenant: _Tenant
    refund: Annotated[str, Meta(description="The account that gets the rest of the pool; else the node's own.")] = ""


class PersonName(Parameters, frozen=True):
    tenant: _Tenant
    account: Annotated[str, Meta(description="The id of the person's account, or its beginning.")]


class TokenName(Parameters, frozen=True):
    name: Annotated[str, Meta(description="The id or the name of a token, never the token itself.")]


class AccessPlace(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LINES_MAX, description="The most lines in the answer.")] = 100
    before: Annotated[int, Meta(ge=0, description="From the last answer. 0 asks for the newest lines.")] = 0


@verb("GET", "/v1/sessions/challenge", Scope.PUBLIC, role=TENANTS)
async def challenge(desk: TenantDesk, caller: Caller, ask: None) -> SignIn:
    """What a key signs to sign in. Check its network and node, and write the address that you dial into `door`."""
    return desk.challenge()


@verb("POST", "/v1/sessions", Scope.PUBLIC, status=201, role=TENANTS, weight=20)
async def sign_in(desk: TenantDesk, caller: Caller, ask: SignInOrder) -> SessionView:
    """Begins a session of 15 minutes for a key that has joined a tenant, or redeemed a ticket."""
    return desk.sign_in(ask)


@verb("GET", "/v1/caller", Scope.SIGNED_IN, role=TENANTS, weight=5)
async def who_calls(desk: TenantDesk, caller: Caller, ask: None) -> CallerView:
    """Whom the node takes the caller for, and what the caller's tenant has used."""
    return desk.caller_view(caller)


@verb("GET", "/v1/tenants", Scope.TENANT_MANAGE, role=TENANTS, weight=10)
async def tenants(desk: TenantDesk, caller: Caller, ask: None) -> list[TenantView]:
    """The tenants with their people, quotas and use. A manager sees only their own."""
    return desk.views(caller)


@verb("POST", "/v1/tenants", Scope.TENANT_MANAGE, status=201, role=TENANTS, weight=50)
async def add_tenant(desk: TenantDesk, caller: Caller, ask: TenantOrder) -> TenantView:
    """Adds a tenant, and opens its pool on the ledger. Callers who belong to a tenant may not."""
    return await desk.add(caller, ask)


@verb("POST", "/v1/tenant-terms", Scope.TENANT_MANAGE, role=TENANTS, weight=50)
async def set_tenant(desk: TenantDesk, caller: Caller, ask: TenantOrder) -> TenantView:
    """Replaces all quotas of a tenant, and what its newcomers get. Callers who belong to a tenant may not."""
    return await desk.change(caller, ask)


@verb("POST", "/v1/tenants/{tenant}/resume", Scope.TENANT_MANAGE, role=TENANTS, weight=50)
async def resume_tenant(desk: TenantDesk, caller: Caller, ask: TenantName) -> TenantView:
    """Lets the people of a tenant sign in again after a restore. Callers who belong to a tenant may not."""
    return await desk.resume(caller, ask.tenant)


@verb("DELETE", "/v1/tenants/{tenant}", Scope.TENANT_MANAGE, status=204, role=TENANTS, weight=50)
async def remove_tenant(desk: TenantDesk, caller: Caller, ask: TenantEnd) -> None:
    """Ends all roles, tokens and invitations of a tenant. Its jobs go on. Callers who belong to a tenant may not."""
    await desk.remove(caller, ask.tenant, NodeId(digest_named(ask.refund, "refund")) if ask.refund else None)


@verb("POST", "/v1/tenant-invitations", Scope.TENANT_MANAGE, status=201, role=TENANTS, weight=50)
async def invite_person(desk: TenantDesk, caller: Caller, ask: TenantInvitationOrder) -> TenantInvitation:
    """Makes an invitation for one key. The tenant's pool must have the credits that this key will get."""
    return await desk.invite(caller, ask)


@verb("POST", "/v1/tenant-joins", Scope.PUBLIC, status=201, role=TENANTS, weight=50)
async def join_tenant(desk: TenantDesk, caller: Caller, ask: JoinTenant) -> SessionView:
    """Gives a key its role, its account and its credits. The key may repeat this for ten minutes, and is paid once."""
    return await desk.join(ask)


@verb("DELETE", "/v1/tenants/{tenant}/people/{account}", Scope.TENANT_MANAGE, role=TENANTS, weight=50)
async def remove_person(desk: TenantDesk, caller: Caller, ask: PersonName) -> TenantView:
    """Takes a role away. The person's sessions, streams, tokens and invitations end with it."""
    return await desk.remove_person(caller, ask.tenant, ask.account)


@verb("GET", "/v1/tokens", Scope.TENANT_MANAGE, role=REGISTRY, weight=10)
async def tokens(desk: Registry, caller: Caller, ask: None) -> list[TokenView]:
    """The valid tokens, without their secrets."""
    return desk.tokens(caller)


@verb("POST", "/v1/tokens", Scope.TENANT_MANAGE, status=201, role=REGISTRY, weight=50)
async def new_token(desk: Registry, caller: Caller, ask: TokenOrder) -> NewToken:
    """Makes a token with some of the caller's scopes. Only this answer has its secret. A token may not ask this."""
    return await desk.new_token(caller, ask)


@verb("DELETE", "/v1/tokens/{name}", Scope.TENANT_MANAGE, role=REGISTRY, weight=50)
async def revoke_token(desk: Registry, caller: Caller, ask: TokenName) -> TokenView:
    """Ends a token and its streams."""
    return await desk.revoke(caller, ask.name)


@verb("GET", "/v1/access-log", Scope.TENANT_MANAGE, role=ACCESS, weight=20)
async def access_log(desk: Gatekeeper, caller: Caller, ask: AccessPlace) -> AccessPage:
    """Who has asked what, and who was refused. A manager sees only the lines of their own tenant."""
    return desk.log.read(caller, ask.limit, ask.before)
