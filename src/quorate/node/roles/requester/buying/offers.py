"""Brings offers into the market of one requester's node.

A provider answers a question on the mesh with a card that names its offer (`provider_search.py`). The node then follows
that provider: it asks for the offer directly, and names the provider when it asks the ledger which offers are valid.
It saves a valid offer and adds it to its book. It forgets an offer that is not listed within a minute. In a small
network it also follows the members that have not answered, so that it can say who is missing.

While the ledger is silent, its last word holds, and a member without a valid offer is taken at its own word.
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
"""How long an offer stays that no job names. Providers make a new one each hour."""
NAMED_DAYS = 32
"""How long an offer stays for a job under way: longer than any term. At its end, the job keeps what it needs."""
WAITING_MAX = 1_024
STANDS_WITHIN_MS = 60_000
ASK_SOON_MS = 100
"""How soon to ask the ledger again after an offer has arrived."""
JUST_MS = 5_000
ASK_PROVIDER_MS = 1_000
"""How long to wait before asking a provider for the same offer again. The time doubles with each try."""
ASK_PROVIDER_MS_MAX = 600_000
IDLE_MS = 30_000
"""A node of a large network that has had no job for so long asks the ledger only once in this time."""
SILENT_MS = 3_000
PRESUMED_LASTS_MS = 600_000
"""An offer that the ledger has not confirmed must last so long, and a member gets one saved in this time. Otherwise it
could fill the disk with them."""


class Unposted(NamedTuple):
    """An offer that the ledger has not listed yet, and its stamp."""

    signed: Signed
    offer: Offer
    stamp: Stamp
    came_ms: Millis


class Asked(NamedTuple):
    """When a provider was asked for an offer, when the ledger's list may have it asked again, and the next pause."""

    sent_ms: int
    again_ms: int
    pause_ms: int


