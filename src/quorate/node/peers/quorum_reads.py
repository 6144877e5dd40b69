"""Combines the matching messages of validators into single messages from the ledger (docs/adr/ledger.md).

Each validator responds separately. A message is dispatched once validators with more than a third of the voting power
have sent it, with the chain's address as its sender. Their checkpoints together form an event's proof. Only the current
validators count. Each new set (an *era*) is announced by a signed handover, which anybody may relay.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import digest
from quorate.errors import BadSignature, LedgerHalted
from quorate.messaging.envelopes import EnvelopeCodec, Message
from quorate.messaging.fair_share_cache import FairShareCache
from quorate.messaging.registry import LEDGER_ANSWERS
from quorate.model.network import Checkpoint, Genesis
from quorate.model.network_membership import MemberNews
from quorate.model.serialization.codec import decode, encode, type_tag
from quorate.model.signing.signed_statements import Hello, Proven, Signed
from quorate.model.units import Digest, Millis, NodeId
from quorate.model.validators import AskHandovers, Handover, ValidatorPulse
from quorate.node.loop.loop_turn import Turn, Work
from quorate.node.loop.rows import decode_stored
from quorate.node.loop.timers import Alarm
from quorate.node.peers.membership import Membership
from quorate.node.role import MessageHandler, Role
from quorate.ports import Chain, Store

HANDOVER = "handover"  # the kind of row that stores a change of validators
HANDOVERS_AT_ONCE = 32
POLLS_MAX = 8_192  # messages whose senders are being counted (`_Poll`)
POLL_MS = 2_000  # the interval between checks for a new set of validators
ABSENT_MS = 10_000  # a disconnected validator counts as present for this long after it was last heard


class HearingNode(Protocol):
    """The part of a node that QuorumReads uses."""

    genesis: Genesis
    node_id: NodeId
    validator_history: ValidatorHistory
    envelope_codec: EnvelopeCodec
    members: Membership
    roles: list[Role]
    heard: dict[NodeId, Millis]  # when each peer's last message arrived
    skewed: dict[NodeId, int]  # the peers whose clocks differ too much from this node's

    def now(self) -> Millis: ...

    def peers(self) -> frozenset[NodeId]: ...

    def alarm(self, name: str, tick: Callable[[bytes, Turn], None]) -> Alarm: ...

    def put(self, work: Work) -> None: ...

    def dispatch(self, message: Message, turn: Turn) -> None: ...


@dataclass
class _Poll:
    """The validators that have sent one message, with their checkpoints if it is an event."""

    senders: set[NodeId] = field(default_factory=set)
    checkpoints: dict[NodeId, Signed] = field(default_factory=dict)
    is_passed: bool = False  # whether the message was dispatched


class QuorumReads:
    """Counts validators' messages. `readers` override the node's other handlers for their message types. With a
    sequencer, they only watch for its handover."""

    def __init__(self, node: HearingNode, chain: Chain, store: Store) -> None:
        self.readers: dict[str, MessageHandler] = {
            type_tag(Handover): lambda message, turn: self.hand_over(decode(message.body, Handover), turn),
            type_tag(AskHandovers): self._on_handover_request,
            type_tag(ValidatorPulse): self._on_pulse,
        }
        self._node = node
        self._chain = chain
        self._validator_history = node.validator_history
        self._polls: FairShareCache[NodeId, Digest, _Poll] = FairShareCache(POLLS_MAX)
        self._stalled: set[NodeId] = set()
        self._began_ms = node.now()
        self._next_tick = node.alarm("voices", self._tick)
        for handover in decode_stored(lambda: [decode(row, Handover) for _, row in store.scan(HANDOVER)]):
            self._validator_history.add(handover)
        if self._validator_history.has_validators:
            self._listen()

    def _listen(self) -> None:
        """Start counting the messages of validators. From now on, no single sender is trusted as the ledger."""
        self._follow()
        self._next_tick.set(Millis(self._began_ms + POLL_MS))
        self.readers |= dict.fromkeys(LEDGER_ANSWERS, self._on_response) | {
            type_tag(Proven): self._on_proven,
            type_tag(MemberNews): self._on_member_changes,
            type_tag(Hello): self._on_hello,
        }

    # Counting. A validator set is `vouched_by` senders that have more than a third of its voting power.

    def _count(self, sender: NodeId, *parts: bytes) -> _Poll:
        """Count `sender` for a message. A repeat of a dispatched message starts a new count, as it answers a retry."""
        if sender not in self._validator_history.newest.accounts:
            return _Poll()
        key = digest("validator letter", *parts)
        poll = self._polls.get(key)
        if poll is None or (poll.is_passed and sender in poll.senders):
            poll = _Poll()
            self._polls.pop(key)
            self._polls.put(sender, key, poll)
        poll.senders.add(sender)
        return poll

    def _on_response(self, message: Message, turn: Turn) -> None:
        poll = self._count(message.sender, message.type_tag.encode(), message.body)
        if not poll.is_passed and self._validator_history.newest.vouched_by(poll.senders):
            poll.is_passed = True
            self._node.dispatch(message._replace(sender=self._chain.address), turn)

    def _on_proven(self, message: Message, turn: Turn) -> None:
        proven = decode(message.body, Proven)
        signed = proven.checkpoints[0]
        if (signed.signer, signed.noun) != (message.sender, type_tag(Checkpoint)):
            raise BadSignature("the ledger checkpoint was not signed by the validator that sent it", field="checkpoint")
        poll = self._count(message.sender, signed.body, proven.event, b"%d" % proven.index, *proven.path)
        if poll.is_passed or not poll.senders:
            return
        era = self._validator_history.of(decode(signed.body, Checkpoint).era)
        if message.sender in era.accounts:
            self._node.envelope_codec.verify(signed)
            poll.checkpoints[message.sender] = signed
        if era.vouched_by(poll.checkpoints) and self._validator_history.newest.vouched_by(poll.senders):
            checkpoints = tuple(poll.checkpoints.pop(signer) for signer in sorted(poll.checkpoints))
            poll.is_passed = True
            body = encode(msgspec.structs.replace(proven, checkpoints=checkpoints))
            self._node.dispatch(Message(self._chain.address, message.type_tag, body), turn)

    def _on_member_changes(self, message: Message, turn: Turn) -> None:
        """Apply agreed membership changes. Only the events are compared, as their proofs have different heights."""
        events = (proven.event for proven in decode(message.body, MemberNews).changes)
        newest = self._validator_history.newest
        agreed = [event for event in events if newest.vouched_by(self._count(message.sender, event).senders)]
        self._node.members.believe(agreed, message.sender, turn)

    # Eras

    def hand_over(self, handover: Handover, turn: Turn) -> None:
        """Apply a handover if it starts the next era. Raise PeerError if it is forged."""
        era = handover.validators.era
        if era != self._validator_history.newest.era + 1:
            return
        had_validators = self._validator_history.has_validators
        self._validator_history.add(handover)
        turn.save(HANDOVER, era.to_bytes(8, "big"), encode(handover))
        if had_validators:
            self._follow()
        else:
            self._listen()
            self._node.put(self._notify_roles)

    def _notify_roles(self, turn: Turn) -> None:
        for role in self._node.roles:
            role.on_peer_connected(self._chain.address, turn)

    def _follow(self) -> None:
        node, validators = self._node, self._validator_history.newest.accounts
        for account, bundle in self._validator_history.keys.items():
            node.envelope_codec.directory.hold(account, bundle)
        node.members.hear_validators(frozenset(validators))
        self._chain.set_validators([account for account in validators if account != node.node_id])
        self._began_ms = node.now()

    def _request_handovers(self, peer: NodeId, turn: Turn) -> None:
        turn.send(peer, AskHandovers(era=self._validator_history.newest.era), after_save=False)

    def _on_handover_request(self, message: Message, turn: Turn) -> None:
        era = decode(message.body, AskHandovers).era
        for handover in self._validator_history.handovers[era : era + HANDOVERS_AT_ONCE]:
            # Send only after the save: a sequencer that loses an unsaved handover signs a different one.
            turn.send(message.sender, handover, after_save=True)

    def _on_hello(self, message: Message, turn: Turn) -> None:
        node, address = self._node, self._chain.address
        node.dispatch(message, turn)
        if message.sender not in self._validator_history.newest.accounts:
            return
        if not self._validator_history.newest.vouched_by(node.skewed):
            node.skewed.pop(address, None)
        elif message.sender in node.skewed:
            node.skewed[address] = node.skewed[message.sender]
        self._notify_roles(turn)

    # Liveness of the ledger

    def _on_pulse(self, message: Message, turn: Turn) -> None:
        pulse = decode(message.body, ValidatorPulse)
        (self._stalled.add if pulse.stalled else self._stalled.discard)(message.sender)
        if pulse.era > self._validator_history.newest.era:
            self._request_handovers(message.sender, turn)

    def watch_sequencer(self) -> None:
        """Schedule a request for handovers if the sequencer is unreachable, as it may have handed over and left."""
        node = self._node
        if self._validator_history.has_validators or self._next_tick.is_set or self._chain.address in node.peers():
            return
        if not any(role.name == "sequencer" for role in node.roles):
            self._next_tick.set(Millis(node.now() + POLL_MS))

    def _tick(self, key: bytes, turn: Turn) -> None:
        """Request handovers from the governors, who are the likeliest to be online, if a validator is unreachable or no
        other is known. A new set may have taken over, and a founder that lost its store knows only itself."""
        node = self._node
        others = set(self._validator_history.newest.accounts) - {node.node_id}
        if not others or not node.peers().issuperset(others):
            for governor in sorted(node.members.heard_governors.union(node.members.governors.accounts)):
                self._request_handovers(governor, turn)
        if self._validator_history.has_validators:
            self._next_tick.set(Millis(node.now() + POLL_MS))

    def require_quorum(self) -> None:
        """Raise LedgerHalted if the validators make no blocks, or if this node reaches too few of them."""
        if not self._validator_history.has_validators:
            return
        node, newest = self._node, self._validator_history.newest
        online = node.peers() | {node.node_id}
        lately = {key for key in newest.accounts if node.heard.get(key, self._began_ms) + ABSENT_MS > node.now()}
        if not newest.vouched_by((online | lately) - self._stalled):
            absent = [seat.operator for seat in newest.seats if seat.account not in online]
            raise LedgerHalted(
                f"too few of the {len(newest.seats)} validator(s) are voting",
                field="validators",
                limit="more than two thirds of their stake",
                fix=f"start or reconnect the validators of {', '.join(absent) or 'all operators'}: quorate node start",
            )
