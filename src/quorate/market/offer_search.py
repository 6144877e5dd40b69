"""The queries with which a node finds offers, and the limits on a job's roster of candidates (docs/adr/market.md).

A query names a *subject*, such as a kind of program, and providers respond with a *card*, a summary of their offer. A
node searches in widening *rings* until it has enough offers: its neighbourhood (a group of related operators), its
region, and everywhere. A *slice* is a sixteenth of a ring, by the first hex digit of the providers' ids. A query goes
to a *topic*, which names subject, ring and slice. Stated regions are unverified, so nearness is judged by response
time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

from quorate.crypto.digests import digest, value_digest
from quorate.market.offer_book import Listing
from quorate.model.job import JobCore
from quorate.model.market.discovery import EVERY, WANTED
from quorate.model.offer import Offer
from quorate.model.program import FUNCTION
from quorate.model.units import COHORT_MAX, DIGEST_BYTES, Digest, NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of, uses_check

ANY = "any"
"""The subject to which every provider responds."""
NO_KINDS = ("tier", "runs-on")
"""Prefixes of capabilities that do not name a kind of program."""
SLICES = 16  # a ring is queried in parts, by the first hex digit of the node id
MACHINES_MAX = 4
"""The maximum number of one operator's machines in a roster."""
NEIGHBOURS_MAX = 16
"""The maximum number of machines from one neighbourhood, for a job whose members must be in different ones."""
NEAR_MS = 16
"""Response times below this count as equally near. Above it, each doubling adds one step of distance."""
_UNMEASURED = 64  # the distance of a provider whose response time is unknown


def tier_subject(name: str) -> str:
    return f"privacy:{name}"


def function_subject(name: str) -> str:
    return f"function:{name}"


def subjects_of(offer: Offer) -> tuple[str, ...]:
    """Return the subjects that an offer covers: its kinds of program, capabilities, functions and privacy tiers."""
    return subjects_in(offer.capabilities, [tier.name for tier in offer.tiers])


def subjects_in(capabilities: Sequence[str], tiers: Sequence[str]) -> tuple[str, ...]:
    kinds = (word.partition(":")[0] for word in capabilities)
    return tuple(dict.fromkeys((ANY, *kinds, *capabilities, *map(tier_subject, tiers))))


def asked_for(subject: str) -> str:
    """Return the subject to put in a query for `subject`. Each topic costs the relaying nodes work, so only kinds of
    program, functions and privacy tiers have topics. Finer subjects are matched against the cards."""
    kind = subject.partition(":")[0]
    return subject if kind in (FUNCTION, "privacy") else ANY if kind in NO_KINDS else kind


class Wanted(NamedTuple):
    """A search's criteria. Queries reveal `subject`, and also `regions` unless `is_private`. Empty `regions` allow any
    region. `needs` are further subjects, which are not sent but matched against the cards."""

    subject: str
    regions: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    is_private: bool = False

    def is_met_by(self, offer: Offer) -> bool:
        is_there = not self.regions or offer.region in self.regions
        return is_there and {self.subject, *self.needs}.issubset(subjects_of(offer))


def wanted_by(core: JobCore) -> Wanted:
    """Return a job's search criteria. Queries are visible to others, so a private job reveals only its program's
    kind."""
    needs = (*core.program.capabilities, *map(tier_subject, core.privacy))
    if core.result_key or core.privacy:
        return Wanted(core.program.kind, core.regions, needs, is_private=True)
    return Wanted(needs[0], core.regions, needs)


def card_of(offer: Offer) -> bytes:
    """Return the response to a query: the offer's digest, followed by short hashes of its region and subjects."""
    return value_digest(offer) + b"".join(map(_short_hash, (f"in {offer.region}", *subjects_of(offer))))


def offer_on(card: bytes) -> Digest:
    return Digest(card[:DIGEST_BYTES])


def is_promising(card: bytes, wanted: Wanted) -> bool:
    """Return whether the card's offer may fit. A card is unverified, and only avoids fetching useless offers."""
    marks = card[DIGEST_BYTES:]
    is_there = not wanted.regions or any(_short_hash(f"in {region}") in marks for region in wanted.regions)
    return is_there and all(_short_hash(subject) in marks for subject in (ANY, *wanted.needs))


@lru_cache(maxsize=1024)
def _short_hash(subject: str) -> bytes:
    return digest("topic", subject.encode())[:4]


@lru_cache(maxsize=1024)
def _topic_part(text: str) -> str:
    return text if text == EVERY else digest("topic", text.encode())[:8].hex()


def topic(subject: str, neighbourhood: str, region: str, node: NodeId) -> str:
    return f"{_topic_part(asked_for(subject))}/{_topic_part(neighbourhood)}/{_topic_part(region)}/{node.hex()[0]}"


class Ring(NamedTuple):
    neighbourhood: str = EVERY
    region: str = EVERY

    def pattern(self, subject: str, part: str = EVERY) -> str:
        return f"{_topic_part(asked_for(subject))}/{_topic_part(self.neighbourhood)}/{_topic_part(self.region)}/{part}"


def rings(wanted: Wanted, neighbourhood: str, region: str) -> tuple[Ring, ...]:
    """Return the rings to search, nearest first, for a node in this neighbourhood and region. Either may be empty."""
    if wanted.regions and not wanted.is_private:
        return tuple(Ring(region=name) for name in sorted(wanted.regions, key=lambda name: name != region))
    near = [Ring(neighbourhood=neighbourhood)] if neighbourhood else []
    return (*near, *([Ring(region=region)] if region else []), Ring())


def patterns(subject: str, among: Sequence[Ring], first: int, answers: Callable[[], int]) -> Iterator[str]:
    """Yield the topic patterns to query, slice by slice from the random slice `first`, until the caller has enough.

    `answers` returns the number of responses to the last query. A ring with a sparse first slice is queried whole.
    """
    for ring in among:
        for step in range(SLICES):
            yield ring.pattern(subject, f"{(first + step) % SLICES:x}")
            if step == 0 and answers() * SLICES <= 2 * WANTED:
                yield ring.pattern(subject)
                break


def distance(answer_ms: int | None) -> int:
    """Return the distance for a response time: 0 for the nearest, and the greatest for a provider that never
    responded."""
    return _UNMEASURED if answer_ms is None else (answer_ms // NEAR_MS).bit_length()


class Seats:
    """Counts the occupied positions in one job's roster. Call `take` with the nearest offers first."""

    def __init__(self, core: JobCore) -> None:
        self.count = COHORT_MAX if uses_check(core.proof) else max(WANTED, MACHINES_MAX * method_of(core.proof).places)
        self.taken = 0
        self._is_joint = tier_of(core).is_joint
        self._operators: Counter[str] = Counter()
        self._neighbourhoods: Counter[str] = Counter()

    @property
    def are_full(self) -> bool:
        return self.taken >= self.count

    def take(self, listing: Listing) -> str:
        """Add the offer and return "", or return why it is refused, as text that completes "the provider ..."."""
        if self.are_full:
            return f"is not among the {self.count} nearest providers that fit"
        if self._operators[listing.operator] >= MACHINES_MAX:
            return f"belongs to {listing.operator}, who already has {MACHINES_MAX} machines in the roster"
        if self._is_joint and self._neighbourhoods[listing.neighbourhood] >= NEIGHBOURS_MAX:
            return f"is in {listing.neighbourhood}, which already has {NEIGHBOURS_MAX} machines in the roster"
        self.taken += 1
        self._operators[listing.operator] += 1
        self._neighbourhoods[listing.neighbourhood] += 1
        return ""
