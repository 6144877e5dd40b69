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
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.transport.api_client import ApiClient
from quorate.client.unset import UNSET, drop_unset
from quorate.errors import InvalidField, TooFewCredits, UnknownAccess
from quorate.market.amount_formatting import in_credits
from quorate.model.network_membership import check_name, is_name
from quorate.model.responses.access_views import (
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
from quorate.model.units import NodeId

T = TypeVar("T")


class Access:
    """Manages the tenants (teams), roles and API tokens of a node. It is available as `client.access`."""

    def __init__(self, api: ApiClient, account: NodeId, send: Callable[[int, str], Awaitable[object]]) -> None:
        self._ask = api.ask
        self._is_owner = not api.signs_in
        self._account = account
        self._send = send

    async def caller(self) -> CallerView:
        """Return the identity that the node has authenticated you as, and your tenant's quota usage."""
        return await self._ask(access.who_calls, None)

    async def tenants(self) -> list[TenantView]:
        """Return the tenants that you may see."""
        return await self._ask(access.tenants, None)

    async def tenant(self, name: str) -> TenantView:
        """Return one tenant.

        Args:
            name: The name of the tenant.

        Raises:
            UnknownAccess: The node has no such tenant.
        """
        for view in await self.tenants():
            if view.name == name:
                return view
        raise UnknownAccess(
            "this node has no such tenant", field="tenant", fix="list the tenants with quorate tenant list"
        )

    async def add_tenant(
        self, name: str, quotas: Quotas | None = None, credits_micro: int = NEWCOMER_MICRO
    ) -> TenantView:
        """Create a tenant: a group of people who share jobs and quotas at this node.

        Args:
            name: The name of the tenant.
            quotas: What the tenant may use. Default: the defaults listed at `set_tenant`.
            credits_micro: What each new person who may submit jobs receives, in micro-credits. Default: 500,000,000
                (500 credits).
        """
        return await self._ask(access.add_tenant, in_range(TenantOrder(name, quotas or Quotas(), credits_micro)))

    async def set_tenant(
        self,
        /,
        name: str,
        credits_micro: int | None = None,
        *,
        jobs_open: int = UNSET,
        spend_day_micro: int | None = UNSET,
        upload_day_bytes: int = UNSET,
        streams: int = UNSET,
        rate: int = UNSET,
        **unknown: int,
    ) -> TenantView:
        """Change the settings of a tenant. A setting that you omit stays unchanged.

        Args:
            name: The name of the tenant.
            credits_micro: What each new person who may submit jobs receives, in micro-credits.
            jobs_open: The maximum number of unfinished jobs. A new tenant has 1,000.
            spend_day_micro: The maximum spending per UTC day, in micro-credits. None, as for a new tenant, means no
                limit.
            upload_day_bytes: The maximum upload per UTC day, in bytes. A new tenant has 4 GiB.
            streams: The maximum number of open event streams. A new tenant has 100.
            rate: The rate limit of each person and token, in points per second; reading a status costs one. A new
                tenant has 1,000.
            **unknown: Not accepted. Any other keyword raises TypeError.
        """
        quotas = drop_unset(
            {
                "jobs_open": jobs_open,
                "spend_day_micro": spend_day_micro,
                "upload_day_bytes": upload_day_bytes,
                "streams": streams,
                "rate": rate,
                **unknown,
            }
        )
        now = await self.tenant(name)
        order = TenantOrder(
            name, replace(now.quotas, **quotas), now.credits_micro if credits_micro is None else credits_micro
        )
        return await self._ask(access.set_tenant, in_range(order))

    async def invite(self, tenant: str, role: RoleName, days: int = INVITATION_DAYS) -> TenantInvitation:
        """Create an invitation with which one person can join a tenant.

        A new person's credits come from the tenant's pool account. If it has too little and you own the node, you first
        transfer the difference. Anyone else gets an error instead, because a node that is not yours could make you send
        any amount to any account.

        Args:
            tenant: The name of the tenant.
            role: `viewer`, `submitter`, `manager` or `operator`.
            days: How long the invitation is valid, in days. Default: 7.

        Raises:
            TooFewCredits: The pool cannot pay the new person's credits.
        """
        order = in_range(TenantInvitationOrder(tenant, role, days))
        view = await self.tenant(tenant)
        if self._is_owner and is_paid(role) and view.credits_micro:
            try:
                return await self._ask(access.invite_person, order)
            except TooFewCredits:
                pool = await self._ask(endpoints.account, endpoints.AccountName(view.pool))
            if (missing_micro := view.promised_micro + view.credits_micro - pool.balance_micro) > 0:
                await self._fund_pool(view, missing_micro)
        return await self._ask(access.invite_person, order)

    async def _fund_pool(self, tenant: TenantView, missing_micro: int) -> None:
        try:
            await self._send(missing_micro, tenant.pool)
        except TooFewCredits as error:
            message = (
                f"the tenant's pool needs another {in_credits(missing_micro)} for the new person, which is more than "
                "you have"
            )
            fix = f"lower --credits, or ask somebody to run: quorate account send {missing_micro} --to {tenant.pool}"
            raise TooFewCredits(message, field="pool", limit=error.limit, fix=fix) from None

    async def remove_person(self, tenant: str, account: str) -> TenantView:
        """Remove a person from a tenant. The person keeps their credits, and the tenant keeps their jobs.

        Args:
            tenant: The name of the tenant.
            account: The id of the person's account, in hexadecimal.
        """
        check_name(tenant, "tenant")
        if not HEX.fullmatch(account):
            raise InvalidField(
                "the account must be given by its hexadecimal id",
                field="account",
                fix=f"look it up with quorate tenant list {tenant}",
            )
        return await self._ask(access.remove_person, access.PersonName(tenant, account))

    async def resume_tenant(self, name: str) -> TenantView:
        """Reactivate a tenant that was paused because the node was restored from a backup.

        First remove the people who have lost their roles since that backup.

        Args:
            name: The name of the tenant.
        """
        check_name(name, "tenant")
        return await self._ask(access.resume_tenant, access.TenantName(name))

    async def remove_tenant(self, name: str) -> None:
        """Delete a tenant. The credits that are left in its pool go to your account.

        Args:
            name: The name of the tenant.
        """
        check_name(name, "tenant")
        await self._ask(access.remove_tenant, access.TenantEnd(name, self._account.hex()))

    async def tokens(self) -> list[TokenView]:
        """Return the API tokens that you may see, without their secrets."""
        return await self._ask(access.tokens, None)

    async def new_token(self, name: str, scopes: Sequence[str], days: int = TOKEN_DAYS, tenant: str = "") -> NewToken:
        """Create an API token, with which a program can use the node without a key.

        Args:
            name: A name for the token.
            scopes: The names of the permissions that the token has.
            days: How long the token is valid, in days. Default: 30.
            tenant: The tenant for which the token acts. Without one, a token of the node's owner sees all tenants.
        """
        return await self._ask(access.new_token, in_range(TokenOrder(name, tuple(scopes), days, tenant)))

    async def revoke_token(self, name: str) -> TokenView:
        """Revoke an API token.

        Args:
            name: The token's id, its name, or the token itself.
        """
        return await self._ask(access.revoke_token, token_named(name))

    async def log(self, limit: int = 100, before: int = 0) -> AccessPage:
        """Return one page of the node's access log, newest first.

        Args:
            limit: The maximum number of entries. Default: 100.
            before: Only entries before this position in the log. Default: 0, which starts at the newest.
        """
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
    """Return a token's name or id. If `text` is the secret token, return its id, so that no URL or error has it."""
    bearer = bearer_in(f"Bearer {text}")
    if bearer is None and not is_name(text):
        raise InvalidField(
            "the value is neither the id nor the name of a token",
            field="token",
            fix="look it up with quorate token list",
        )
    return access.TokenName(bearer.id if bearer else text)


def in_range(order: T) -> T:
    """Return the request, or raise InvalidField for a value out of range. The node's error would be less clear."""
    try:
        return msgspec.convert(msgspec.to_builtins(order), type(order))
    except msgspec.ValidationError as error:
        message, _, path = str(error).replace("`", "").rpartition(" - at ")
        limit = message.removeprefix("Expected ").replace("int <=", "at most").replace("int >=", "at least")
        raise InvalidField(
            f"the value of {path.rpartition('.')[2] or 'a setting'} is out of range for this access control request",
            field=path.rpartition(".")[2],
            limit=limit,
            fix="pass a value within the limit",
        ) from None
