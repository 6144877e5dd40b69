"""The offer of a provider: it is posted to the ledger, shown to those who ask, renewed in time, and withdrawn if this
machine can no longer keep it, or the node stops serving.

A provider works only under offers that its present store has made. An agreement with another offer belongs to a past
that the store does not know. The provider may have committed in it, and a second commitment would cost its bond.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import value_digest
from quorate.execute.runtimes.published import fit_capabilities
from quorate.jobs.ledger_refusals import format_refusal
from quorate.market.offer_search import card_of, subjects_of
from quorate.messaging.envelopes import Message
from quorate.model.agreement import Roster
from quorate.model.effects import Post
from quorate.model.offer import FunctionOffer, Offer, Prices
from quorate.model.protocols import NEWEST, OLDEST, RULES
from quorate.model.responses.views import NO_STAKE
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.transaction import Answer, AskOffer, PostOffer, WithdrawOffer
from quorate.model.units import DIGEST_BYTES, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Asker, Turn
from quorate.node.node import Node
from quorate.node.roles.provider.selftest import same_but_dates, still_true
from quorate.privacy.tiers import tier_prices

UNSTAKED_PAUSE_MS = 120_000
"""How often a provider without a stake offers again. It does so at once if the stake came through its own API."""
WITHDRAWN_PAUSE_MS = 1_000
"""How long to wait if the ledger refuses an offer because a later one was withdrawn. It accepts a new one then."""
ASKERS_MAX = 64
"""So many of those who asked last get a new offer at once. The others hear of it from the ledger."""
MADE_MAX = 2_048
"""How many of its offers a provider remembers. The longest term of an agreement has 720 hours, and a new price or
runtime makes one more offer."""
LOOK_MS = 60_000
"""How often a provider compares the age of its offer with the wall clock. Timers stand still while a laptop sleeps."""


def _able_to(offer: Offer, capabilities: tuple[str, ...]) -> Offer:
    """The offer with these capabilities, and without the privacy tiers and the enclave that need others."""
    tiers = tuple(price for price in offer.tiers if price in tier_prices(capabilities, price.per_mille))
    enclave = offer.enclave if offer.enclave and offer.enclave.family in capabilities else None
    capabilities += tuple(function.capability for function in offer.functions)
    return msgspec.structs.replace(offer, capabilities=fit_capabilities(capabilities), tiers=tiers, enclave=enclave)


class OfferPublisher(Asker):
    """`offer` is the present offer. Its capabilities are the measured ones and the installed `runtimes`."""

    def __init__(self, node: Node, measured: Offer, runtimes: tuple[str, ...]) -> None:
        self._node = node
        self._measured = measured.capabilities
        self.runtimes = runtimes
        measured = self._as_offered(measured)
        self._saved, made = (
            b"" if node.drain.is_recovering else node.ports.store.load("own_offer", key) or b""
            for key in (b"offer", b"made")
        )
        self._made = [made[start : start + DIGEST_BYTES] for start in range(0, len(made), DIGEST_BYTES)]
        self.offer = still_true(decode(self._saved, Offer), measured) if self._saved else measured
        self.status = ""
        """The ledger's last answer to the offer. Empty before the first one, and after a withdrawal."""
        self._askers: dict[NodeId, None] = {}
        if node.drain.takes_work:  # before the mesh opens, so that whoever sees this node can also find it
            self.publish()
        self.renewal = node.alarm("offer", lambda key, turn: self.renew(turn))
        self._alarm = node.alarm("offer age", self._renew_if_old)
        node.members.on_upgraded.append(self._upgraded)

    def _as_offered(self, offer: Offer) -> Offer:
        """The offer with all that this machine can do, and that the protocol in force allows."""
        rules = RULES.get(self._node.members.protocol, RULES[OLDEST])
        functions = tuple(one for one in offer.functions if rules.has_gpu_functions or not one.gpu)
        offer = msgspec.structs.replace(offer, functions=functions)
        offer = _able_to(offer, tuple(filter(rules.allows, self._measured + self.runtimes)))
        return msgspec.structs.replace(offer, protocol=NEWEST if rules.offers_name_protocol else OLDEST)

    def _upgraded(self, turn: Turn) -> None:
        """Makes a new offer. The old one stays valid, so that no job waits for it."""
        if (offer := self._as_offered(self.offer)) != self.offer:
            self.offer = offer
            self.renew(turn)

    def begin(self, turn: Turn) -> None:
        """Posts the offer. Withdraws the offer of an earlier start that this machine can no longer keep."""
        self._alarm.set(Millis(self._node.now() + LOOK_MS))
        if not self._node.drain.takes_work:
            turn.save("own_offer", b"offer", None)
            turn.save("own_offer", b"made", b"".join(self._made))
            return
        last = decode(self._saved, Offer) if self._saved else self.offer
        if not same_but_dates(last, self.offer) and last.issued_ms < self.offer.issued_ms:
            self.withdraw(last.issued_ms, turn)
        self._post(turn)

    def awaited(self) -> str:
        """What keeps the offer from standing, if it should stand."""
        if self.status == "ok" or not self._node.drain.takes_work:
            return ""
        refused = f" (refused: {format_refusal(self.status)})" if self.status else ""
        return NO_STAKE if self.status == "stake_too_low" else f"the ledger to take its offer{refused}"

    def is_in(self, roster: Roster) -> bool:
        """Whether the roster names this provider by an offer that this store has made."""
        return any(entry.offer in self._made for entry in roster.entries if entry.provider == self.offer.provider)

    def has_made(self, offer: Digest) -> bool:
        return offer in self._made

    @property
    def _is_off(self) -> bool:
        return bool(self._node.disk.lack) or not self._node.drain.takes_work

    def withdraw(self, issued_ms: Millis, turn: Turn) -> None:
        self.status = ""
        self.publish()
        self._ask(WithdrawOffer(network=self._node.network, issued_ms=issued_ms), turn)

    def retraction(self) -> WithdrawOffer:
        """Needs no save: a provider that restarts and posts the withdrawn offer is told so, and renews it."""
        return WithdrawOffer(network=self._node.network, issued_ms=self.offer.issued_ms)

    def _post(self, turn: Turn) -> None:
        turn.save("own_offer", b"offer", encode(self.offer))
        if (key := value_digest(self.offer)) not in self._made:
            self._made = [*self._made, key][-MADE_MAX:]
        turn.save("own_offer", b"made", b"".join(self._made))
        signed = self._node.envelope_codec.sign([self.offer])[0]
        self._ask(PostOffer(network=self._node.network, offer=signed), turn)
        self.publish()
        half_ms = (self.offer.expires_ms - self.offer.issued_ms) // 2
        self.renewal.set(Millis(self._node.now() + max(half_ms - self._age_ms(), 1_000)))

    def _ask(self, transaction: PostOffer | WithdrawOffer, turn: Turn) -> None:
        self._node.transactions.post(self, b"offer", Post(transaction), turn)

    def _age_ms(self) -> int:
        return self._node.ports.clock.now_ms() - self.offer.issued_ms

    def check_age_soon(self) -> None:
        """Call this when the ledger is back or the clock has jumped, because the offer may have expired in a sleep."""
        self._alarm.set(self._node.now())

    def _renew_if_old(self, key: bytes, turn: Turn) -> None:
        self._alarm.set(Millis(self._node.now() + LOOK_MS))
        if self._age_ms() > (self.offer.expires_ms - self.offer.issued_ms) // 2 + LOOK_MS:
            self.renew(turn)

    def renew(self, turn: Turn) -> None:
        """Posts the offer with new dates. Not while the node takes no work: `reconsider` renews it afterwards."""
        if self._is_off:
            return
        age_ms = self._age_ms()
        issued, expires = self.offer.issued_ms + age_ms, self.offer.expires_ms + age_ms
        self.offer = msgspec.structs.replace(self.offer, issued_ms=Millis(issued), expires_ms=Millis(expires))
        self._post(turn)
        for asker in self._askers:
            turn.send(asker, self.offer, after_save=False)

    def offer_runtimes(self, runtimes: tuple[str, ...], turn: Turn) -> None:
        """Makes a new offer. The old one stays valid unless it names a runtime that is gone."""
        if runtimes == self.runtimes:
            return
        is_gone = not set(self.runtimes).issubset(runtimes)
        self.runtimes = runtimes
        offer = self._as_offered(self.offer)
        # In a full offer, a new runtime also displaces a preloaded edition.
        if is_gone or not set(self.offer.capabilities).issubset(offer.capabilities):
            self.withdraw(self.offer.issued_ms, turn)
        self.offer = offer
        self.renew(turn)

    def offer_functions(self, functions: tuple[FunctionOffer, ...], turn: Turn) -> None:
        """Makes a new offer instead of the old one, which may name other prices or builds."""
        offer = self._as_offered(msgspec.structs.replace(self.offer, functions=functions))
        if offer.functions != self.offer.functions:
            self.withdraw(self.offer.issued_ms, turn)
            self.offer = offer
            self.renew(turn)

    def offer_credentials(self, credentials: tuple[Digest, ...], turn: Turn) -> None:
        """Makes a new offer. The old one stays valid."""
        if credentials != self.offer.credentials:
            self.offer = msgspec.structs.replace(self.offer, credentials=credentials)
            self.renew(turn)

    def offer_prices(self, prices: Prices, turn: Turn) -> None:
        """Makes a new offer. The old one stays binding until it expires."""
        self.offer = msgspec.structs.replace(self.offer, prices=prices)
        self.renew(turn)

    def reconsider(self, turn: Turn) -> None:
        if self._is_off:
            turn.save("own_offer", b"offer", None)  # so that a restarted provider does not post a withdrawn offer
            self.withdraw(self.offer.issued_ms, turn)
        else:
            self.renew(turn)

    def publish(self) -> None:
        """Answers questions on the mesh with the card of the offer."""
        subjects = () if self._is_off else subjects_of(self.offer)
        self._node.discovery.show("offer", subjects, card_of(self.offer), self.offer.region)

    def asked(self, message: Message, turn: Turn) -> None:
        """Shows the offer to a node that lacks it."""
        if decode(message.body, AskOffer).offer == value_digest(self.offer) and not self._is_off:
            turn.send(message.sender, self.offer, after_save=False)
            self._askers = dict.fromkeys([*self._askers, message.sender][-ASKERS_MAX:])

    # The ledger

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if isinstance(transaction, PostOffer):
            self.status = answer.status
        if answer.status == "offer_withdrawn":
            self.renewal.set(Millis(self._node.now() + WITHDRAWN_PAUSE_MS))
        elif answer.status == "stake_too_low":
            self.renewal.set(Millis(self._node.now() + UNSTAKED_PAUSE_MS))
