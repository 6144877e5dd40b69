"""Tenants, tokens and the access log: `client.access`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from quorate.access.tenants import is_paid
from quorate.access.tokens import bearer_in
from quorate.api import endpoints
from quorate.api.endpoints import access
from quorate.api.endpoints.registry import HEX
from quorate.client.api_client import ApiClient
from quorate.client.blocking_methods import Blocking, blocking
from quorate.errors import InvalidField, TooFewCredits, UnknownAccess
from quorate.model.access_views import (
    INVITATION_DAYS,
    NEWCOMER_MICRO,
    TOKEN_DAYS,
    AccessPage,
    CallerView,
    NewToken,
    Quotas,
    RoleName,
    TenantInvitation,
    TenantInvitationOrder,
    TenantOrder,
    TenantView,
    TokenOrder,
    TokenView,
)
from quorate.model.network_membership import check_name, is_name
from quorate.model.units import NodeId

T = TypeVar("T")


class Access:
    """`send` pays from the user's `account`."""

    def __init__(self, api: ApiClient, account: NodeId, send: Callable[[int, str], Awaitable[object]]) -> None:
        self._ask = api.ask
        self._is_owner = not api.signs_in
        self._account = account
        self._send = send

    async def caller(self) -> CallerView:
        """Whom the node takes you for, and what your tenant has used."""
        return await self._ask(access.who_calls, None)

    async def tenants(self) -> list[TenantView]:
        return await self._ask(access.tenants, None)

    async def tenant(self, name: str) -> TenantView:
        for view in await self.tenants():
            if view.name == name:
                return view
        raise UnknownAccess("no such tenant here", field="tenant", fix="quorate tenant list")

    async def add_tenant(
        self, name: str, quotas: Quotas | None = None, credits_micro: int = NEWCOMER_MICRO
    ) -> TenantView:
        """Each newcomer who may submit will get `credits_micro`."""
        return await self._ask(access.add_tenant, in_range(TenantOrder(name, quotas or Quotas(), credits_micro)))

    async def set_tenant(self, /, name: str, credits_micro: int | None = None, **quotas: int | None) -> TenantView:
        """Changes the named fields of `Quotas`, and keeps the others."""
        now = await self.tenant(name)
        order = TenantOrder(
            name, replace(now.quotas, **quotas), now.credits_micro if credits_micro is None else credits_micro
        )
        return await self._ask(access.set_tenant, in_range(order))

    async def invite(self, tenant: str, role: RoleName, days: int = INVITATION_DAYS) -> TenantInvitation:
        """If the tenant's pool cannot pay one more newcomer, the owner of the node first sends it the difference.
        A manager gets TooFewCredits, because somebody else's node could name any amount and any account."""
        order = in_range(TenantInvitationOrder(tenant, role, days))
        view = await self.tenant(tenant)
        if self._is_owner and is_paid(role) and view.credits_micro:
            try:
                return await self._ask(access.invite_person, order)
            except TooFewCredits:
                pool = await self._ask(endpoints.account, endpoints.AccountName(view.pool))
            if (lacks_micro := view.promised_micro + view.credits_micro - pool.balance_micro) > 0:
                await self._fill(view, lacks_micro)
        return await self._ask(access.invite_person, order)

    async def _fill(self, tenant: TenantView, lacks_micro: int) -> None:
        try:
            await self._send(lacks_micro, tenant.pool)
        except TooFewCredits as poor:
            said = f"needs {lacks_micro:,} for the newcomer, which is more than you have"
            fix = f"lower --credits, or ask somebody for: quorate account send {lacks_micro} --to {tenant.pool}"
            raise TooFewCredits(said, field="pool", limit=poor.limit, fix=fix) from None

    async def remove_person(self, tenant: str, account: str) -> TenantView:
        """Takes a role away. The person keeps their credits, and the tenant keeps their jobs."""
        check_name(tenant, "tenant")
        if not HEX.fullmatch(account):
            raise InvalidField("not an id", field="account", fix=f"quorate tenant list {tenant}")
        return await self._ask(access.remove_person, access.PersonName(tenant, account))

    async def resume_tenant(self, name: str) -> TenantView:
        """Ends the pause after a restore. First remove the people who have lost their roles since the backup."""
        check_name(name, "tenant")
        return await self._ask(access.resume_tenant, access.TenantName(name))

    async def remove_tenant(self, name: str) -> None:
        """You get what is left in its pool."""
        check_name(name, "tenant")
        await self._ask(access.remove_tenant, access.TenantEnd(name, self._account.hex()))

    async def tokens(self) -> list[TokenView]:
        return await self._ask(access.tokens, None)

    async def new_token(self, name: str, scopes: Sequence[str], days: int = TOKEN_DAYS, tenant: str = "") -> NewToken:
        """A token of the owner without a `tenant` sees all tenants."""
        return await self._ask(access.new_token, in_range(TokenOrder(name, tuple(scopes), days, tenant)))

    async def revoke_token(self, name: str) -> TokenView:
        """Takes an id, a name, or the token itself."""
        return await self._ask(access.revoke_token, token_named(name))

    async def log(self, limit: int = 100, before: int = 0) -> AccessPage:
        """Lines of the access log, newest first."""
        return await self._ask(access.access_log, in_range(access.AccessPlace(limit, before)))


class BlockingAccess(Blocking[Access]):
    """`Access` without asyncio."""

    caller = blocking(Access.caller)
    tenants = blocking(Access.tenants)
    tenant = blocking(Access.tenant)
    add_tenant = blocking(Access.add_tenant)
    set_tenant = blocking(Access.set_tenant)
    invite = blocking(Access.invite)
    remove_person = blocking(Access.remove_person)
    remove_tenant = blocking(Access.remove_tenant)
    tokens = blocking(Access.tokens)
    new_token = blocking(Access.new_token)
    revoke_token = blocking(Access.revoke_token)
    log = blocking(Access.log)


def token_named(text: str) -> access.TokenName:
    """No secret gets into a URL or an error."""
    bearer = bearer_in(f"Bearer {text}")
    if bearer is None and not is_name(text):
        raise InvalidField("neither an id nor a name", field="token", fix="quorate token list")
    return access.TokenName(bearer.id if bearer else text)


def in_range(order: T) -> T:
    """The node would refuse the same, but as malformed bytes."""
    try:
        return msgspec.convert(msgspec.to_builtins(order), type(order))
    except msgspec.ValidationError as fault:
        said, _, path = str(fault).replace("`", "").rpartition(" - at ")
        limit = said.removeprefix("Expected ").replace("int <=", "at most").replace("int >=", "at least")
        raise InvalidField(
            "out of range", field=path.rpartition(".")[2], limit=limit, fix="give another value"
        ) from None
