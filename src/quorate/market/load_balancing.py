"""Spreads a node's single-provider jobs over providers, so that they finish a batch together (docs/adr/market.md).

A random draw alone could give a slow machine too many jobs. So while this node has other jobs in progress, each new job
gets a *favourite* provider with the highest weight that a roster (the list of candidates) allows. The favourite is
chosen by the usual weights among the providers with a free slot or, if none has one, among those that would finish
first. An expensive provider is meant to be idle, so it is favoured at most as often as the draw would choose it.

A lone job, and any job whose result is compared with another, uses the plain draw.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from statistics import median_low

import msgspec

from quorate.crypto.digests import digest, remembered_digest
from quorate.market.matching import SCORE_MAX, Match
from quorate.model.agreement import Roster, RosterEntry
from quorate.model.offer import Offer
from quorate.model.units import NodeId

FAVOURITE_WEIGHT = 1_000_000
OTHERS_WEIGHT = 1_000
"""The approximate total weight of the other providers. Their relative weights decide who replaces a failed
favourite."""
SLOTS_CAP_FACTOR, SPEED_CAP_FACTOR = 2, 4
"""Providers report their own slots and speed, so these figures are capped at these multiples of the median."""


def expected_members(roster: Roster) -> Iterable[NodeId]:
    """Return the providers that may get a job that is not drawn yet: its favourite, or else all of its candidates."""
    favourites = [entry.provider for entry in roster.entries if entry.weight > SCORE_MAX]
    return favourites or (entry.provider for entry in roster.entries)


def spread(found: Match, places: Counter[NodeId], offer_of: Callable[[NodeId], Offer], seed: bytes) -> Match:
    """Return the match of a single-provider job, with a favourite if this node has other jobs at its candidates.

    `places` counts this node's unfinished jobs by provider, and is updated. `seed` is a secret of the job.
    """
    entries = found.roster.entries
    is_open = len(entries) > 1 and all(entry.weight <= SCORE_MAX for entry in entries)
    if is_open and any(places[entry.provider] for entry in entries):
        favourite = _pick_favourite(found, places, offer_of, seed)
        total = sum(entry.weight for entry in entries)
        weighed = tuple(
            msgspec.structs.replace(
                entry, weight=FAVOURITE_WEIGHT if entry is favourite else max(1, entry.weight * OTHERS_WEIGHT // total)
            )
            for entry in entries
        )
        roster = msgspec.structs.replace(found.roster, entries=weighed)
        agreement = msgspec.structs.replace(found.agreement, roster=remembered_digest(roster))
        found = found._replace(agreement=agreement, roster=roster)
    places.update(expected_members(found.roster))
    return found


def _pick_favourite(
    found: Match, places: Counter[NodeId], offer_of: Callable[[NodeId], Offer], seed: bytes
) -> RosterEntry:
    drawn = _pick_by_weight(found.roster.entries, digest("favourite at any price", seed))
    entries = [entry for entry in found.roster.entries if entry is drawn or not found.is_dear(entry.provider)]
    offers = [offer_of(entry.provider) for entry in entries]
    slots = _cap_outliers([offer.slots for offer in offers], SLOTS_CAP_FACTOR)
    # For each provider, count the full waves of jobs that must finish before this job can start.
    waves = [places[entry.provider] // count for entry, count in zip(entries, slots, strict=True)]
    if min(waves):
        speeds = _cap_outliers([offer.fuel_per_s for offer in offers], SPEED_CAP_FACTOR)
        ends = [(wave + 1) * 10**18 // speed for wave, speed in zip(waves, speeds, strict=True)]
        soonest = min(ends)
        waves = [end - soonest for end in ends]
    first = [entry for entry, wave in zip(entries, waves, strict=True) if not wave]
    if found.is_dear(drawn.provider) and drawn in first:
        return drawn
    return _pick_by_weight(first, digest("favourite", seed))


def _pick_by_weight(entries: Sequence[RosterEntry], lot: bytes) -> RosterEntry:
    number = int.from_bytes(lot, "big") % sum(entry.weight for entry in entries)
    for entry in entries[:-1]:
        if (number := number - entry.weight) < 0:
            return entry
    return entries[-1]


def _cap_outliers(figures: list[int], factor: int) -> list[int]:
    cap = factor * median_low(figures)
    return [max(1, min(figure, cap)) for figure in figures]
