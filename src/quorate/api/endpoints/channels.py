"""The endpoints of channels. The handler keeps the channels of tenants apart."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import HEX, ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.channel import ChannelList, ChannelView
from quorate.model.money import MoneyOrder
from quorate.model.units import DIGEST_BYTES

if TYPE_CHECKING:
    from quorate.node.channel_handler import ChannelHandler

CHANNELS: ApiRole[ChannelHandler] = ApiRole("channels")
DIGITS_MIN = 4


class ChannelName(Parameters, frozen=True):
    """The id of a channel, or its beginning."""

    channel: str


def require_channel_id(text: str) -> None:
    if not DIGITS_MIN <= len(text) <= 2 * DIGEST_BYTES or not HEX.fullmatch(text):
        limit = f"{DIGITS_MIN} to {2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(f"{text[:80]!r} is no id", field="channel", limit=limit, fix="quorate channel list")


@CHANNELS.endpoint("POST", "/v1/channels", Scope.JOBS_SUBMIT, weight=10)
async def open_channel(handler: ChannelHandler, caller: Caller, request: MoneyOrder) -> ChannelView:
    """Puts credits aside for one provider, by a signed `open_channel` that names this node. From then on, the
    channel pays for the signer's jobs of one provider. The same order again opens nothing."""
    return await handler.open(request)


@CHANNELS.endpoint("GET", "/v1/channels", Scope.JOBS_READ, weight=5)
async def channels(handler: ChannelHandler, caller: Caller, request: None) -> ChannelList:
    """The channels that have not ended. The owner also sees those that pay this node."""
    return handler.listing(caller)


@CHANNELS.endpoint("POST", "/v1/channels/{channel}/close", Scope.JOBS_SUBMIT, weight=10)
async def close_channel(handler: ChannelHandler, caller: Caller, request: ChannelName) -> ChannelView:
    """Closes a channel, after its jobs have ended. The payer gets the rest at once, or at `ends_ms` if the provider
    does not answer."""
    require_channel_id(request.channel)
    return await handler.close(caller, request.channel)
