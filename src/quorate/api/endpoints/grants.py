"""The endpoints of grants. `authorization.py` checks that a tenant grants access only to its own objects."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.model.users.grant import Grantee, GrantOrder, GrantView

if TYPE_CHECKING:
    from quorate.node.access.grants import GrantBook

GRANTS: ApiRole[GrantBook] = ApiRole("grants")


class GrantName(Parameters, frozen=True):
    name: Annotated[str, Meta(pattern="^[0-9a-f]{1,64}$", description="The id of a grant, or a prefix of it.")]


class GranteeName(Parameters, frozen=True):
    account: Annotated[
        str, Meta(pattern="^[0-9a-f]{64}$", description="The account id: the part that follows `did:quorate:`.")
    ]


@GRANTS.endpoint("POST", "/v1/grantees", Scope.RESULTS_READ, status=204, weight=50)
async def add_grantee(handler: GrantBook, caller: Caller, request: Grantee) -> None:
    """Registers the public key to which others encrypt what they grant to the caller."""
    await handler.add_grantee(request)


@GRANTS.endpoint("GET", "/v1/grantees/{account}", Scope.GRANTS_WRITE, weight=5)
async def grantee(handler: GrantBook, caller: Caller, request: GranteeName) -> Grantee:
    """Returns the public key that a person of any tenant has registered for grants."""
    return handler.grantee(digest_named(request.account, "account"))


@GRANTS.endpoint("POST", "/v1/grants", Scope.GRANTS_WRITE, status=201, weight=50)
async def add_grant(handler: GrantBook, caller: Caller, request: GrantOrder) -> GrantView:
    """Lets one key use a job, a result, a blob or a function. Repeating the request changes nothing."""
    return await handler.add(caller, request)


@GRANTS.endpoint("GET", "/v1/grants", Scope.JOBS_READ, weight=10)
async def list_grants(handler: GrantBook, caller: Caller, request: None) -> list[GrantView]:
    """Lists the grants that the caller's tenant has given, and those that the caller's key has received."""
    return handler.views(caller)


@GRANTS.endpoint("DELETE", "/v1/grants/{name}", Scope.GRANTS_WRITE, weight=50)
async def remove_grant(handler: GrantBook, caller: Caller, request: GrantName) -> GrantView:
    """Ends a grant of the caller's tenant. The recipient keeps anything already read."""
    return await handler.remove(caller, request.name)


@GRANTS.endpoint("GET", "/v1/grants/{name}/data", Scope.RESULTS_READ, weight=50)
async def granted_data(handler: GrantBook, caller: Caller, request: GrantName) -> GrantOrder:
    """Returns a grant of a data set to the caller, with the wrapped key of that data set."""
    return handler.data_order(caller, request.name)
