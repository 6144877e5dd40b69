"""Handles API requests for payment channels. A requester's node opens them, and either side lists and closes them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from functools import partial

from quorate import errors
from quorate.access.caller import Caller
from quorate.ledger.channels import channel_id
from quorate.ledger.status_codes import Status
from quorate.ledger.transactions import read_transaction
from quorate.market import channel
from quorate.market.channel import RETRY_MS, ChannelState
from quorate.model.payments.channel import CHANNELS_MAX, ChannelList, ChannelOpened, ChannelView, OpenChannel
from quorate.model.payments.money import Holdings, MoneyOrder
from quorate.model.transaction import Answer
from quorate.model.units import Digest
from quorate.node.channels import ChannelSide
from quorate.node.ledger_queries.ledger_client import LedgerClient, refusal_of_move
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.node import Node
from quorate.node.roles.provider.role import Provider
from quorate.node.roles.requester.role import Requester

POLL_S = 0.05
WAIT_S = 2 * RETRY_MS / 1000
"""Long enough for a payer to time out waiting for its payee, and then for the ledger to respond."""
CLOSING_S = 30.0
"""The wait for a channel to close. After an outage, each side needs some seconds to reconnect to the ledger."""


class ChannelHandler:
    """Opens, lists and closes a node's payment channels. Create it after the node's roles."""

    def __init__(self, node: Node, ledger: LedgerClient) -> None:
        self._node = node
        self._ledger_client = ledger
        self._sides: list[ChannelSide] = []
        for role in node.roles:
            if isinstance(role, Requester):
                self._sides.append(role.paying)
            elif isinstance(role, Provider):
                self._sides.append(role.earning)
        self._is_searching = False

    async def open(self, order: MoneyOrder) -> ChannelView:
        """Open a channel, and return once it can pay for jobs. Repeating an order opens no second channel."""
        node, tx = self._node, read_transaction(order.transaction)
        if not isinstance(request := tx.value, OpenChannel):
            raise errors.InvalidField(
                f"this endpoint does not accept a transaction of type {tx.signed.noun}",
                field="transaction",
                limit="open_channel",
            )
        side = next((one for one in self._sides if one.side == "payer"), None)
        if side is None or request.node != node.node_id:
            fix = "open the channel at the node to which you submit jobs"
            raise errors.InvalidField(
                "this node cannot sign payments for the channel, because the channel names another node, or this node "
                "submits no jobs",
                field="node",
                fix=fix,
            )
        self._ledger_client.verify(order)
        key = channel_id(tx.signer, tx.id)
        if not side.machines.knows(key):
            node.require_room()
            self._require_provider(request)
        before = await self._ledger_client.holdings(tx.signer)  # fails early if the ledger is unreachable
        terms = ChannelOpened(
            node.network, key, tx.signer, request.node, request.payee, request.amount_micro, 0, request.expires_ms
        )
        await in_turn(node.put, partial(self._begin, side, terms))
        response = await self._ledger_client.post(order)
        if response is not None and response.status != Status.OK:
            await in_turn(node.put, partial(side.machines.step, key, channel.Dropped()))
            raise self._refusal(response, request, before)
        state = await self._wait_until(side, key, lambda state: state.stage != "opening")
        if state.stage == "opening":
            message = "the ledger did not respond; the channel may still open"
            raise errors.NoNetwork(message, field="ledger", fix="check quorate channel list before you try again")
        return self._view(side, state)

    def _require_provider(self, request: OpenChannel) -> None:
        member = self._node.members.get(request.payee)
        if member is None or member.removed_ms or member.is_user or not member.operator:
            message, fix = (
                f"{request.payee.hex()[:12]} is not a provider of this network",
                "choose a provider from quorate network members",
            )
            raise errors.UnknownAccount(message, field="provider", fix=fix)

    def _begin(self, side: ChannelSide, terms: ChannelOpened, turn: Turn) -> None:
        if not side.machines.knows(terms.channel):
            first = channel.ordered(terms, self._node.genesis.channel_window_ms, self._node.now())
            side.machines.begin(terms.channel, first, (), turn)

    def _refusal(self, response: Answer, request: OpenChannel, holdings: Holdings) -> errors.QuorateError:
        if response.status == Status.TOO_MANY_CHANNELS:
            limit, fix = f"{CHANNELS_MAX} for each account", "close a channel with quorate channel close"
            return errors.TooManyChannels(
                "this account has too many channels to open another payment channel",
                field="channel",
                limit=limit,
                fix=fix,
            )
        return refusal_of_move(response, request, holdings, self._node.genesis.bond_micro)

    def listing(self, caller: Caller) -> ChannelList:
        if caller.identities is None and not self._is_searching:
            self._is_searching = True
            self._node.spawn_contained(self._node.node_id, self._search())
        found = sorted(self._live(caller), key=lambda pair: (pair[1].opened.time_ms, pair[1].opened.channel))
        return ChannelList(tuple(self._view(side, state) for side, state in found))

    async def _search(self) -> None:
        """Find the channels that were opened while this node was offline, or that it lost with its store."""
        try:
            with contextlib.suppress(errors.NoNetwork):
                found = await self._node.drain.obligations()
                for side in self._sides:
                    self._node.put(partial(side.wind_up, found))
        finally:
            self._is_searching = False

    def _live(self, caller: Caller) -> Iterator[tuple[ChannelSide, ChannelState]]:
        for side in self._sides:
            yield from ((side, state) for state in side.machines.live.values() if _is_visible(caller, state))

    async def close(self, caller: Caller, name: str) -> ChannelView:
        """Start closing a channel, and return its state once `_is_closed` holds or `CLOSING_S` has passed."""
        found = [
            (side, state)
            for side in self._sides
            for key in side.machines.keys_beginning(name)
            if (state := side.machines.get(key)) and _is_visible(caller, state)
        ]
        if len(found) != 1:
            message = "more than one channel has an id with this prefix" if found else "this node has no such channel"
            raise errors.UnknownChannel(message, field="channel", fix="use an id from quorate channel list")
        ((side, state),) = found
        key = state.opened.channel
        await in_turn(self._node.put, partial(side.machines.step, key, channel.Close()))
        return self._view(side, await self._wait_until(side, key, self._is_closed, CLOSING_S))

    def _is_closed(self, state: ChannelState) -> bool:
        """Return whether the channel has ended, or its payee is offline so that only a timeout can end it."""
        return state.stage == "ended" or bool(state.ends_ms and self._node.presence.absence(state.opened.payee))

    async def close_all(self) -> None:
        """Close all channels and wait for them to end, before this node leaves the network."""
        keys = [(side, Digest(key)) for side in self._sides for key in side.machines.live]
        for side, key in keys:
            await in_turn(self._node.put, partial(side.machines.step, key, channel.Close()))
        await asyncio.gather(*(self._wait_until(side, key, lambda now: now.stage == "ended") for side, key in keys))

    async def _wait_until(
        self, side: ChannelSide, key: Digest, is_reached: Callable[[ChannelState], bool], wait_s: float = WAIT_S
    ) -> ChannelState:
        for _ in range(int(wait_s / POLL_S)):
            if (state := side.machines.get(key)) and is_reached(state):
                break
            await asyncio.sleep(POLL_S)
        state = await in_turn(self._node.put, lambda turn: side.machines.get(key))
        assert state is not None
        return state

    def _view(self, side: ChannelSide, state: ChannelState) -> ChannelView:
        opened, payee = state.opened, self._node.members.get(state.opened.payee)
        return ChannelView(
            channel=opened.channel.hex(),
            side=state.side,
            stage=state.stage,
            payer=opened.payer.hex(),
            payee=opened.payee.hex(),
            payee_name=payee.name if payee else "",
            amount_micro=opened.amount_micro,
            paid_micro=state.paid_micro,
            drawn_micro=state.drawn_micro,
            left_micro=state.left_micro,
            owed_micro=state.owed_micro,
            jobs_open=len(side.jobs.get(opened.channel, ())),
            ends_ms=state.ends_ms,
        )


def _is_visible(caller: Caller, state: ChannelState) -> bool:
    """Return whether `caller` may see the channel. A tenant sees only the channels of its own keys."""
    return caller.sees(state.opened.payer if state.side == "payer" else state.opened.payee)
