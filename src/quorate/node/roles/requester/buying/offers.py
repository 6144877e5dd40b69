"""Collects offers for the market state of a requester's node.

A provider responds to a discovery query with a *card* that has its offer's digest (`provider_search.py`). The node then
*follows* the provider: it requests the offer directly, and asks the ledger whether that provider's offers are valid. A
valid offer is saved and added to the book; one that the ledger does not list within a minute is dropped. In a small
network the node also follows members that have not responded, so that it can report who is missing.

While the ledger is unresponsive, its last list applies, and a member without a valid offer is trusted on its new one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cachetools import FIFOCache

from quorate.crypto.digests import body_digest
from quorate.crypto.wrapping import check_seal_public
from quorate.market.offer_search import ANY, Wanted, is_promising, offer_on
from quorate.messaging.envelopes import Message
from quorate.messaging.fair_share_cache import FairShareCache
from quorate.model.agreement import Roster
from quorate.model.market.discovery import KNOWN_MAX
from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import AskOffer
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.peers.discovery import DiscoveryReply
from quorate.node.roles.requester.buying.asks import ANSWER_ROWS
from quorate.node.roles.requester.buying.market_state import MarketState

OFFER_DAYS = 2
"""How long an offer is stored if no job refers to it. Providers make a new offer each hour."""
NAMED_DAYS = 32
"""How long the offers that a running job names are stored: longer than any agreement. Ended jobs have another rule."""
WAITING_MAX = 1_024  # the most offers that are held until the ledger lists them
VALID_WITHIN_MS = 60_000
ASK_SOON_MS = 100
"""How soon to ask the ledger again after an offer has arrived."""
RECENT_MS = 5_000  # how long after such an offer's arrival `ASK_SOON_MS` applies
ASK_PROVIDER_MS = 1_000
"""The delay before requesting the same offer from a provider again. It doubles with each attempt."""
ASK_PROVIDER_MS_MAX = 600_000
IDLE_MS = 30_000
"""In a large network, a node without jobs for this long polls the ledger only at this interval."""
SILENT_MS = 3_000  # after this long without a response from the ledger, members' offers may be presumed valid
PRESUMED_LASTS_MS = 600_000
"""The minimum remaining lifetime of an offer that is saved without the ledger's confirmation, and the minimum interval
between two such offers of one member, which could otherwise fill the disk."""


class Unposted(NamedTuple):
    """An offer that the ledger has not listed yet, and its stamp (batch signature)."""

    signed: Signed
    offer: Offer
    stamp: Stamp
    came_ms: Millis


class Asked(NamedTuple):
    """A request for an offer: when it was sent, when it may be retried, and the pause after that retry."""

    sent_ms: int
    again_ms: int
    pause_ms: int


class Offers:
    """Fetches and stores offers, and adds those that are valid to the book of `market`."""

    def __init__(self, node: Node, market: MarketState) -> None:
        self._node = node
        self._market = market
        self._poll_alarm = node.alarm("standing", self._poll_ledger)
        self._unposted: FairShareCache[NodeId, Digest, Unposted] = FairShareCache(WAITING_MAX)
        self._named = FIFOCache[Digest, None](WAITING_MAX)
        self._asked: dict[tuple[NodeId, Digest], Asked] = {}
        """The pending requests. The key includes the provider, because a card may list a rival's offer."""
        self._presumed_ms: dict[NodeId, int] = {}
        """When an offer of each provider was last saved without the ledger's confirmation."""
        self._followed: dict[NodeId, Digest | None] = {}
        """The followed providers, most recently found last, each with the offer digest from its last card."""
        self._unanswered_ms: Millis | None = None
        self._used_ms = node.now()
        self._is_poll_queued = False

    def __len__(self) -> int:
        """Return the number of offers that the ledger has not listed yet."""
        return len(self._unposted)

    def ask_soon(self) -> None:
        """Request the valid offers from the ledger in the next turn."""
        if not self._is_poll_queued:
            self._is_poll_queued = True
            self._node.put(lambda turn: self._poll_ledger(b"", turn))

    def _poll_ledger(self, key: bytes, turn: Turn) -> None:
        node, self._is_poll_queued = self._node, False
        if not node.contacts.is_large:
            members = (one for one in node.members.all() if one.operator and not one.removed_ms)
            self._follow((one.account, None) for one in members if one.account not in self._followed)
        turn.send(node.ports.chain.address, self._market.question(self._followed), after_save=False)
        self._unanswered_ms = self._unanswered_ms or node.now()
        self._poll_alarm.set(Millis(node.now() + self._pause_ms()))
        if self.is_ledger_silent:
            self._presume(turn)

    @property
    def is_ledger_silent(self) -> bool:
        return self._unanswered_ms is not None and self._node.now() >= self._unanswered_ms + SILENT_MS

    @property
    def unanswered_ms(self) -> int:
        """The time for which the ledger has left the requests for its list of offers unanswered."""
        return 0 if self._unanswered_ms is None else self._node.now() - self._unanswered_ms

    def restore(self) -> None:
        for _, row in self._node.ports.store.scan("offer"):
            self._market.restore_offer(signed := unpack(row, Signed))
            self._follow([(signed.signer, None)])
        self.ask_soon()

    # Followed providers

    def follows(self, provider: NodeId) -> bool:
        return provider in self._followed

    def follow(self, providers: Iterable[NodeId]) -> None:
        """Start following providers that a job or the ledger refers to."""
        if fresh := [(provider, None) for provider in providers if provider not in self._followed]:
            self._follow(fresh)
            self.ask_soon()

    def _follow(self, found: Iterable[tuple[NodeId, Digest | None]]) -> None:
        for provider, key in found:
            self._followed.pop(provider, None)
            self._followed[provider] = key
        for provider in list(self._followed)[:-KNOWN_MAX]:
            del self._followed[provider]
            self._market.answer_ms.pop(provider, None)
            self._presumed_ms.pop(provider, None)

    def found(self, replies: Sequence[DiscoveryReply]) -> None:
        """Follow the providers that replied to a discovery query, and request their new offers."""
        cards = [(one.node, offer_on(one.data)) for one in replies if is_promising(one.data, Wanted(ANY))]
        self._follow(cards)
        for reply in replies:
            if self.follows(reply.node):
                self._market.timed(reply.node, reply.answer_ms)
        if new := [(provider, key) for provider, key in cards if not self._market.is_usable(key)]:
            self._node.put(lambda turn: self._fetch(new, turn))

    def _fetch(self, new: Sequence[tuple[NodeId, Digest]], turn: Turn) -> None:
        for provider, key in new:
            asked = self._asked.get((provider, key))
            is_on_its_way = asked and self._node.now() < asked.sent_ms + ASK_SOON_MS
            if not (self._market.knows(key) or self._unposted.get(key) or is_on_its_way):
                self._request_offer(provider, key, turn)
        self.ask_soon()

    def is_settled(self, reply: DiscoveryReply) -> bool:
        """Return whether the offer in this reply is ready to be matched."""
        return self._market.is_usable(offer_on(reply.data))

    def used(self) -> None:
        """Record that a job needs the offers, and refresh them if the node was idle."""
        was_idle, self._used_ms = self._is_idle, self._node.now()
        if was_idle:
            self.ask_soon()

    @property
    def _is_idle(self) -> bool:
        return self._node.contacts.is_large and self._node.now() > self._used_ms + IDLE_MS

    # Offers

    def kept(self, offer: Digest) -> Signed | None:
        """Load a stored offer. It may have expired long ago."""
        row = self._node.ports.store.load("offer", offer) or self._node.ports.store.load(ANSWER_ROWS, offer)
        return unpack(row, Signed) if row else None

    def keep_for_job(self, roster: Roster | None) -> None:
        """Keep the offers of a job's candidates (its roster) for the receipt, also those that arrive later."""
        self._keep_long(entry.offer for entry in (roster.entries if roster else ()))

    def _keep_long(self, keys: Iterable[Digest]) -> None:
        for key in keys:
            if key not in self._named:
                self._named[key] = None
                if signed := self.kept(key):
                    self._keep(key, signed, NAMED_DAYS)

    def _keep(self, key: Digest, signed: Signed, days: int) -> None:
        self._node.expiry_index.use((("offer", key), *self._node.evidence.things((signed,))), days)

    def heard(self, message: Message, turn: Turn) -> None:
        """Handle an offer from a provider. Raise BadSeal if its seal key is invalid."""
        offer, key = decode(message.body, Offer), body_digest("offer", message.body)
        if offer.provider != message.sender or offer.network != self._node.network or self._market.knows(key):
            return
        check_seal_public(offer.seal_key)
        if self._unposted.get(key) is None:
            if not self._unposted:  # so that a job finds a provider that has only just joined
                self.ask_soon()
            stamp = self._node.stamps.get(message.evidence.stamp)
            self._unposted.put(message.sender, key, Unposted(message.evidence, offer, stamp, self._node.now()))
        if self._market.stands(key):
            self._save(key, turn)

    def standing(self, message: Message, turn: Turn) -> None:
        if self._market.standing(message.sender, message.body):
            self._unanswered_ms = None
        self._keep_long(listing.digest for listing in self._market.newest_of(sorted(self._market.sleepers)))
        now = self._node.now()
        for key, waiting in list(self._unposted.items()):
            if self._market.stands(key):
                self._save(key, turn)
            elif now > waiting.came_ms + VALID_WITHIN_MS:
                self._unposted.pop(key)
        unknown = dict.fromkeys((provider, key) for key, provider in self._market.unknown())
        self._asked = {pair: asked for pair, asked in self._asked.items() if pair in unknown or asked.again_ms > now}
        for provider, key in unknown:
            if (provider, key) not in self._asked or self._asked[provider, key].again_ms <= now:
                self._request_offer(provider, key, turn)

    def _save(self, key: Digest, turn: Turn) -> None:
        if (waiting := self._unposted.get(key)) is None:
            return
        self._node.stamps.add(waiting.stamp)
        self._node.evidence.keep((waiting.signed,))
        turn.save("offer", key, pack(waiting.signed))
        self._keep(key, waiting.signed, NAMED_DAYS if key in self._named else OFFER_DAYS)
        self._market.learn(waiting.signed, waiting.offer)
        self._unposted.pop(key)

    def _request_offer(self, provider: NodeId, key: Digest, turn: Turn) -> None:
        turn.send(provider, AskOffer(network=self._node.network, offer=key), after_save=False)
        now, before = self._node.now(), self._asked.get((provider, key))
        if before or len(self._asked) < 4 * KNOWN_MAX:
            pause_ms = before.pause_ms if before else ASK_PROVIDER_MS
            self._asked[provider, key] = Asked(now, now + pause_ms, min(2 * pause_ms, ASK_PROVIDER_MS_MAX))

    def _presume(self, turn: Turn) -> None:
        now_ms = self._node.ports.clock.now_ms()
        for provider, key in self._followed.items():
            member = self._node.members.get(provider)
            if key is None or member is None or not member.operator or self._market.has_offer(provider, now_ms):
                continue
            waiting = self._unposted.get(key)
            may_save = now_ms >= self._presumed_ms.get(provider, 0) + PRESUMED_LASTS_MS
            if may_save and waiting and waiting.offer.expires_ms > now_ms + PRESUMED_LASTS_MS:
                self._presumed_ms[provider] = now_ms
                self._save(key, turn)
            self._market.presume(provider, key, member.operator, member.neighbourhood)

    def _pause_ms(self) -> int:
        recent_ms = self._node.now() - RECENT_MS
        if any(waiting.came_ms > recent_ms for _, waiting in self._unposted.items()):
            return ASK_SOON_MS
        return IDLE_MS if self._is_idle and self._market.standing_offers() else self._market.ask_again_ms
