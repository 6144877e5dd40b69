"""Draws a job's providers: a public seed puts its roster (the list of candidates) into a weighted random order that
anyone can reproduce (message 4 of docs/spec/protocol.md).

This is sequential weighted sampling with integers only. Pick i takes the member in whose weight interval the number
XOF(seed, i) mod total falls, and then removes that interval. With 256 bits per pick, the modulo bias is below 2^-200.
Each round takes members in that order, one per operator, skipping those of earlier rounds (rule R7). The next members
in the order are the reserves.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from quorate.crypto.digests import digest, xof
from quorate.errors import CohortTooLarge
from quorate.model.agreement import Agreement, Roster, RosterEntry
from quorate.model.units import ROUNDS_MAX, Digest, NodeId
from quorate.verify.methods import method_of, uses_check

PICK_BYTES = 32  # the pseudorandom bytes that are used to draw one provider


def draw_seed(agreement: Digest, beacon: bytes) -> Digest:
    return digest("draw", agreement, beacon)


def draw_order(roster: Roster, seed: Digest) -> tuple[RosterEntry, ...]:
    """Return the whole roster in the order of the draw, in O(n log n) through a Fenwick tree of remaining weights."""
    entries = roster.entries
    tree = _Fenwick([entry.weight for entry in entries])
    stream = xof("draw-stream", PICK_BYTES * len(entries), seed)
    order: list[RosterEntry] = []
    for pick in range(len(entries)):
        number = int.from_bytes(stream[pick * PICK_BYTES : (pick + 1) * PICK_BYTES], "big") % tree.total
        order.append(entries[tree.take(number)])
    return tuple(order)


def agreed_order(roster: Roster, terms: Agreement, seed: Digest) -> tuple[RosterEntry, ...]:
    """Return the draw order. If `terms` demand distinct neighbourhoods (groups of related operators), keep only the
    first member of each."""
    order = draw_order(roster, seed)
    if not terms.by_neighbourhood:
        return order
    firsts: dict[str, RosterEntry] = {}
    for entry in order:
        firsts.setdefault(entry.neighbourhood, entry)
    return tuple(firsts.values())


def panel_order(candidates: Iterable[NodeId], beacon: bytes) -> tuple[NodeId, ...]:
    """Return the candidates for running a contract in random order, with equal chances. Each rank depends only on the
    provider's id and the beacon, so the relative order is stable when others join or leave."""
    return tuple(sorted(candidates, key=lambda provider: digest("panel-place", beacon, provider)))


def cohort(order: Sequence[RosterEntry], size: int, former: Collection[NodeId]) -> tuple[NodeId, ...]:
    """Return up to `size` members for a round, in draw order: one for each operator, and none of `former`."""
    return tuple(entry.provider for entry in candidates(order, former)[:size])


def candidates(order: Sequence[RosterEntry], former: Collection[NodeId]) -> tuple[RosterEntry, ...]:
    """Return a round's cohort followed by its reserves: the first member of each operator that is not in `former`."""
    operators: set[str] = set()
    chosen: list[RosterEntry] = []
    for entry in order:
        if entry.provider not in former and entry.operator not in operators:
            operators.add(entry.operator)
            chosen.append(entry)
    return tuple(chosen)


def operators(roster: Roster) -> int:
    return len({entry.operator for entry in roster.entries})


def rounds_allowed(roster: Roster, replicas: int) -> int:
    """Return how many separate cohorts the roster can fill, at most `ROUNDS_MAX`. Raise CohortTooLarge if none."""
    rounds = min(ROUNDS_MAX, operators(roster) // replicas)
    if rounds < 1:
        raise CohortTooLarge(
            f"{replicas} replicas need as many independent operators, but only {operators(roster)} can run this job",
            field="replication",
            limit=f"at most {operators(roster)}",
            fix="lower --replication or wait for more providers",
        )
    return rounds


def reserves_for(roster: Roster, replicas: int, rounds: int) -> int:
    """Return the number of reserves: the operators beyond the positions of all rounds, at most one cohort."""
    return min(replicas, operators(roster) - rounds * replicas)


def list_members(order: Sequence[RosterEntry], terms: Agreement) -> tuple[NodeId, ...]:
    """Return the providers that may be assigned the job, and for which the client encrypts its input key: those of all
    rounds and the reserves, or for a check every provider that can be asked."""
    if uses_check(terms.proof):
        return tuple(entry.provider for entry in order if entry.can_be_asked)
    count = terms.rounds * method_of(terms.proof).places + terms.reserves
    return tuple(entry.provider for entry in candidates(order, ())[:count])


class _Fenwick:
    """Prefix sums of integer weights with removal (Fenwick 1994)."""

    def __init__(self, weights: Sequence[int]) -> None:
        self._weights = list(weights)
        self._size = len(weights)
        self._sums = [0] * (self._size + 1)
        for index, amount in enumerate(weights):
            self._add(index, amount)
        self.total = sum(weights)
        self._top = 1 << self._size.bit_length()

    def _add(self, index: int, amount: int) -> None:
        index += 1
        while index <= self._size:
            self._sums[index] += amount
            index += index & -index

    def take(self, number: int) -> int:
        """Remove and return the index in whose weight interval `number` falls."""
        position, step = 0, self._top
        while step:
            after = position + step
            if after <= self._size and self._sums[after] <= number:
                position, number = after, number - self._sums[after]
            step >>= 1
        self._add(position, -self._weights[position])
        self.total -= self._weights[position]
        return position
