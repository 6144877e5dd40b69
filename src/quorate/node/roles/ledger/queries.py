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

RESEND_MS = 1_000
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
        self._resend_alarm = node.alarm("herald", self._repeat)
        self._resend_alarm.set(node.now())

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {
            AskMembers: self._on_members_query,
            Hello: self._on_hello,
            AskChange: self._on_change_query,
            AskLogRoot: self._on_root_query,
            AskKeys: self._on_keys_query,
            AskAccount: self._on_account_query,
            AskTickets: self._on_tickets_query,
            AskNotes: self._on_notes_query,
            AskChannel: self._on_channel_query,
            AskAnchor: self._on_anchor_query,
            AskServices: self._on_services_query,
        }

    def on_turn_end(self, turn: Turn) -> None:
        """Apply and announce new membership changes. Call this after the blocks of a turn are made."""
        members, changes = self._node.members, self._state().changes
        fresh = range(members.known + 1, len(changes) + 1)
        for number in fresh:
            accepted = members.ids
            change = members.follow(changes[number].event, turn)
            if isinstance(change, Removed) and change.account in accepted & self._node.ports.transport.peers():
                self._parting[change.account] = self._node.now() + FAREWELL_MS
                members.keep_hearing(frozenset(self._parting))
        if fresh:
            self._notify_all(turn)
            if not self._resend_alarm.is_set:  # otherwise constant changes would postpone the resend forever
                self._resend_alarm.set(Millis(self._node.now() + RESEND_MS))

    def _repeat(self, key: bytes, turn: Turn) -> None:
        self._sent.clear()
        self._notify_all(turn)
        self._resend_alarm.set(Millis(self._node.now() + RESEND_MS) if self._state().changes else None)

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

    def _on_hello(self, message: Message, turn: Turn) -> None:
        self._known.pop(message.sender, None)
        self._notify(message.sender, self._prove, turn)

    def _on_members_query(self, message: Message, turn: Turn) -> None:
        known = decode(message.body, AskMembers).known
        if known != self._known.get(message.sender):
            self._known[message.sender] = known
            self._notify(message.sender, self._prove, turn)

    def _on_change_query(self, message: Message, turn: Turn) -> None:
        kept = self._state().changes.get(decode(message.body, AskChange).number)
        if kept and (proven := self._prove(kept.event, kept.place)):
            turn.send(message.sender, proven, after_save=True)

    def _on_root_query(self, message: Message, turn: Turn) -> None:
        query, state = decode(message.body, AskLogRoot), self._state()
        if state.council.era >= query.era:  # a lagging replica would deny a valid checkpoint
            root = self._root(query.size) if query.size <= state.events else None
            turn.send(message.sender, LogRootNews(query.nonce, root), after_save=True)

    def _on_keys_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskKeys)
        account = self._state().accounts.get(query.account)
        bundle, record = (account.bundle, account.key_record) if account else (None, NO_KEY_RECORD)
        turn.send(message.sender, KeyNews(self._node.network, query.nonce, bundle, record), after_save=True)

    def _on_account_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskAccount)
        if query.after and query.account + query.after not in self._state().answered:
            return
        holdings = get_holdings(self._state(), query.account, self._node.ports.clock.now_ms())
        response = AccountNews(network=self._node.network, nonce=query.nonce, holdings=holdings)
        turn.send(message.sender, response, after_save=True)

    def _on_channel_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskChannel)
        if self._state().height < query.height:
            return  # a lagging "no such channel" would be mistaken for a closed channel
        found = self._state().channels.get(query.channel)
        if found and query.proof and (proven := self._prove(encode(found.opened), found.place)):
            turn.send(message.sender, proven, after_save=True)
        standing = ChannelStanding(MicroCredits(found.drawn_micro), Millis(found.ends_ms)) if found else None
        turn.send(
            message.sender, ChannelNews(self._node.network, query.channel, standing, query.asked_ms), after_save=True
        )

    def _on_anchor_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskAnchor)
        found = get_last_anchor(self._state(), query.account, query.log)
        if (found.anchored.size if found else 0) < query.size:
            return
        if found and (proven := self._prove(encode(found.anchored), found.place)):
            turn.send(message.sender, proven, after_save=True)
        response = AnchorNews(self._node.network, query.nonce, found.anchored if found else None)
        turn.send(message.sender, response, after_save=True)

    def _on_services_query(self, message: Message, turn: Turn) -> None:
        query, state = decode(message.body, AskServices), self._state()
        rows = find_services(state, query)
        for row in rows if query.service or query.name else ():
            if row.place is not None and (proven := self._prove(encode(build_service_event(state, row)), row.place)):
                turn.send(message.sender, proven, after_save=True)
        response = ServiceNews(self._node.network, query.nonce, tuple(row.record for row in rows))
        turn.send(message.sender, response, after_save=True)

    def _on_tickets_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskTickets)
        if query.after and message.sender + query.after not in self._state().answered:
            return
        funds = list_valid_funds(self._state(), message.sender, self._node.ports.clock.now_ms())
        for proven in filter(None, (self._prove(encode(fund.sales), fund.place) for fund in funds)):
            turn.send(message.sender, proven, after_save=True)
        response = TicketNews(self._node.network, query.nonce, tuple(fund.sales for fund in funds))
        turn.send(message.sender, response, after_save=True)

    def _on_notes_query(self, message: Message, turn: Turn) -> None:
        query, state = decode(message.body, AskNotes), self._state()
        tree = value_digest(query.kind)
        kept = (
            state.spent_notes.get((tree, query.nullifier)) if query.nullifier else get_newest_event(state, query.kind)
        )
        if kept and (proven := self._prove(kept.event, kept.place)):
            turn.send(message.sender, proven, after_save=True)
        leaves = b"" if query.nullifier else read_leaves(state, query.kind, query.start)
        response = NoteNews(
            self._node.network, query.nonce, kept.event if kept else b"", get_root_at(state, tree, query.size), leaves
        )
        turn.send(message.sender, response, after_save=True)
