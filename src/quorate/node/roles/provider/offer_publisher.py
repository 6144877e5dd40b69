"""Publishes a provider's offer: posts it to the ledger, serves it on request, and renews it before it expires. The
offer is withdrawn if this machine can no longer honour it, or if the node stops serving.

A provider works only under offers that are recorded in its current store. Any other offer predates a restore or a lost
store. The provider may already have committed under it, and a second commitment would cost its bond.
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
from quorate.model.protocols import NEWEST, OLDEST, RULES, Rules
from quorate.model.responses.views import NO_STAKE
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.transaction import Answer, AskOffer, PostOffer, WithdrawOffer
from quorate.model.units import DIGEST_BYTES, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Asker, Turn
from quorate.node.node import Node
from quorate.node.roles.provider.selftest import reuse_offer, same_but_dates
from quorate.privacy.tiers import tier_prices

UNSTAKED_PAUSE_MS = 120_000
"""The retry interval of a provider without a stake. It retries at once if a stake is added through its own API."""
WITHDRAWN_PAUSE_MS = 1_000
"""The delay before renewing an offer that the ledger refused because a later offer had been withdrawn."""
ASKERS_MAX = 64
"""This many of the latest requesters are sent a renewed offer directly. The others learn of it from the ledger."""
MADE_MAX = 2_048
"""How many past offers are remembered: enough for an agreement's longest term (720 hours), plus price changes."""
AGE_CHECK_MS = 60_000
"""How often the offer's age is compared with the wall clock, because timers stop while a laptop sleeps."""


def _with_capabilities(offer: Offer, capabilities: tuple[str, ...], rules: Rules) -> Offer:
    """Return the offer with these capabilities, and without the privacy tiers or enclave that they do not support."""
    tiers = tuple(price for price in offer.tiers if price in tier_prices(capabilities, price.per_mille))
    enclave = offer.enclave if offer.enclave and offer.enclave.family in capabilities else None
    capabilities += tuple(function.capability for function in offer.functions)
    capabilities = fit_capabilities(capabilities, rules.capabilities_max)
    return msgspec.structs.replace(offer, capabilities=capabilities, tiers=tiers, enclave=enclave)


