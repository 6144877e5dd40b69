"""The endpoints of sessions, tenants, tokens and the access log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import ACCESS, ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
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
    from quorate.node.access.authentication import Authenticator
    from quorate.node.access.tenant_handler import TenantHandler
    from quorate.node.access.tenant_registry import Registry

TENANTS: ApiRole[TenantHandler] = ApiRole("tenants")
REGISTRY: ApiRole[Registry] = ApiRole("registry")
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


@TENANTS.endpoint("GET", "/v1/sessions/challenge", Scope.PUBLIC)
async def challenge(handler: TenantHandler, caller: Caller, request: None) -> SignIn:
    """What a key signs to sign in. Check its network and node, and write the address that you dial into `door`."""
    return handler.challenge()


@TENANTS.endpoint("POST", "/v1/sessions", Scope.PUBLIC, status=201, weight=20)
async def sign_in(handler: TenantHandler, caller: Caller, request: SignInOrder) -> SessionView:
    """Begins a session of 15 minutes for a key that has joined a tenant, or redeemed a ticket."""
    return handler.sign_in(request)


@TENANTS.endpoint("GET", "/v1/caller", Scope.SIGNED_IN, weight=5)
async def who_calls(handler: TenantHandler, caller: Caller, request: None) -> CallerView:
    """Whom the node takes the caller for, and what the caller's tenant has used."""
    return handler.caller_view(caller)


@TENANTS.endpoint("GET", "/v1/tenants", Scope.TENANT_MANAGE, weight=10)
async def tenants(handler: TenantHandler, caller: Caller, request: None) -> list[TenantView]:
    """The tenants with their people, quotas and use. A manager sees only their own."""
    return handler.views(caller)


@TENANTS.endpoint("POST", "/v1/tenants", Scope.TENANT_MANAGE, status=201, weight=50)
async def add_tenant(handler: TenantHandler, caller: Caller, request: TenantOrder) -> TenantView:
    """Adds a tenant, and opens its pool on the ledger. Callers who belong to a tenant may not."""
    return await handler.add(caller, request)


@TENANTS.endpoint("POST", "/v1/tenant-terms", Scope.TENANT_MANAGE, weight=50)
async def set_tenant(handler: TenantHandler, caller: Caller, request: TenantOrder) -> TenantView:
    """Replaces all quotas of a tenant, and what its newcomers get. Callers who belong to a tenant may not."""
    return await handler.change(caller, request)


@TENANTS.endpoint("POST", "/v1/tenants/{tenant}/resume", Scope.TENANT_MANAGE, weight=50)
async def resume_tenant(handler: TenantHandler, caller: Caller, request: TenantName) -> TenantView:
    """Lets the people of a tenant sign in again after a restore. Callers who belong to a tenant may not."""
    return await handler.resume(caller, request.tenant)


@TENANTS.endpoint("DELETE", "/v1/tenants/{tenant}", Scope.TENANT_MANAGE, status=204, weight=50)
async def remove_tenant(handler: TenantHandler, caller: Caller, request: TenantEnd) -> None:
    """Ends all roles, tokens and invitations of a tenant. Its jobs go on. Callers who belong to a tenant may not."""
    await handler.remove(
        caller, request.tenant, NodeId(digest_named(request.refund, "refund")) if request.refund else None
    )


@TENANTS.endpoint("POST", "/v1/tenant-invitations", Scope.TENANT_MANAGE, status=201, weight=50)
async def invite_person(handler: TenantHandler, caller: Caller, request: TenantInvitationOrder) -> TenantInvitation:
    """Makes an invitation for one key. The tenant's pool must have the credits that this key will get."""
    return await handler.invite(caller, request)


@TENANTS.endpoint("POST", "/v1/tenant-joins", Scope.PUBLIC, status=201, weight=50)
async def join_tenant(handler: TenantHandler, caller: Caller, request: JoinTenant) -> SessionView:
    """Gives a key its role, its account and its credits. The key may repeat this for ten minutes, and is paid once."""
    return await handler.join(request)


@TENANTS.endpoint("DELETE", "/v1/tenants/{tenant}/people/{account}", Scope.TENANT_MANAGE, weight=50)
async def remove_person(handler: TenantHandler, caller: Caller, request: PersonName) -> TenantView:
    """Takes a role away. The person's sessions, streams, tokens and invitations end with it."""
    return await handler.remove_person(caller, request.tenant, request.account)


@REGISTRY.endpoint("GET", "/v1/tokens", Scope.TENANT_MANAGE, weight=10)
async def tokens(handler: Registry, caller: Caller, request: None) -> list[TokenView]:
    """The valid tokens, without their secrets."""
    return handler.tokens(caller)


@REGISTRY.endpoint("POST", "/v1/tokens", Scope.TENANT_MANAGE, status=201, weight=50)
async def new_token(handler: Registry, caller: Caller, request: TokenOrder) -> NewToken:
    """Makes a token with some of the caller's scopes. Only this answer has its secret. A token may not ask this."""
    return await handler.new_token(caller, request)


@REGISTRY.endpoint("DELETE", "/v1/tokens/{name}", Scope.TENANT_MANAGE, weight=50)
async def revoke_token(handler: Registry, caller: Caller, request: TokenName) -> TokenView:
    """Ends a token and its streams."""
    return await handler.revoke(caller, request.name)


@ACCESS.endpoint("GET", "/v1/access-log", Scope.TENANT_MANAGE, weight=20)
async def access_log(handler: Authenticator, caller: Caller, request: AccessPlace) -> AccessPage:
    """Who has asked what, and who was refused. A manager sees only the lines of their own tenant."""
    return handler.log.read(caller, request.limit, request.before)