class Offers:
    """Adds offers to the book of `market`, for the requester's node `node`."""

    def __init__(self, node: Node, market: MarketState) -> None:
        self._node = node
        self._market = market
        self._again = node.alarm("standing", self._ask)
        self._unposted: FairShareCache[NodeId, Digest, Unposted] = FairShareCache(WAITING_MAX)
        self._named = FIFOCache[Digest, None](WAITING_MAX)
        self._asked: dict[tuple[NodeId, Digest], Asked] = {}
        """By provider too, because a card may name the offer of a rival."""
        self._presumed_ms: dict[NodeId, int] = {}
        """When an offer of each provider was last saved without the ledger's word."""
        self._followed: dict[NodeId, Digest | None] = {}
        """With the digest that each has last answered. Those who were found last are at the end."""
        self._unanswered_ms: Millis | None = None
        self._used_ms = node.now()
        self._is_due = False

    def __len__(self) -> int:
        """How many offers the ledger has not listed yet."""
        return len(self._unposted)

    def ask_soon(self) -> None:
        """Asks the ledger for the valid offers in the next turn."""
        if not self._is_due:
            self._is_due = True
            self._node.put(lambda turn: self._ask(b"", turn))

    def _ask(self, key: bytes, turn: Turn) -> None:
        node, self._is_due = self._node, False
        if not node.contacts.is_large:
            members = (one for one in node.members.all() if one.operator and not one.removed_ms)
            self._follow((one.account, None) for one in members if one.account not in self._followed)
        turn.send(node.ports.chain.address, self._market.question(self._followed), after_save=False)
        self._unanswered_ms = self._unanswered_ms or node.now()
        self._again.set(Millis(node.now() + self._pause_ms()))
        if self.is_ledger_silent:
            self._presume(turn)

    @property
    def is_ledger_silent(self) -> bool:
        return self._unanswered_ms is not None and self._node.now() >= self._unanswered_ms + SILENT_MS

    @property
    def unanswered_ms(self) -> int:
        """For how long the ledger has not responded to the requests for its list of offers."""
        return 0 if self._unanswered_ms is None else self._node.now() - self._unanswered_ms

    def restore(self) -> None:
        for _, row in self._node.ports.store.scan("offer"):
            self._market.restore_offer(signed := unpack(row, Signed))
            self._follow([(signed.signer, None)])
        self.ask_soon()

    # Whom the node follows

    def follows(self, provider: NodeId) -> bool:
        return provider in self._followed

    def follow(self, providers: Iterable[NodeId]) -> None:
        """For providers that a job or the ledger names."""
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
        """Takes answers from the mesh, and asks for the offers that are new."""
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
                self._ask_provider(provider, key, turn)
        self.ask_soon()

    def is_settled(self, reply: DiscoveryReply) -> bool:
        """Whether the offer of this answer can be matched."""
        return self._market.is_usable(offer_on(reply.data))

    def used(self) -> None:
        """A job needs the offers."""
        was_idle, self._used_ms = self._is_idle, self._node.now()
        if was_idle:
            self.ask_soon()

    @property
    def _is_idle(self) -> bool:
        return self._node.contacts.is_large and self._node.now() > self._used_ms + IDLE_MS

    # Offers

    def kept(self, offer: Digest) -> Signed | None:
        """A saved offer. It was valid once, but may have expired long ago."""
        row = self._node.ports.store.load("offer", offer) or self._node.ports.store.load(ANSWER_ROWS, offer)
        return unpack(row, Signed) if row else None

    def keep_for_job(self, roster: Roster | None) -> None:
        """Keeps the offers of a roster until the receipt of its job needs them. Some may not have come yet."""
        for key in (entry.offer for entry in roster.entries) if roster else ():
            if key not in self._named:
                self._named[key] = None
                if signed := self.kept(key):
                    self._keep(key, signed, NAMED_DAYS)

    def _keep(self, key: Digest, signed: Signed, days: int) -> None:
        self._node.expiry_index.use((("offer", key), *self._node.evidence.things((signed,))), days)

    def heard(self, message: Message, turn: Turn) -> None:
        """Handles an offer from a provider. Raises BadSeal if its seal key cannot be used."""
        offer, key = decode(message.body, Offer), body_digest("offer", message.body)
        if offer.provider != message.sender or offer.network != self._node.network or self._market.knows(key):
            return
        check_seal_public(offer.seal_key)
        if self._unposted.get(key) is None:
            if not self._unposted:  # so that a job right after a join finds the newcomer
                self.ask_soon()
            stamp = self._node.stamps.get(message.evidence.stamp)
            self._unposted.put(message.sender, key, Unposted(message.evidence, offer, stamp, self._node.now()))
        if self._market.stands(key):
            self._save(key, turn)

    def standing(self, message: Message, turn: Turn) -> None:
        """Handles the ledger's list of valid offers."""
        if self._market.standing(message.sender, message.body):
            self._unanswered_ms = None
        now = self._node.now()
        for key, waiting in list(self._unposted.items()):
            if self._market.stands(key):
                self._save(key, turn)
            elif now > waiting.came_ms + STANDS_WITHIN_MS:
                self._unposted.pop(key)
        unknown = dict.fromkeys((provider, key) for key, provider in self._market.unknown())
        self._asked = {pair: asked for pair, asked in self._asked.items() if pair in unknown or asked.again_ms > now}
        for provider, key in unknown:
            if (provider, key) not in self._asked or self._asked[provider, key].again_ms <= now:
                self._ask_provider(provider, key, turn)

    def _save(self, key: Digest, turn: Turn) -> None:
        if (waiting := self._unposted.get(key)) is None:
            return
        self._node.stamps.add(waiting.stamp)
        self._node.evidence.keep((waiting.signed,))
        turn.save("offer", key, pack(waiting.signed))
        self._keep(key, waiting.signed, NAMED_DAYS if key in self._named else OFFER_DAYS)
        self._market.learn(waiting.signed, waiting.offer)
        self._unposted.pop(key)

    def _ask_provider(self, provider: NodeId, key: Digest, turn: Turn) -> None:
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
        """How soon to ask the ledger for the valid offers again."""
        just = self._node.now() - JUST_MS
        if any(waiting.came_ms > just for _, waiting in self._unposted.items()):
            return ASK_SOON_MS
        return IDLE_MS if self._is_idle and self._market.standing_offers() else self._market.ask_again_ms
