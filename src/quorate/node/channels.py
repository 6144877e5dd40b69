"""Tracks a node's payment channels as payer or as payee, and carries out the effects of `market/channel.py`. A `Turn`
is one iteration of the node's loop; it collects what to save and send."""

from __future__ import annotations

from collections.abc import Container

from quorate.market import channel
from quorate.market.channel import ChannelEffect, ChannelEvent, ChannelState, DrawNow, Proved, Side
from quorate.messaging.envelopes import Message
from quorate.messaging.registry import event_type
from quorate.model.effects import Post, Send
from quorate.model.networks.node_departure import Obligations
from quorate.model.payments.channel import AskChannel, ChannelDrawn, ChannelNews, ChannelOpened, DrawChannel, Voucher
from quorate.model.serialization.codec import Value, decode
from quorate.model.signing.signed_statements import Proven
from quorate.model.transaction import Answer
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Asker, Turn
from quorate.node.node import Node
from quorate.node.state_machines import MachineKind, Machines, Needs, RetentionRule

ENDED_DAYS = 30  # how long an ended channel is kept
LIVE_MAX = 4_096
"""The most channels to track, since anyone can open one to a provider. Jobs on further channels need an escrow."""


def _evidence_needed(state: ChannelState) -> Needs:
    checkpoints = state.proof.checkpoints if state.proof else ()
    return Needs(statements=(*checkpoints, *filter(None, (state.voucher,))))


class ChannelSide(Asker):
    """A node's channels on one `side`. `jobs` maps channel and agreement to the most that an open job can cost."""

    def __init__(self, node: Node, side: Side) -> None:
        self.node = node
        self.side = side
        self.jobs: dict[bytes, dict[bytes, int]] = {}
        self.machines = Machines(node, self._kind(self.jobs), self._carry_out, self.became)
        node.read(ChannelNews, self._on_channel_response)

    def _kind(self, busy: Container[bytes]) -> MachineKind[ChannelState, ChannelEvent, ChannelEffect]:
        return MachineKind(
            noun=f"{self.side}_channel",
            form=ChannelState,
            step=channel.step,
            deadline=channel.deadline,
            must_save=channel.must_save,
            is_over=lambda state: state.stage == "ended",
            tick=lambda: channel.ChannelTick(busy),
            restarted=channel.Resumed(is_restart=True),
            retention_rule=RetentionRule(days=ENDED_DAYS, needs=_evidence_needed, has_blobs=False),
            abandoned=channel.Restored(),
        )

    def became(self, key: bytes, state: ChannelState, turn: Turn) -> None:
        """A hook for subclasses, called with each new state of a channel."""

    def hold(self, key: bytes, agreement: bytes, most_micro: int, turn: Turn) -> None:
        if key not in self.jobs:
            turn.put(self.jobs, key, {})
        turn.put(self.jobs[key], agreement, most_micro)

    def release(self, key: bytes, agreement: bytes, turn: Turn) -> None:
        turn.drop(self.jobs.get(key, {}), agreement)
        if not self.jobs.get(key):
            turn.drop(self.jobs, key)

    def _carry_out(self, key: bytes, effects: tuple[ChannelEffect, ...], turn: Turn) -> None:
        node = self.node
        for effect in effects:
            if isinstance(effect, Send):
                turn.send(effect.to, effect.value, after_save=True)
            elif isinstance(effect, DrawNow):
                voucher = effect.voucher
                signed = node.envelope_codec.sign([voucher])[0] if isinstance(voucher, Voucher) else voucher
                node.evidence.keep(filter(None, (signed,)))
                node.transactions.post(
                    self, key, Post(DrawChannel(node.network, Digest(key), signed, effect.then)), turn
                )
            else:
                turn.send(node.ports.chain.address, effect, after_save=False)

    # Messages from and to the ledger

    def on_ledger_event(self, event: bytes, proven: Proven, turn: Turn) -> None:
        kind = event_type(event)
        if kind is ChannelDrawn:
            drawn = decode(event, ChannelDrawn)
            self.machines.step(drawn.channel, drawn, turn)
        elif kind is ChannelOpened:
            self.learn(Proved(decode(event, ChannelOpened), proven), turn)

    def learn(self, event: Proved, turn: Turn) -> None:
        """Start tracking a channel whose opening has been proved, if this node is on this side of it."""
        node, key = self.node, event.opened.channel
        if node.node_id != (event.opened.node if self.side == "payer" else event.opened.payee):
            return
        if (known := self.machines.live.get(key)) and known.stage == "opening":
            node.evidence.keep(event.proof.checkpoints)
            self.machines.step(key, event, turn)
        elif not self.machines.knows(key) and len(self.machines.live) < LIVE_MAX:
            node.evidence.keep(event.proof.checkpoints)
            self.machines.begin(
                key, channel.found(self.side, event, node.genesis.channel_window_ms, node.now()), (), turn
            )

    def ask_for(self, key: Digest, turn: Turn) -> None:
        """Request from the ledger a channel that this node does not know."""
        if not self.machines.knows(key):
            request = AskChannel(self.node.network, key, height=0, proof=True, asked_ms=self.node.now())
            turn.send(self.node.ports.chain.address, request, after_save=False)

    def _on_channel_response(self, message: Message, turn: Turn) -> None:
        if self.node.ports.chain.speaks(message.sender):
            response = decode(message.body, ChannelNews)
            self.machines.step(response.channel, response, turn)

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        if peer == self.node.ports.chain.address:
            for key in list(self.machines.live):
                self.machines.step(key, channel.Resumed(), turn)

    def wind_up(self, found: Obligations, turn: Turn) -> None:
        """Request the open channels that this node does not know, while it accepts no new work."""
        for key in found.channels:
            self.ask_for(key, turn)

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        self.machines.step(key, channel.DrawAnswered(answer.status == "ok"), turn)
