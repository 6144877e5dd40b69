"""Brings offers into the market of one requester's node.

A provider sends its offer when it meets the node. The node saves the offer and adds it to its book as soon as the
ledger lists it as valid. It forgets an offer that is not listed within a minute. If the ledger lists an offer that
never arrived here, the node asks the provider for it.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.crypto.digests import body_digest
from quorate.crypto.wrapping import check_seal_public
from quorate.mail.postbox import Letter
from quorate.mail.shares import Shares
from quorate.model.codec import decode
from quorate.model.evidence import Signed
from quorate.model.offer import Offer
from quorate.model.signature import Stamp
from quorate.model.transaction import AskOffer
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.roles.requester.asks import ANSWER_ROWS
from quorate.node.roles.requester.trade import Trade
from quorate.node.rows import pack, unpack
from quorate.node.shell import Shell
from quorate.node.turn import Turn

OFFER_DAYS = 30
"""How long an offer stays that no job names. The ledger lets none stand longer."""
WAITING_MAX = 1_024
STANDS_WITHIN_MS = 60_000
ASK_SOON_MS = 100
"""How soon to ask the ledger again after an offer has arrived."""
JUST_MS = 5_000
ASK_PROVIDER_MS = 1_000
"""How long to wait before asking a provider for the same offer again. The time doubles with each try."""
ASK_PROVIDER_MS_MAX = 600_000


class Unposted(NamedTuple):
    """An offer that the ledger has not listed yet, and its stamp."""

    signed: Signed
    offer: Offer
    stamp: Stamp
    came_ms: Millis


class Asked(NamedTuple):
    """When a provider may be asked for an offer again, and how long to wait after that."""

    again_ms: int
    pause_ms: int


class Offers:
    """Adds offers to the book of `trade`, for the requester's node `shell`."""

    def __init__(self, shell: Shell, trade: Trade) -> None:
        self._shell = shell
        self._trade = trade
        self._again = shell.alarm("standing", self._ask)
        self._unposted: Shares[NodeId, Digest, Unposted] = Shares(WAITING_MAX)
        self._asked: dict[Digest, Asked] = {}

    def __len__(self) -> int:
        """How many offers the ledger has not listed yet."""
        return len(self._unposted)

    def ask_soon(self) -> None:
        """Asks the ledger for the valid offers in the next turn."""
        self._again.set(self._shell.now())

    def _ask(self, key: bytes, turn: Turn) -> None:
        turn.send(self._shell.ports.chain.address, self._trade.question(), after_save=False)
        self._again.set(Millis(self._shell.now() + self._pause_ms()))

    def restore(self) -> None:
        for _, row in self._shell.ports.store.scan("offer"):
            self._trade.restore_offer(unpack(row, Signed))

    def kept(self, offer: Digest) -> Signed | None:
        """A saved offer. It was valid once, but may have expired long ago."""
        row = self._shell.ports.store.load("offer", offer) or self._shell.ports.store.load(ANSWER_ROWS, offer)
        return unpack(row, Signed) if row else None

    def heard(self, letter: Letter, turn: Turn) -> None:
        """Handles an offer from a provider. Raises BadSeal if its seal key cannot be used."""
        offer, key = decode(letter.body, Offer), body_digest("offer", letter.body)
        if offer.provider != letter.sender or offer.network != self._shell.network or self._trade.knows(key):
            return
        check_seal_public(offer.seal_key)
        if self._unposted.get(key) is None:
            if not self._unposted:  # so that a job right after a join finds the newcomer
                self.ask_soon()
            stamp = self._shell.stamps.get(letter.evidence.stamp)
            self._unposted.put(letter.sender, key, Unposted(letter.evidence, offer, stamp, self._shell.now()))

    def standing(self, letter: Letter, turn: Turn) -> None:
        """Handles the ledger's list of valid offers."""
        self._trade.standing(letter.sender, letter.body)
        now = self._shell.now()
        for key, waiting in list(self._unposted.items()):
            if self._trade.stands(key):
                self._shell.stamps.add(waiting.stamp)
                self._shell.kept.keep((waiting.signed,))
                turn.save("offer", key, pack(waiting.signed))
                self._shell.calendar.use((("offer", key), *self._shell.kept.things((waiting.signed,))), OFFER_DAYS)
                self._trade.learn(waiting.signed, waiting.offer)
                self._unposted.pop(key)
            elif now > waiting.came_ms + STANDS_WITHIN_MS:
                self._unposted.pop(key)
        self._ask_for_unknown(now, turn)

    def _ask_for_unknown(self, now: Millis, turn: Turn) -> None:
        unknown = dict(self._trade.unknown())
        self._asked = {key: asked for key, asked in self._asked.items() if key in unknown}
        for key, provider in unknown.items():
            asked = self._asked.get(key, Asked(now, ASK_PROVIDER_MS))
            if asked.again_ms <= now:
                turn.send(provider, AskOffer(network=self._shell.network, offer=key), after_save=False)
                pause_ms = min(2 * asked.pause_ms, ASK_PROVIDER_MS_MAX)
                self._asked[key] = Asked(now + asked.pause_ms, pause_ms)

    def _pause_ms(self) -> int:
        """How soon to ask the ledger for the valid offers again."""
        just = self._shell.now() - JUST_MS
        fresh = any(waiting.came_ms > just for _, waiting in self._unposted.items())
        return ASK_SOON_MS if fresh else self._trade.ask_again_ms
