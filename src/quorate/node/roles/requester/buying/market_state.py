"""A requester node's view of the market: the offers that it has found (the *book*), which of them the ledger lists as
valid (*standing*), and their providers' load and response time. A *roster* lists the candidates for a job's draw."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType

from quorate.crypto.digests import digest
from quorate.errors import NoNetwork
from quorate.jobs.admission import require_compatible_options
from quorate.jobs.explain import build_removal_note
from quorate.jobs.preemption import reprice_listings
from quorate.jobs.quote import build_quote
from quorate.jobs.requester.state import JobState, Matched, Unmatched
from quorate.market.asks.award import estimate_terms
from quorate.market.check_pool import Absentee
from quorate.market.load_balancing import expected_members, spread
from quorate.market.local_reputation import STRANGER
from quorate.market.matching import Match, MatchRequest, Scores, match, seats_free
from quorate.market.offer_book import Book, Listing
from quorate.market.offer_search import Wanted
from quorate.market.slot_waits import may_prefer_idle_providers
from quorate.model.job import Job, JobCore
from quorate.model.market.discovery import WANTED
from quorate.model.network import Genesis, check_caps
from quorate.model.offer import Offer, Prices
from quorate.model.protocols import OLDEST
from quorate.model.responses.views import Quote
from quorate.model.serialization.codec import decode
from quorate.model.signing.identity import POST_QUANTUM, KeyBundle, Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.submission import QuoteRequest
from quorate.model.transaction import AskStanding, Standing, StandingEntry
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.verify.methods import uses_check

ASK_EVERY_MS = 1_000
WEIGH_EVERY_MS = 200
ASK_SOON_MS = 100
COUNT_EVERY_MS = 200
FEW_PLACES = 16
"""Unfinished assignments are recounted for each job only while there are at most this many, because it is slow."""


class LoadBalancer:
    """Steers this node's jobs towards idle providers. It counts the node's unfinished assignments at each provider for
    `market/load_balancing.py`. `book` must contain the offer of every provider in a roster."""

    def __init__(self, book: Book) -> None:
        self._book = book
        self._places: Counter[NodeId] = Counter()
        self._counted_ms = 0

    def spread(self, found: Match, state: JobState, jobs: Iterable[JobState], now_ms: Millis) -> Match:
        if not may_prefer_idle_providers(state.value.core):
            return found
        if now_ms >= self._counted_ms + COUNT_EVERY_MS or self._places.total() <= FEW_PLACES:
            self._places = Counter(
                member for other in jobs if other is not state for member in _list_busy_members(other)
            )
            self._counted_ms = now_ms
        return spread(found, self._places, self._offer_of, state.audit_seed)

    def _offer_of(self, provider: NodeId) -> Offer:
        listing = self._book.get(provider)
        assert listing is not None
        return listing.offer


def _list_busy_members(state: JobState) -> Iterable[NodeId]:
    if state.stage == "round":
        return (slot.member for slot in state.current.live if slot.commit is None)
    return expected_members(state.roster) if state.roster and state.stage in ("escrow", "wraps") else ()


class MarketState:
    """Matches jobs against the known offers. It does no I/O: the node passes in the ledger's responses."""

    def __init__(
        self,
        genesis: Genesis,
        network: Digest,
        node: NodeId,
        is_ledger: Callable[[NodeId], bool],
        kept: Callable[[Digest], Signed | None] = lambda offer: None,
        keys: Mapping[NodeId, KeyBundle] = MappingProxyType({}),
    ) -> None:
        """`is_ledger` tests whether a peer represents the ledger. `kept` loads a stored offer that is no longer in the
        book, by its digest. `keys` holds the providers' public keys."""
        self._genesis = genesis
        self._network = network
        self._node = node
        self._is_ledger = is_ledger
        self._kept = kept
        self._keys = keys
        self._book = Book()
        self._spreader = LoadBalancer(self._book)
        self._reputation: dict[NodeId, int] = {}
        self._standing: dict[Digest, tuple[str, str]] = {}
        self._free_stakes: dict[NodeId, int] = {}
        self._listed: tuple[StandingEntry, ...] = ()
        self.sleepers: frozenset[NodeId] = frozenset()
        """The providers that have no valid offer, but still count in the pool of a check."""
        self._promised_by: dict[Digest, NodeId] = {}
        self._presumed: dict[Digest, tuple[str, str]] = {}
        self.answer_ms: dict[NodeId, int] = {}
        """Each provider's response time to a discovery query on the mesh."""
        self._cached_scores = Scores({}, {})
        self._scored_ms = Millis(0)
        self.height = 0
        self.has_heard = False
        self.absence: Callable[[NodeId], str] = lambda provider: ""
        """Returns why a provider is unreachable, or "" if it is reachable."""
        self.experience: Callable[[JobCore], Callable[[str], int]] = lambda core: lambda operator: STRANGER
        self.protocol: Callable[[], int] = lambda: OLDEST
        self.refused = self._cached_scores.refused
        self.is_withdrawing: Callable[[NodeId], bool] = lambda provider: False
        self.on_offer: Callable[[Offer], None] = lambda offer: None

    def learn(self, signed: Signed, offer: Offer) -> None:
        self._book.learn(signed, offer)
        self.on_offer(offer)

    def restore_offer(self, signed: Signed) -> None:
        self.learn(signed, decode(signed.body, Offer))

    def knows(self, offer: Digest) -> bool:
        return self._book.named(offer) is not None

    def stands(self, offer: Digest) -> bool:
        """Return whether the ledger has confirmed this offer."""
        return offer in self._standing

    def is_usable(self, offer: Digest) -> bool:
        return self.knows(offer) and (offer in self._standing or offer in self._presumed)

    def has_offer(self, provider: NodeId, now_ms: Millis) -> bool:
        listing = self._book.get(provider)
        return listing is not None and listing.offer.expires_ms > now_ms and self.is_usable(listing.digest)

    def presume(self, provider: NodeId, offer: Digest, operator: str, neighbourhood: str) -> None:
        """Treat a known offer as valid until the ledger responds again. An unknown reputation is set to the minimum."""
        if (listing := self._book.named(offer)) and listing.offer.provider == provider:
            self._presumed[offer] = operator, neighbourhood
            self._reputation = {listing.offer.provider: self._genesis.reputation_gate} | self._reputation

    def timed(self, provider: NodeId, answer_ms: int) -> None:
        """Record a response time. The estimate falls at once but rises slowly, since a delay may be this node's own."""
        before = self.answer_ms.get(provider, answer_ms)
        self.answer_ms[provider] = min(answer_ms, (3 * before + answer_ms + 3) // 4)

    def unknown(self) -> Iterator[tuple[Digest, NodeId]]:
        """Yield the offers that are valid on the ledger but have not arrived here, with their providers."""
        return ((offer, provider) for offer, provider in self._promised_by.items() if not self.knows(offer))

    def signed_offer(self, offer: Digest) -> Signed:
        """Return the offer with this digest, even if its provider has replaced it, since a roster may still list it."""
        listing = self._book.named(offer)
        signed = listing.signed if listing else self._kept(offer)
        if signed is None:
            raise NoNetwork(
                f"this node does not know the offer {offer.hex()[:16]} (a provider's signed prices and terms)",
                field="provider",
            )
        return signed

    @property
    def ask_again_ms(self) -> int:
        """The delay until the next request for the ledger's valid offers. It is shorter while there are none."""
        return ASK_EVERY_MS if self.standing_offers() else ASK_SOON_MS

    def question(self, providers: Iterable[NodeId]) -> AskStanding:
        return AskStanding(network=self._network, providers=tuple(providers))

    def standing(self, sender: NodeId, body: bytes) -> bool:
        """Apply the ledger's list of valid offers. Return False, and ignore it, if the sender is not the ledger."""
        if not self._is_ledger(sender):
            return False
        response = decode(body, Standing)
        if response.network == self._network and response.height >= self.height:
            self.height = response.height
            self.has_heard = True
            self._presumed = {}
            if self._listed != (listed := (*response.entries, *response.sleepers)):
                self._listed, self._scored_ms = listed, Millis(0)
                self.sleepers = frozenset(entry.provider for entry in response.sleepers)
            self._standing = {entry.offer: (entry.operator, entry.neighbourhood) for entry in response.entries}
            self._free_stakes = {entry.provider: entry.free_stake_micro for entry in response.entries}
            self._promised_by = {entry.offer: entry.provider for entry in response.entries}
            self._reputation = {entry.provider: entry.reputation for entry in response.entries}
        return True

    def about(self, provider: NodeId) -> tuple[Offer | None, int | None]:
        """Return a provider's newest offer, and its reputation if the ledger lists an offer from it."""
        listing = self._book.get(provider)
        return listing.offer if listing else None, self._reputation.get(provider)

    def standing_offers(self) -> int:
        """Count the offers that are both known here and valid on the ledger."""
        return sum(1 for _ in self._book.live(Millis(0), self._standing))

    def offering(self, wanted: Wanted, now_ms: Millis) -> list[Listing]:
        """Return the offers of reachable providers that satisfy `wanted`."""
        return [one for one in self.reachable(now_ms) if wanted.is_met_by(one.offer)]

    def reachable(self, now_ms: Millis) -> list[Listing]:
        return [one for one in self._live(now_ms) if not self.absence(one.offer.provider)]

    def newest_of(self, providers: Iterable[NodeId]) -> list[Listing]:
        """Return the newest offer of each provider, whether or not the ledger has confirmed it."""
        return [listing for provider in providers if (listing := self._book.get(provider))]

    def lacking(self, wanted: Wanted) -> int:
        return max(0, WANTED - len(self.offering(wanted, Millis(0))))

    def seats_free(self, core: JobCore, now_ms: Millis) -> int:
        """Return how many more suitable offers the roster of such a job has room for."""
        request = self._request(_placeholder_job(core), JobId(digest("quote", b"")), digest("quote", b"seed"), now_ms)
        return seats_free(request, self._live(now_ms), self._scores({}, ()))

    def match(
        self, state: JobState, jobs: Iterable[JobState], now_ms: Millis, panel: tuple[Prices, ...] = ()
    ) -> Matched | Unmatched:
        """Match a job, and return the event for its state machine. `panel` has a contract's providers' prices."""
        found = match(
            self._request(state.value, state.job_id, state.audit_seed, now_ms)._replace(panel=panel),
            *self._survey(state.value.core, jobs, now_ms),
        )
        removed = tuple(build_removal_note(removal, now_ms) for removal in found.removed)
        if isinstance(found, Match):
            found = self._spreader.spread(found, state, jobs, now_ms)
            roster = None if state.value.core.call else found.roster
            last_offers = tuple(one.signed for one in found.sleepers)
            return Matched(found.agreement, roster, removed, answers=last_offers, highest=found.highest)
        return Unmatched(found.error, found.detail, removed)

    def market_for(
        self, state: JobState, jobs: Iterable[JobState], now_ms: Millis
    ) -> tuple[MatchRequest, tuple[Listing, ...], Scores]:
        """Return the match request, listings and scores for a job that requests its own offers."""
        request = self._request(state.value, state.job_id, state.audit_seed, now_ms)
        return request, self._live(now_ms), self._get_scores(jobs, now_ms)

    def quote(
        self, request: QuoteRequest, jobs: Iterable[JobState], now_ms: Millis, panel: tuple[Prices, ...] = ()
    ) -> Quote:
        """Quote a job's price, odds and privacy as if it were matched now. Raise AboveCap above a network limit."""
        job = _placeholder_job(request.core, request.input_bytes)
        check_caps(job, self._genesis)
        require_compatible_options(job.core)
        asked = self._request(job, JobId(digest("quote", b"")), digest("quote", b"seed"), now_ms)._replace(panel=panel)
        valid, scores = self._survey(job.core, jobs, now_ms)
        listings = reprice_listings(job.core, valid)
        found = estimate_terms(asked, listings, scores)
        lasts = (one.last for one in scores.absentees.values() if one.last)
        offers = {listing.offer.provider: listing.offer for listing in (*lasts, *listings)}
        return build_quote(asked, found, offers, request.colluders_per_mille, request.program)

    def try_match(self, job: Job, jobs: Iterable[JobState], now_ms: Millis, panel: tuple[Prices, ...]) -> Match | None:
        """Return the terms that a job would get now, or None. Raise the same errors as `quote`."""
        check_caps(job, self._genesis)
        require_compatible_options(job.core)
        request = self._request(job, JobId(digest("quote", b"")), digest("quote", b"seed"), now_ms)._replace(
            panel=panel
        )
        found = match(request, *self._survey(job.core, jobs, now_ms))
        return found if isinstance(found, Match) else None

    def _request(self, job: Job, job_id: JobId, seed: Digest, now_ms: Millis) -> MatchRequest:
        return MatchRequest(
            job=job,
            job_id=job_id,
            genesis=self._genesis,
            network=self._network,
            node=self._node,
            audit_seed=seed,
            now_ms=now_ms,
            protocol=self.protocol(),
        )

    def _live(self, now_ms: Millis) -> tuple[Listing, ...]:
        listed = self._book.live(now_ms, self._standing | self._presumed if self._presumed else self._standing)
        return tuple(one for one in listed if not self.is_withdrawing(one.offer.provider))

    def _survey(self, core: JobCore, jobs: Iterable[JobState], now_ms: Millis) -> tuple[tuple[Listing, ...], Scores]:
        """Return the valid offers and the scores for this job. A check also counts the absent providers."""
        valid, scores = self._live(now_ms), self._get_scores(jobs, now_ms)
        if not uses_check(core.proof):
            return valid, scores
        known = {one.offer.provider for one in valid}
        absentees = {
            one.provider: Absentee(
                one.provider,
                one.operator,
                one.neighbourhood,
                one.reputation,
                one.provider in self.sleepers,
                self._book.get(one.provider),
            )
            for one in self._listed
            if one.provider not in known
        }
        return valid, scores._replace(absentees=absentees)

    def _get_scores(self, jobs: Iterable[JobState], now_ms: Millis) -> Scores:
        """Return the providers' scores. They are cached briefly, so that jobs that arrive together share a roster."""
        is_new = self._cached_scores.reputation.keys() != self._reputation.keys()
        if now_ms >= self._scored_ms + WEIGH_EVERY_MS or is_new:
            unheard = sorted(self._reputation.keys() - {one.offer.provider for one in self._live(now_ms)})
            self._cached_scores = self._scores(self._loads(jobs), unheard)
            self._scored_ms = now_ms
        return self._cached_scores

    def _scores(self, loads: Mapping[NodeId, int], unheard: Sequence[NodeId]) -> Scores:
        known = Scores(self._reputation, loads, self._suites(), self.absence, unheard, self.answer_ms, self.experience)
        return known._replace(refused=self.refused, free_stakes=self._free_stakes)

    def _suites(self) -> dict[NodeId, Suite]:
        """Return the providers' signature suites. They are not needed if the network allows only post-quantum ones."""
        if POST_QUANTUM.issuperset(self._genesis.suites):
            return {}
        return {
            key: self._keys[key].suite
            for key in (*self._reputation, *(one.provider for one in self._listed))
            if key in self._keys
        }

    def _loads(self, jobs: Iterable[JobState]) -> dict[NodeId, int]:
        """Return each provider's load in thousandths, from its uncommitted assignments per offered slot."""
        rounds = (state.current for state in jobs if state.stage == "round")
        held = Counter(slot.member for current in rounds for slot in current.live if slot.commit is None)
        loads = {}
        for member, count in held.items():
            listing = self._book.get(member)
            # The cap leaves a fully loaded provider a tenth of its weight, so that it can still be drawn.
            loads[member] = min(900, 900 * count // max(1, 8 * listing.offer.slots if listing else 8))
        return loads


def _placeholder_job(core: JobCore, input_bytes: int = 0) -> Job:
    """Return a placeholder job with this core and no input, which is enough for a quote."""
    filled = bytes(32) if core.result_key else b""
    return Job(
        core=core,
        input_digest=Digest(bytes(32)),
        input_bytes=input_bytes,
        parts=(),
        pedersen=filled,
        salted=filled,
        key_commitment=filled,
        out_key_commitment=filled,
        ownership_proof=filled,
    )
