"""Opens, lists and closes a user's channels. The user's key signs the opening, and the node signs the vouchers."""

from __future__ import annotations

from collections.abc import Callable

from quorate.api import endpoints
from quorate.api.endpoints import monitoring
from quorate.api.endpoints.channels import ChannelName, channels, close_channel, open_channel, require_channel_id
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.keys.sealing import Parties
from quorate.client.payments.money import VALID_MS, checked_amount, order_of
from quorate.client.transport.api_client import ApiClient
from quorate.errors import UnknownAccount
from quorate.model.network_membership import ID_DIGITS_MIN
from quorate.model.payments.channel import ChannelView, OpenChannel
from quorate.model.units import DIGEST_BYTES, Millis, NodeId

NAMED_MAX = 8  # the most providers that an error message lists


class Channels:
    """Manages payment channels. It is available as `client.channels`.

    An open channel pays for your jobs at one provider directly, without a ledger transaction for each.
    """

    def __init__(
        self,
        parties: Parties,
        draw_verifier: DrawVerifier,
        api: ApiClient,
        draw: Callable[[int], bytes],
        now_ms: Callable[[], int],
    ) -> None:
        self._parties = parties
        self._draw_verifier = draw_verifier
        self._api = api
        self._draw = draw
        self._now_ms = now_ms

    async def open(self, provider: str, amount_micro: int) -> ChannelView:
        """Open a channel by setting credits aside for one provider.

        Args:
            provider: The name or the id of the provider.
            amount_micro: The amount to set aside, in micro-credits.

        Raises:
            UnknownAccount: There is no such provider.
            TooFewCredits: Your free balance is less than the amount.
        """
        order = OpenChannel(
            network=self._parties.network,
            node=self._parties.node,
            amount_micro=checked_amount(amount_micro),
            payee=await self._provider_named(provider),
            expires_ms=Millis(self._now_ms() + VALID_MS),
            nonce=self._draw(DIGEST_BYTES),
        )
        return await self._api.ask(open_channel, order_of(self._draw_verifier, order))

    async def list(self) -> tuple[ChannelView, ...]:
        """Return your channels that have not ended, oldest first."""
        return (await self._api.ask(channels, None)).channels

    async def close(self, channel: str) -> ChannelView:
        """Close a channel. If the returned `stage` shows that it has not ended yet, the node finishes closing it.

        Args:
            channel: The id of the channel, or a unique prefix of it.
        """
        require_channel_id(channel)
        return await self._api.ask(close_channel, ChannelName(channel))

    async def _provider_named(self, text: str) -> NodeId:
        """Return the id of the provider that `text` names. The node is trusted only to resolve a name or short id."""
        if len(text) == 2 * DIGEST_BYTES:
            return NodeId(endpoints.digest_named(text.lower(), "provider"))
        known = (await self._api.ask(monitoring.providers, None)).providers
        found = [one for one in known if one.name == text or (len(text) >= ID_DIGITS_MIN and one.node.startswith(text))]
        if len(found) != 1:
            message = f"{text[:64]!a} matches {len(found) or 'none'} of the providers"
            names = ", ".join(one.name for one in known[:NAMED_MAX]) or "those of quorate network members"
            raise UnknownAccount(message, field="provider", fix=f"pass a full id, or a name such as {names}")
        return NodeId(bytes.fromhex(found[0].node))


class BlockingChannels(Blocking[Channels]):
    """`Channels` without asyncio."""

    open = blocking(Channels.open)
    list = blocking(Channels.list)
    close = blocking(Channels.close)
