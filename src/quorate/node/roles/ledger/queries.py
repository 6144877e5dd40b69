"""Responds to queries about a ledger replica's state, and pushes membership changes to peers (docs/adr/networks.md).

Changes are sent to each peer until it acknowledges them all; after that, nothing is sent while nothing changes. The
acknowledgement is forgotten when the peer disconnects or sends a new Hello, as it may be restored from a backup. An
unacknowledged change is resent only once a second, and not with each later change or acknowledgement.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache

from quorate.crypto.digests import value_digest
from quorate.ledger.accounts import get_holdings
from quorate.ledger.anchors import get_last_anchor
from quorate.ledger.anonymity.notes import get_newest_event, get_root_at, read_leaves
from quorate.ledger.anonymity.tickets import list_valid_funds
from quorate.ledger.hosting.services import build_service_event, find_services
from quorate.ledger.state import State
from quorate.messaging.envelopes import Message
from quorate.model.history.anchor import AnchorNews, AskAnchor
from quorate.model.history.history_pin import AskLogRoot, LogRootNews
from quorate.model.network_membership import NEWS_MAX, AskMembers, MemberNews, Removed
from quorate.model.payments.channel import AskChannel, ChannelNews, ChannelStanding
from quorate.model.payments.money import AccountNews, AskAccount
from quorate.model.payments.note import AskNotes, NoteNews
from quorate.model.payments.ticket import AskTickets, TicketNews
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.services.service import AskServices, ServiceNews
from quorate.model.signing.signed_statements import Hello, Proven
from quorate.model.units import Digest, MicroCredits, Millis, NodeId
from quorate.model.users.key_recovery import NO_KEY_RECORD, AskChange, AskKeys, KeyNews
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import MessageHandler

TELL_AGAIN_MS = 1_000
FAREWELL_MS = 3_000
"""How long the ledger keeps talking to a removed member, which would otherwise never learn of its removal."""


class LedgerQueries:
    """A replica's query handlers. `state` returns the ledger's state, which is saved by the end of the current turn.
    `prove` returns the proof of an event at a log index, or None if there is none yet. `root` returns the log's
    root."""

    def __init__(
        self,
        node: Node,
        state: Callable[[], State],
        prove: Callable[[bytes, int], Proven | None],
        root: Callable[[int], Digest],
    ) -> None:
        self._node = node
        self._state = state
        self._prove = prove
        self._root = root
        self._known: dict[NodeId, int] = {}
        self._sent: dict[NodeId, int] = {}
        """The number of the last change that was sent to each peer in `_known`."""
        self._parting: dict[NodeId, int] = {}
        self._again = node.alarm("herald", self._repeat)
        self._again.set(node.now())

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {
            AskMembers: self._asked_members,
            Hello: self._greeted,
            AskChange: self._asked_change,
            AskLogRoot: self._asked_root,
            AskKeys: self._asked_keys,
            AskAccount: self._asked_account,
            AskTickets: self._asked_tickets,
            AskNotes: self._asked_notes,
            AskChannel: self._asked_channel,
            AskAnchor: self._asked_anchor,
            AskServices: self._asked_services,
        }

    def on_turn_end(self, turn: Turn) -> None:
        """Apply and announce new membership changes. Call this after the blocks of a turn are made."""
        members, changes = self._node.members, self._state().changes
        fresh = range(members.known + 1, len(changes) + 1)
        for number in fresh:
            heard = members.ids
            change = members.follow(changes[number].event, turn)
            if isinstance(change, Removed) and change.account in heard & self._node.ports.transport.peers():
                self._parting[change.account] = self._node.now() + FAREWELL_MS
                members.keep_hearing(frozenset(self._parting))
        if fresh:
            self._notify_all(turn)
            if not self._again.is_set:  # otherwise constant changes would postpone the resend forever
                self._again.set(Millis(self._node.now() + TELL_AGAIN_MS))

    def _repeat(self, key: bytes, turn: Turn) -> None:
        self._sent.clear()
        self._notify_all(turn)
        self._again.set(Millis(self._node.now() + TELL_AGAIN_MS) if self._state().changes else None)

    def _notify_all(self, turn: Turn) -> None:
        now = self._node.now()
        if self._parting:
            self._parting = {peer: until for peer, until in self._parting.items() if until > now}
            self._node.members.keep_hearing(frozenset(self._parting))
        peers = self._node.peers() - {self._node.node_id}
        self._known = {peer: known for peer, known in self._known.items() if peer in peers}
        latest = len(self._state().changes)
        prove = cache(self._prove)
        for peer in sorted(peer for peer in peers if self._known.get(peer, 0) < latest):
            self._notify(peer, prove, turn)

    def _notify(self, peer: NodeId, prove: Callable[[bytes, int], Proven | None], turn: Turn) -> None:
        """Send a peer the changes it lacks. If that is unknown, send the latest, to prompt an acknowledgement."""
        changes = self._state().changes
        known = self._known.get(peer, max(0, len(changes) - 1))
        sent = max(known, self._sent.get(peer, 0)) if peer in self._known else known
        proofs = []
        for number in range(sent + 1, min(len(changes), known + NEWS_MAX) + 1):
            proven = prove(changes[number].event, changes[number].place)
            if proven is None:
                break
            proofs.append(proven)
        self._sent[peer] = sent + len(proofs) if peer in self._known else 0
        if proofs:
            turn.send(peer, MemberNews(network=self._node.network, changes=tuple(proofs)), after_save=True)

    def _greeted(self, message: Message, turn: Turn) -> None:
        self._known.pop(message.sender, None)
        self._notify(message.sender, self._prove, turn)

    def _asked_members(self, message: Message, turn: Turn) -> None:
        known = decode(message.body, AskMembers).known
        if known != self._known.get(message.sender):
            self._known[message.sender] = known
            self._notify(message.sender, self._prove, turn)

    def _asked_change(self, message: Message, turn: Turn) -> None:
        kept = self._state().changes.get(decode(message.body, AskChange).number)
        if kept and (proven := self._prove(kept.event, kept.place)):
            turn.send(message.sender, proven, after_save=True)

    def _asked_root(self, message: Message, turn: Turn) -> None:
        ask, state = decode(message.body, AskLogRoot), self._state()
        if state.council.era >= ask.era:  # a lagging replica would deny a valid checkpoint
            root = self._root(ask.size) if ask.size <= state.events else None
            turn.send(message.sender, LogRootNews(ask.nonce, root), after_save=True)

    def _asked_keys(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskKeys)
        account = self._state().accounts.get(ask.account)
        bundle, record = (account.bundle, account.key_record) if account else (None, NO_KEY_RECORD)
        turn.send(message.sender, KeyNews(self._node.network, ask.nonce, bundle, record), after_save=True)

    def _asked_account(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskAccount)
        if ask.after and ask.account + ask.after not in self._state().answered:
            return
        holdings = get_holdings(self._state(), ask.account, self._node.ports.clock.now_ms())
        news = AccountNews(network=self._node.network, nonce=ask.nonce, holdings=holdings)
        turn.send(message.sender, news, after_save=True)

    def _asked_channel(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskChannel)
        if self._state().height < ask.height:
            return  # a lagging "no such channel" would be mistaken for a closed channel
        found = self._state().channels.get(ask.channel)
        if found and ask.proof and (proven := self._prove(encode(found.opened), found.place)):
            turn.send(message.sender, proven, after_save=True)
        standing = ChannelStanding(MicroCredits(found.drawn_micro), Millis(found.ends_ms)) if found else None
        turn.send(message.sender, ChannelNews(self._node.network, ask.channel, standing, ask.asked_ms), after_save=True)

    def _asked_anchor(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskAnchor)
        found = get_last_anchor(self._state(), ask.account, ask.log)
        if (found.anchored.size if found else 0) < ask.size:
            return
        if found and (proven := self._prove(encode(found.anchored), found.place)):
            turn.send(message.sender, proven, after_save=True)
        news = AnchorNews(self._node.network, ask.nonce, found.anchored if found else None)
        turn.send(message.sender, news, after_save=True)

    def _asked_services(self, message: Message, turn: Turn) -> None:
        ask, state = decode(message.body, AskServices), self._state()
        rows = find_services(state, ask)
        for row in rows if ask.service or ask.name else ():
            if row.place is not None and (proven := self._prove(encode(build_service_event(state, row)), row.place)):
                turn.send(message.sender, proven, after_save=True)
        news = ServiceNews(self._node.network, ask.nonce, tuple(row.record for row in rows))
        turn.send(message.sender, news, after_save=True)

    def _asked_tickets(self, message: Message, turn: Turn) -> None:
        ask = decode(message.body, AskTickets)
        if ask.after and message.sender + ask.after not in self._state().answered:
            return
        funds = list_valid_funds(self._state(), message.sender, self._node.ports.clock.now_ms())
        for proven in filter(None, (self._prove(encode(fund.sales), fund.place) for fund in funds)):
            turn.send(message.sender, proven, after_save=True)
        news = TicketNews(self._node.network, ask.nonce, tuple(fund.sales for fund in funds))
        turn.send(message.sender, news, after_save=True)

    def _asked_notes(self, message: Message, turn: Turn) -> None:
        ask, state = decode(message.body, AskNotes), self._state()
        tree = value_digest(ask.kind)
        kept = state.spent_notes.get((tree, ask.nullifier)) if ask.nullifier else get_newest_event(state, ask.kind)
        if kept and (proven := self._prove(kept.event, kept.place)):
            turn.send(message.sender, proven, after_save=True)
        leaves = b"" if ask.nullifier else read_leaves(state, ask.kind, ask.start)
        news = NoteNews(
            self._node.network, ask.nonce, kept.event if kept else b"", get_root_at(state, tree, ask.size), leaves
        )
        turn.send(message.sender, news, after_save=True)
