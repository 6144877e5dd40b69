"""The endpoints of sessions, tenants, tokens and the access log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import ACCESS, ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.model.responses.access_views import (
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
from quorate.model.users.access import JoinTenant, SignIn, SignInOrder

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
    refund: Annotated[
        str,
        Meta(
            description="The account that receives the credits left in the tenant's pool. By default, the node's own."
        ),
    ] = ""


class PersonName(Parameters, frozen=True):
    tenant: _Tenant
    account: Annotated[str, Meta(description="The id of the person's account, or a prefix of it.")]


class TokenName(Parameters, frozen=True):
    name: Annotated[str, Meta(description="The id or the name of a token, never the token itself.")]


class AccessPlace(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LINES_MAX, description="The maximum number of lines in the response.")] = 100
    before: Annotated[
        int, Meta(ge=0, description="The cursor from the previous response. 0 requests the newest lines.")
    ] = 0


@TENANTS.endpoint("GET", "/v1/sessions/challenge", Scope.PUBLIC)
async def challenge(handler: TenantHandler, caller: Caller, request: None) -> SignIn:
    """Returns a sign-in challenge. Check its network and node, set `door` to the API's address, and sign it."""
    return handler.challenge()


@TENANTS.endpoint("POST", "/v1/sessions", Scope.PUBLIC, status=201, weight=20)
async def sign_in(handler: TenantHandler, caller: Caller, request: SignInOrder) -> SessionView:
    """Starts a 15-minute session for a key that has joined a tenant or redeemed a ticket."""
    return handler.sign_in(request)


@TENANTS.endpoint("GET", "/v1/caller", Scope.SIGNED_IN, weight=5)
async def who_calls(handler: TenantHandler, caller: Caller, request: None) -> CallerView:
    """Returns the caller's identity as the node sees it, and the quota usage of the caller's tenant."""
    return handler.caller_view(caller)


@TENANTS.endpoint("GET", "/v1/tenants", Scope.TENANT_MANAGE, weight=10)
async def tenants(handler: TenantHandler, caller: Caller, request: None) -> list[TenantView]:
    """Lists the tenants with their people, quotas and usage. A manager sees only their own."""
    return handler.views(caller)


@TENANTS.endpoint("POST", "/v1/tenants", Scope.TENANT_MANAGE, status=201, weight=50)
async def add_tenant(handler: TenantHandler, caller: Caller, request: TenantOrder) -> TenantView:
    """Adds a tenant, and opens its pool of credits on the ledger. Not allowed for callers who belong to a tenant."""
    return await handler.add(caller, request)


@TENANTS.endpoint("POST", "/v1/tenant-terms", Scope.TENANT_MANAGE, weight=50)
async def set_tenant(handler: TenantHandler, caller: Caller, request: TenantOrder) -> TenantView:
    """Replaces all quotas of a tenant, and the credits for new people. Callers who belong to a tenant may not."""
    return await handler.change(caller, request)


@TENANTS.endpoint("POST", "/v1/tenants/{tenant}/resume", Scope.TENANT_MANAGE, weight=50)
async def resume_tenant(handler: TenantHandler, caller: Caller, request: TenantName) -> TenantView:
    """Lets the people of a tenant sign in again after a restore. Not allowed for callers who belong to a tenant."""
    return await handler.resume(caller, request.tenant)


@TENANTS.endpoint("DELETE", "/v1/tenants/{tenant}", Scope.TENANT_MANAGE, status=204, weight=50)
async def remove_tenant(handler: TenantHandler, caller: Caller, request: TenantEnd) -> None:
    """Removes a tenant with all its roles, tokens and invitations. Its jobs keep running. Not allowed for callers who
    belong to a tenant."""
    await handler.remove(
        caller, request.tenant, NodeId(digest_named(request.refund, "refund")) if request.refund else None
    )


@TENANTS.endpoint("POST", "/v1/tenant-invitations", Scope.TENANT_MANAGE, status=201, weight=50)
async def invite_person(handler: TenantHandler, caller: Caller, request: TenantInvitationOrder) -> TenantInvitation:
    """Creates an invitation for one key. The tenant's pool must hold the credits that this key will receive."""
    return await handler.invite(caller, request)


@TENANTS.endpoint("POST", "/v1/tenant-joins", Scope.PUBLIC, status=201, weight=50)
async def join_tenant(handler: TenantHandler, caller: Caller, request: JoinTenant) -> SessionView:
    """Gives a key its role, its account and its credits. The request may be repeated for ten minutes; it pays once."""
    return await handler.join(request)


@TENANTS.endpoint("DELETE", "/v1/tenants/{tenant}/people/{account}", Scope.TENANT_MANAGE, weight=50)
async def remove_person(handler: TenantHandler, caller: Caller, request: PersonName) -> TenantView:
    """Removes a person from a tenant, and ends their sessions, streams, tokens and invitations."""
    return await handler.remove_person(caller, request.tenant, request.account)


@REGISTRY.endpoint("GET", "/v1/tokens", Scope.TENANT_MANAGE, weight=10)
async def tokens(handler: Registry, caller: Caller, request: None) -> list[TokenView]:
    """Lists the valid tokens, without their secrets."""
    return handler.tokens(caller)


@REGISTRY.endpoint("POST", "/v1/tokens", Scope.TENANT_MANAGE, status=201, weight=50)
async def new_token(handler: Registry, caller: Caller, request: TokenOrder) -> NewToken:
    """Creates a token with some of the caller's scopes. Only this response has its secret. Not allowed for tokens."""
    return await handler.new_token(caller, request)


@REGISTRY.endpoint("DELETE", "/v1/tokens/{name}", Scope.TENANT_MANAGE, weight=50)
async def revoke_token(handler: Registry, caller: Caller, request: TokenName) -> TokenView:
    """Revokes a token and closes its streams."""
    return await handler.revoke(caller, request.name)


@ACCESS.endpoint("GET", "/v1/access-log", Scope.TENANT_MANAGE, weight=20)
async def access_log(handler: Authenticator, caller: Caller, request: AccessPlace) -> AccessPage:
    """Returns the access log: who requested what, and who was denied. A manager sees only their own tenant."""
    return handler.log.read(caller, request.limit, request.before)
