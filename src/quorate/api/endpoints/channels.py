"""The endpoints of payment channels. The handler isolates tenants. `weight` is a call's cost in the rate limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import HEX, ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.payments.channel import ChannelList, ChannelView
from quorate.model.payments.money import MoneyOrder
from quorate.model.units import DIGEST_BYTES

if TYPE_CHECKING:
    from quorate.node.handlers.channel_handler import ChannelHandler

CHANNELS: ApiRole[ChannelHandler] = ApiRole("channels")
DIGITS_MIN = 4  # the shortest accepted prefix of a channel id


class ChannelName(Parameters, frozen=True):
    """The id of a channel, or a prefix of it."""

    channel: str


def require_channel_id(text: str) -> None:
    if not DIGITS_MIN <= len(text) <= 2 * DIGEST_BYTES or not HEX.fullmatch(text):
        limit = f"{DIGITS_MIN} to {2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(
            f"{text[:80]!r} is not a valid channel id",
            field="channel",
            limit=limit,
            fix="use an id from quorate channel list",
        )


@CHANNELS.endpoint("POST", "/v1/channels", Scope.JOBS_SUBMIT, weight=10)
async def open_channel(handler: ChannelHandler, caller: Caller, request: MoneyOrder) -> ChannelView:
    """Sets credits aside for one provider, with a signed `open_channel` that names this node. The channel then pays for
    the signer's single-provider jobs. Repeating the request opens no second channel.
    """
    return await handler.open(request)


@CHANNELS.endpoint("GET", "/v1/channels", Scope.JOBS_READ, weight=5)
async def channels(handler: ChannelHandler, caller: Caller, request: None) -> ChannelList:
    """Lists the channels that have not ended. The node's owner also sees those that pay this node."""
    return handler.listing(caller)


@CHANNELS.endpoint("POST", "/v1/channels/{channel}/close", Scope.JOBS_SUBMIT, weight=10)
async def close_channel(handler: ChannelHandler, caller: Caller, request: ChannelName) -> ChannelView:
    """Closes a channel after its jobs have ended. The payer gets the remaining credits at once, or at `ends_ms` if the
    provider does not respond."""
    require_channel_id(request.channel)
    return await handler.close(caller, request.channel)
