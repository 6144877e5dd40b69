"""How a node finds offers: what it asks for, whom it asks first, and which offers make a roster (docs/adr/market.md).

The rings are the node's neighbourhood, its region, and everywhere. A slice is a sixteenth of a ring, by the first digit
of the providers' ids. Providers state their regions and nobody checks them, so only the time of an answer says who is
near.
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
from quorate.model.units import DIGEST_BYTES, Digest, NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

ANY = "any"
"""The subject that every provider answers."""
NO_KINDS = ("tier", "runs-on")
"""Capabilities that begin so are no kinds of program."""
SLICES = 16
MACHINES_MAX = 4
"""Of one operator in a roster."""
NEIGHBOURS_MAX = 16
"""Of one neighbourhood in a roster whose members must be of different ones."""
NEAR_MS = 16
"""Answers that take less time count as equally near. Beyond it, each doubling is one step further away."""
_UNMEASURED = 64


def tier_subject(name: str) -> str:
    return f"privacy:{name}"


def function_subject(name: str) -> str:
    return f"function:{name}"


def subjects_of(offer: Offer) -> tuple[str, ...]:
    """What an offer has: its kinds of program, capabilities, functions and privacy tiers."""
    return subjects_in(offer.capabilities, [tier.name for tier in offer.tiers])


def subjects_in(capabilities: Sequence[str], tiers: Sequence[str]) -> tuple[str, ...]:
    kinds = (word.partition(":")[0] for word in capabilities)
    return tuple(dict.fromkeys((ANY, *kinds, *capabilities, *map(tier_subject, tiers))))


def asked_for(subject: str) -> str:
    """What a question for this subject names. Each topic is work for the hubs, so there are topics only for kinds of
    program, functions and tiers. The rest is read off the cards."""
    kind = subject.partition(":")[0]
    return subject if kind in (FUNCTION, "privacy") else ANY if kind in NO_KINDS else kind


class Wanted(NamedTuple):
    """A question shows `subject`, and the `regions` unless it `is_private`. Without regions, every one will do. `needs`
    are more subjects. They stay with the asker, who looks for them on the cards."""

    subject: str
    regions: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    is_private: bool = False

    def is_met_by(self, offer: Offer) -> bool:
        is_there = not self.regions or offer.region in self.regions
        return is_there and {self.subject, *self.needs}.issubset(subjects_of(offer))


def wanted_by(core: JobCore) -> Wanted:
    """Hubs and providers see a question, so a private job shows nothing but its kind of program."""
    needs = (*core.program.capabilities, *map(tier_subject, core.privacy))
    if core.result_key or core.privacy:
        return Wanted(core.program.kind, core.regions, needs, is_private=True)
    return Wanted(needs[0], core.regions, needs)


def card_of(offer: Offer) -> bytes:
    """The answer to a question: the digest of the offer, and marks for its region and its subjects."""
    return value_digest(offer) + b"".join(map(_mark, (f"in {offer.region}", *subjects_of(offer))))


def offer_on(card: bytes) -> Digest:
    return Digest(card[:DIGEST_BYTES])


def is_promising(card: bytes, wanted: Wanted) -> bool:
    """A card proves nothing. It only saves fetching an offer that cannot fit."""
    marks = card[DIGEST_BYTES:]
    is_there = not wanted.regions or any(_mark(f"in {region}") in marks for region in wanted.regions)
    return is_there and all(_mark(subject) in marks for subject in (ANY, *wanted.needs))


@lru_cache(maxsize=1024)
def _mark(subject: str) -> bytes:
    return digest("topic", subject.encode())[:4]


@lru_cache(maxsize=1024)
def _word(text: str) -> str:
    return text if text == EVERY else digest("topic", text.encode())[:8].hex()


def topic(subject: str, neighbourhood: str, region: str, node: NodeId) -> str:
    return f"{_word(asked_for(subject))}/{_word(neighbourhood)}/{_word(region)}/{node.hex()[0]}"


class Ring(NamedTuple):
    neighbourhood: str = EVERY
    region: str = EVERY

    def pattern(self, subject: str, part: str = EVERY) -> str:
        return f"{_word(asked_for(subject))}/{_word(self.neighbourhood)}/{_word(self.region)}/{part}"


def rings(wanted: Wanted, neighbourhood: str, region: str) -> tuple[Ring, ...]:
    """From near to far, for a node of this neighbourhood and region. It may have neither."""
    if wanted.regions and not wanted.is_private:
        return tuple(Ring(region=one) for one in sorted(wanted.regions, key=lambda one: one != region))
    near = [Ring(neighbourhood=neighbourhood)] if neighbourhood else []
    return (*near, *([Ring(region=region)] if region else []), Ring())


def patterns(subject: str, among: Sequence[Ring], first: int, answers: Callable[[], int]) -> Iterator[str]:
    """The questions of one search. The asker stops when it has enough. `answers` counts those to the last question, and
    `first` is a random slice. If a slice shows that few answer in a ring, the whole ring is asked at once."""
    for ring in among:
        for step in range(SLICES):
            yield ring.pattern(subject, f"{(first + step) % SLICES:x}")
            if step == 0 and answers() * SLICES <= 2 * WANTED:
                yield ring.pattern(subject)
                break


def distance(answer_ms: int | None) -> int:
    """0 for the nearest. Whoever has not answered is further away than all who have."""
    return _UNMEASURED if answer_ms is None else (answer_ms // NEAR_MS).bit_length()


class Seats:
    """The places in the roster of one job. Offer the nearest first."""

    def __init__(self, core: JobCore) -> None:
        self.count = max(WANTED, MACHINES_MAX * method_of(core.proof).places)
        self.taken = 0
        self._is_joint = tier_of(core).is_joint
        self._operators: Counter[str] = Counter()
        self._neighbourhoods: Counter[str] = Counter()

    @property
    def are_full(self) -> bool:
        return self.taken >= self.count

    def take(self, listing: Listing) -> str:
        """Seats the offer, or says why not. The text continues "the provider ..."."""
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
