"""The endpoints of recovery keys, which replace an account's keys. Others hold shares of them. Every node has these."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.access.caller import ALL_HOLDERS
from quorate.api.endpoints.registry import ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.errors import NotAllowed
from quorate.model.payments.money import MoneyOrder
from quorate.model.units import NodeId
from quorate.model.users.key_recovery import AccountKeys, KeysProof, ReplaceKeys

if TYPE_CHECKING:
    from quorate.node.ledger_queries.key_handler import KeyHandler

KEYS: ApiRole[KeyHandler] = ApiRole("keys")


class KeysName(Parameters, frozen=True):
    account: Annotated[
        str, Meta(pattern="^[0-9a-f]{64}$", description="The account id: the part that follows `did:quorate:`.")
    ]


@KEYS.endpoint("GET", "/v1/keys/{account}", Scope.SIGNED_IN, weight=10)
async def account_keys(handler: KeyHandler, caller: Caller, request: KeysName) -> AccountKeys:
    """Returns the current keys of an account, and who holds the shares of its recovery key."""
    return await handler.keys(NodeId(digest_named(request.account, "account")))


@KEYS.endpoint("POST", "/v1/keys", Scope.JOBS_SUBMIT, status=204, weight=50)
async def post_keys(handler: KeyHandler, caller: Caller, request: MoneyOrder) -> None:
    """Submits a signed `hold_shares` or `name_recovery` to the ledger."""
    if caller.party == ALL_HOLDERS:  # a ticket's account is cheap, and every node stores key replacements forever
        raise NotAllowed(
            "the temporary identity of a ticket or a note cannot have recovery shares",
            field="caller",
            fix="sign in with your own key",
        )
    await handler.post(request)


@KEYS.endpoint("POST", "/v1/replacements", Scope.JOBS_SUBMIT, weight=50)
async def replace_keys(handler: KeyHandler, caller: Caller, request: ReplaceKeys) -> KeysProof:
    """Replaces the keys of any account, if its recovery key has signed. Repeating the request changes nothing."""
    return await handler.replace(request)