class OfferPublisher(Asker):
    """Maintains the current `offer`, whose capabilities are the measured ones plus the installed `runtimes`."""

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
        self.offer = reuse_offer(decode(self._saved, Offer), measured) if self._saved else measured
        self.status = ""
        """The ledger's last response to the offer. Empty before the first response, and after a withdrawal."""
        self._requesters: dict[NodeId, None] = {}
        if node.drain.takes_work:  # before the mesh opens, so that every peer can discover the offer
            self.publish()
        self.renewal = node.alarm("offer", lambda key, turn: self.renew(turn))
        self._alarm = node.alarm("offer age", self._renew_if_old)
        node.members.on_upgraded.append(self._on_upgraded)

    def _as_offered(self, offer: Offer) -> Offer:
        """Return the offer with every capability that this machine has and the current protocol allows."""
        rules = RULES.get(self._node.members.protocol, RULES[OLDEST])
        functions = tuple(one for one in offer.functions if rules.has_gpu_functions or not one.gpu)
        offer = msgspec.structs.replace(offer, functions=functions)
        offer = _with_capabilities(offer, tuple(filter(rules.allows, self._measured + self.runtimes)), rules)
        return msgspec.structs.replace(offer, protocol=NEWEST if rules.offers_name_protocol else OLDEST)

    def _on_upgraded(self, turn: Turn) -> None:
        """Post a new offer after a protocol upgrade. The old one stays valid, so that no job has to wait."""
        if (offer := self._as_offered(self.offer)) != self.offer:
            self.offer = offer
            self.renew(turn)

    def begin(self, turn: Turn) -> None:
        """Post the offer at startup. Withdraw the previous run's offer if its terms have changed."""
        self._alarm.set(Millis(self._node.now() + AGE_CHECK_MS))
        if not self._node.drain.takes_work:
            turn.save("own_offer", b"offer", None)
            turn.save("own_offer", b"made", b"".join(self._made))
            return
        last = decode(self._saved, Offer) if self._saved else self.offer
        if not same_but_dates(last, self.offer) and last.issued_ms < self.offer.issued_ms:
            self.withdraw(last.issued_ms, turn)
        self._post(turn)

    def awaited(self) -> str:
        """Return what the provider is waiting for before its offer is active, or "" if nothing."""
        if self.status == "ok" or not self._node.drain.takes_work:
            return ""
        refused = f" (refused: {format_refusal(self.status)})" if self.status else ""
        return NO_STAKE if self.status == "stake_too_low" else f"the ledger to take its offer{refused}"

    def is_in(self, roster: Roster) -> bool:
        """Return whether the roster (who may be drawn) lists this provider with an offer recorded in this store."""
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
        """Build a withdrawal. It needs no save: if the offer is posted again, the ledger's refusal renews it."""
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
        """Schedule an age check. Call this after a reconnection or clock jump, as the offer may have expired."""
        self._alarm.set(self._node.now())

    def _renew_if_old(self, key: bytes, turn: Turn) -> None:
        self._alarm.set(Millis(self._node.now() + AGE_CHECK_MS))
        if self._age_ms() > (self.offer.expires_ms - self.offer.issued_ms) // 2 + AGE_CHECK_MS:
            self.renew(turn)

    def renew(self, turn: Turn) -> None:
        """Post the offer with new dates. Skip this while the node accepts no jobs; `reconsider` renews it later."""
        if self._is_off:
            return
        age_ms = self._age_ms()
        issued, expires = self.offer.issued_ms + age_ms, self.offer.expires_ms + age_ms
        self.offer = msgspec.structs.replace(self.offer, issued_ms=Millis(issued), expires_ms=Millis(expires))
        self._post(turn)
        for requester in self._requesters:
            turn.send(requester, self.offer, after_save=False)

    def offer_runtimes(self, runtimes: tuple[str, ...], turn: Turn) -> None:
        """Post an offer with new runtimes. The old one stays valid unless it lists a capability that is gone."""
        if runtimes == self.runtimes:
            return
        is_gone = not set(self.runtimes).issubset(runtimes)
        self.runtimes = runtimes
        offer = self._as_offered(self.offer)
        # If the list of capabilities is full, a new runtime also displaces a preloaded edition.
        if is_gone or not set(self.offer.capabilities).issubset(offer.capabilities):
            self.withdraw(self.offer.issued_ms, turn)
        self.offer = offer
        self.renew(turn)

    def offer_functions(self, functions: tuple[FunctionOffer, ...], turn: Turn) -> None:
        """Post an offer with new functions, and withdraw the old one, which may list other prices or builds."""
        offer = self._as_offered(msgspec.structs.replace(self.offer, functions=functions))
        if offer.functions != self.offer.functions:
            self.withdraw(self.offer.issued_ms, turn)
            self.offer = offer
            self.renew(turn)

    def offer_credentials(self, credentials: tuple[Digest, ...], turn: Turn) -> None:
        """Post an offer with new credentials. The old one stays valid."""
        if credentials != self.offer.credentials:
            self.offer = msgspec.structs.replace(self.offer, credentials=credentials)
            self.renew(turn)

    def offer_prices(self, prices: Prices, turn: Turn) -> None:
        """Post an offer with new prices. The old one stays binding until it expires."""
        self.offer = msgspec.structs.replace(self.offer, prices=prices)
        self.renew(turn)

    def reconsider(self, turn: Turn) -> None:
        if self._is_off:
            turn.save("own_offer", b"offer", None)  # so that a restarted provider does not post a withdrawn offer
            self.withdraw(self.offer.issued_ms, turn)
        else:
            self.renew(turn)

    def publish(self) -> None:
        """Advertise a summary of the offer through discovery, or remove it while the node accepts no jobs."""
        subjects = () if self._is_off else subjects_of(self.offer)
        self._node.discovery.show("offer", subjects, card_of(self.offer), self.offer.region)

    def asked(self, message: Message, turn: Turn) -> None:
        if decode(message.body, AskOffer).offer == value_digest(self.offer) and not self._is_off:
            turn.send(message.sender, self.offer, after_save=False)
            self._requesters = dict.fromkeys([*self._requesters, message.sender][-ASKERS_MAX:])

    # The ledger

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if isinstance(transaction, PostOffer):
            self.status = answer.status
        if answer.status == "offer_withdrawn":
            self.renewal.set(Millis(self._node.now() + WITHDRAWN_PAUSE_MS))
        elif answer.status == "stake_too_low":
            self.renewal.set(Millis(self._node.now() + UNSTAKED_PAUSE_MS))
