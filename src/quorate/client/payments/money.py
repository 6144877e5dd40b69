"""Signs the orders that move money. The key stays with the client, so any node can relay an order to the ledger."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api import endpoints
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import value_digest
from quorate.errors import InvalidField
from quorate.model.network_membership import is_name
from quorate.model.payments.channel import OpenChannel
from quorate.model.payments.money import MoneyOrder, Move
from quorate.model.serialization.codec import encode, type_tag
from quorate.model.units import AMOUNT_MAX, CLOCK_SKEW_MS_MAX, MicroCredits, NodeId
from quorate.model.users.grant import DID

if TYPE_CHECKING:
    from quorate.model.services.service import ChangeService, OpenService

VALID_MS = 2 * CLOCK_SKEW_MS_MAX
"""How long an order is valid. If the response is lost, the outcome is uncertain for at most this long."""


def checked_amount(amount_micro: int) -> MicroCredits:
    if type(amount_micro) is not int or not 0 < amount_micro <= AMOUNT_MAX:
        limit = f"1 to {AMOUNT_MAX:,} micro-credits"
        raise InvalidField(
            f"{repr(amount_micro)[:40]} is not a valid amount",
            field="amount",
            limit=limit,
            fix="pass an integer number of micro-credits, such as 5000",
        )
    return MicroCredits(amount_micro)


async def account_named(api: ApiClient, text: str) -> NodeId:
    """Return the id of the account that `text` names. The node is trusted only to resolve a name."""
    if is_name(text):
        text = (await api.ask(endpoints.account, endpoints.AccountName(text))).account
    return NodeId(endpoints.digest_named(text.removeprefix(DID).lower(), "account"))


def order_of(draw_verifier: DrawVerifier, move: Move | OpenChannel | OpenService | ChangeService) -> MoneyOrder:
    (signed,), stamp = draw_verifier.sign(type_tag(move), [(value_digest(move), encode(move))])
    return MoneyOrder(transaction=signed, stamp=stamp, bundle=draw_verifier.identity.bundle)
