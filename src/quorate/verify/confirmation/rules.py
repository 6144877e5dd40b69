"""Decides who runs each copy of a run, and which results stand. `bound.py` proves what follows from these rules.

1. Any operator may run the first copy. The others are drawn in secret after it has delivered, so a liar cannot know
   whether accomplices will follow. A drawn operator keeps its place until its deadline, and is then dropped.
2. A difference is a *dispute*, which a majority of the quoted operators decides. Whoever it outvotes leaves, and all
   that this operator has vouched for is confirmed again.
3. A bill that is far above that of another copy is disputed too, and the overcharger is dropped.
4. At most a third of the operators are outvoted or dropped. Otherwise everything stops.

The machine has no clock, randomness or storage. Its caller stores `standing` and the runs in `changed` before it starts
a copy, and each draw follows from the secret and the run's own count of draws. So a restart never draws again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate

import msgspec

from quorate.crypto.digests import digest
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.verify.confirmation.state import WAIT_MS, Cause, Claim, Request, Run, Standing, Stop

BILL_FACTOR = 4
"""Processor time differs this much between honest machines."""
EXACT_BILL_FACTOR = 1.5
"""Counted fuel does not differ, but an operator may change its prices. With 2, doubled bills would pass."""
BILL_FUEL_MIN = 500 * FUEL_PER_CPU_MS
"""A lower bill counts as this much, because the time of a short run is mostly noise."""
UNDELIVERED_MIN = 3
UNDELIVERED_SHARE = 1 / 4
"""An operator is dropped once it was paid for that many jobs without a claim, if they have cost more than this share
of its matching results, plus one usual bill for each slot. An honest machine loses all its jobs when it is switched
off, which may happen before it has many results."""
UNCHECKED_PER_PLACE = 3
"""An operator gets no first copy while this many claims for each of its places wait for others."""

Copy = tuple[str, str]
"""The name of a run, and an operator."""


class Confirmations:
    """The state of all runs. `unconfirmed` has the names of those without a confirmed result, oldest first."""

    def __init__(self, standing: Standing, runs: dict[str, Run]) -> None:
        self.standing = standing
        self.pool = standing.pool
        self.runs = runs
        self.changed: set[str] = set()
        self.unconfirmed: dict[str, None] = {}
        self._owed = Counter(name for run in runs.values() for name in run.asked)
        self._passes = Counter(name for run in runs.values() for name in run.passed)
        self._review_all()
        self.changed.clear()

    # Events -----------------------------------------------------------------------------------------------------------

    def add(self, key: str, run: Run) -> None:
        self.standing.runs_added += 1
        run.number = self.standing.runs_added
        self.runs[key] = run
        self._review(key)

    def remove(self, key: str) -> bool:
        """Forget a run that is no longer wanted, unless a claim awaits confirmation: it may be a lost gamble."""
        if key in self.unconfirmed and self._list_standing(self.runs[key]):
            return False
        self._withdraw(key, list(self.runs[key].asked))
        del self.runs[key]
        self.unconfirmed.pop(key, None)
        return True

    def deliver(self, key: str, claim: Claim) -> None:
        """Record a claim, unless its copy was withdrawn."""
        run = self.runs.get(key)
        if run is None or claim.operator not in run.asked:
            return
        crash_fuel = run.retried.get(claim.operator, 0)
        fuel = claim.fuel if claim.has_output else max(claim.fuel, crash_fuel)
        run.claims.append(msgspec.structs.replace(claim, fuel=fuel, drawn_after=run.asked[claim.operator].drawn_after))
        self._withdraw(key, [claim.operator])
        claims = self._list_standing(run)
        if len(claims) > 1 and claim.has_output and not self._is_disputed(run):
            for matched in claims if len(claims) == 2 else [claim]:
                _add(self.standing.matches, matched.operator, 1)
                _add(self.standing.matched_fuel, matched.operator, matched.fuel)
        if key == self.standing.dispute:
            self.standing.dispute_left_ms = WAIT_MS + run.run_ms
        self._review(key)
        if claim.has_output:
            self._charge_undelivered(claim.operator, crash_fuel)

    def retry(self, key: str, name: str, paid_fuel: int) -> bool:
        """Ask an operator again that has reported a crash, and return False instead if this is its second on the run.

        An honest machine may have run out of memory. Nobody is drawn meanwhile, so a liar learns nothing by it.
        """
        run = self.runs.get(key)
        if run is None or name not in run.asked or name in run.retried:
            return False
        run.retried[name] = paid_fuel
        request = run.asked[name]
        if request.due_ms is None and key != self.standing.dispute:
            run.asked[name] = Request(self.standing.clock_ms + WAIT_MS + run.run_ms, request.drawn_after)
        self.changed.add(key)
        return True

    def lose(self, key: str, name: str, paid_fuel: int = 0) -> None:
        """Record that a copy has ended without a claim. An operator that was drawn to confirm is asked again."""
        run = self.runs.get(key)
        if run is None or name not in run.asked:
            return
        if run.asked[name].due_ms is None:
            self._passes[name] += name not in run.passed
            run.passed = [*(other for other in run.passed if other != name), name]
            self._withdraw(key, [name])
        self._charge_undelivered(name, paid_fuel)

    def _charge_undelivered(self, name: str, paid_fuel: int) -> None:
        standing = self.standing
        if paid_fuel:
            count = _add(standing.undelivered, name, 1)
            fuel = _add(standing.undelivered_fuel, name, paid_fuel)
            matched = standing.matched_fuel.get(name, 0)
            one_outage = self.pool.operators[name].slots * matched // max(1, standing.matches.get(name, 0))
            if count >= UNDELIVERED_MIN and fuel > UNDELIVERED_SHARE * matched + one_outage:
                self._drop(name, "undelivered")

    def pass_time(self, elapsed_ms: int) -> None:
        standing = self.standing
        if standing.dispute is not None:
            # The parties to a dispute get fewer jobs. If their deadlines ran meanwhile, colluders could prolong
            # disputes until an honest operator that was drawn to check them is dropped.
            standing.dispute_left_ms -= elapsed_ms
            if standing.dispute_left_ms < 0:
                standing.stop = standing.stop or Stop("unanswered", standing.dispute)
            return
        standing.clock_ms += elapsed_ms
        requests = [item for key in self.unconfirmed for item in self.runs[key].asked.items()]
        for name, request in requests:
            if request.due_ms is not None and request.due_ms < standing.clock_ms:
                self._drop(name, "absent")

    def ask_one_more(self, key: str) -> bool:
        """Ask for another copy of a confirmed run whose files nobody delivers. Return False if nobody is left."""
        run = self.runs[key]
        if set(self._list_active()).isdisjoint(self._list_unheard(run)):
            return False
        run.extra_copies = max(0, self._count_support(run) + 2 - self.pool.copies)
        run.final_outcome = None
        self._review(key)
        return True

    def resume(self) -> None:
        """Wait again for the operators whose absence has stopped everything. No draw is repeated."""
        standing = self.standing
        if standing.stop and not standing.stop.is_permanent:
            standing.stop = None
            standing.dispute_left_ms = WAIT_MS
            for key in self.unconfirmed:
                asked = self.runs[key].asked
                for name, request in asked.items():
                    if request.due_ms is not None:
                        asked[name] = Request(request.due_ms + WAIT_MS, request.drawn_after)
                self.changed.add(key)

    # Results ----------------------------------------------------------------------------------------------------------

    def find_result(self, key: str) -> list[Claim]:
        """Return the claims that confirm the run, if it is confirmed. That is final only once all runs are."""
        if key in self.unconfirmed:
            return []
        run = self.runs[key]
        if run.final_outcome is None:
            return self._list_standing(run)
        return [claim for claim in run.claims if claim.outcome == run.final_outcome]

    def finish(self) -> None:
        """Make all results final. No run may be unconfirmed."""
        assert not self.unconfirmed
        for key in self.runs:
            self.release(key)

    def release(self, key: str) -> list[Claim]:
        """Like `find_result`, for a result on which others build, so that it cannot be confirmed again.

        Otherwise colluders could tell many lies at once, and have the lucky ones used before the others expose them.
        So this waits while one of its operators has a claim that is disputed, or whose confirmation was drawn earlier.
        """
        run = self.runs[key]
        claims = self.find_result(key)
        if claims and run.final_outcome is None:
            names = {claim.operator for claim in claims}
            for other in map(self.runs.__getitem__, self.unconfirmed):
                is_open = 0 < other.first_draw < run.last_draw or self._is_disputed(other)
                if is_open and any(claim.operator in names for claim in other.claims):
                    return []
            run.final_outcome = claims[0].outcome
            self.changed.add(key)
        return claims

    # Starting copies --------------------------------------------------------------------------------------------------

    def plan(self, ready: Collection[str], running: Collection[Copy]) -> tuple[list[Copy], int]:
        """Return the copies to start now at the `ready` operators, and how many new runs they could take besides.

        A cheat is paid until it is exposed. So an operator begins with one job at a time, and each result that matches
        another's earns it one more.
        """
        if self.standing.stop:
            return [], 0
        starts = self._plan_dispute(ready, running)
        busy = Counter(name for _, name in (*running, *starts))
        disputed: Counter[str] = Counter()
        unchecked: Counter[str] = Counter()
        for run in map(self.runs.__getitem__, self.unconfirmed):
            claims = self._list_standing(run)
            if len(claims) == 1 or self._is_disputed(run):
                (unchecked if len(claims) == 1 else disputed).update(claim.operator for claim in claims)
        active = [name for name in self._list_active() if name in ready]
        credit = {name: 1 + self.standing.matches.get(name, 0) - disputed[name] - busy[name] for name in active}
        places = {name: self.pool.operators[name].places - disputed[name] - busy[name] for name in active}
        room = {name: min(credit[name], places[name]) for name in active}

        unassigned = []
        for key in self.unconfirmed:
            run = self.runs[key]
            if key == self.standing.dispute:
                continue
            idle = [name for name in run.asked if (key, name) not in running]
            self._withdraw(key, [name for name in idle if run.asked[name].due_ms is None])
            for name in idle:
                if name in run.asked and room.get(name, 0) > 0:
                    starts.append((key, name))
                    room[name] -= 1
                    unchecked[name] += 1
            if not (run.asked or self._list_standing(run)):
                unassigned.append(key)

        has_cheap = any(not self.pool.operators[name].is_dear for name in self._list_active())
        for name in active:
            operator = self.pool.operators[name]
            most = min(credit[name], UNCHECKED_PER_PLACE * operator.places - busy[name]) - unchecked[name]
            room[name] = 0 if operator.is_dear and has_cheap else max(0, min(room[name], most))
        for key in unassigned:
            if not (free := [name for name in active if room[name]]):
                break
            name = self._pick_volunteer(key, free)
            room[name] -= 1
            starts.append((key, name))
        return starts, sum(room.values())

    def _pick_volunteer(self, key: str, names: Sequence[str]) -> str:
        """Ask one of these operators for a copy that no bound relies on. Those that have passed on it come last.

        Of the others, those that have passed on the fewest runs come first. Otherwise an operator that accepts such
        copies and never starts them could hold up every step of a chain, and would never be dropped for it.
        """
        run = self.runs[key]
        fresh = [name for name in names if name not in run.passed]
        fewest = min((self._passes[name] for name in fresh), default=0)
        fresh = [name for name in fresh if self._passes[name] == fewest]
        name = self._draw(key, fresh) if fresh else min(names, key=run.passed.index)
        self._ask(key, name, Request(drawn_after=len(run.claims)))
        return name

    def _plan_dispute(self, ready: Collection[str], running: Collection[Copy]) -> list[Copy]:
        """Ask enough operators to decide the oldest dispute. One liar causes many, and the first decision ends all."""
        standing = self.standing
        if standing.dispute is None:
            key = next((key for key in self.unconfirmed if self._is_disputed(self.runs[key])), None)
            if key is None:
                return []
            standing.dispute = key
            standing.dispute_left_ms = WAIT_MS + self.runs[key].run_ms
            self._decide(key)
            return [] if standing.stop else self._plan_dispute(ready, running)
        key = standing.dispute
        run = self.runs[key]
        # Any majority is right, so here nobody is waited for.
        self._withdraw(key, [name for name in run.asked if name not in ready and (key, name) not in running])
        free = [name for name in self._list_unheard(run) if name in ready and name not in run.asked]
        for _ in range(self._count_missing(run) - sum(name in ready for name in run.asked)):
            if free:
                willing = [name for name in free if name not in standing.dropped]
                free.remove(self._pick_volunteer(key, willing or free))
        return [(key, name) for name in run.asked if (key, name) not in running]

    # The rules --------------------------------------------------------------------------------------------------------

    def _list_active(self) -> list[str]:
        standing = self.standing
        return [name for name in self.pool.operators if name not in standing.outvoted and name not in standing.dropped]

    def _list_standing(self, run: Run) -> list[Claim]:
        """Return the claims that count. Those of a dropped operator do."""
        return [claim for claim in run.claims if claim.operator not in self.standing.outvoted]

    def _list_unheard(self, run: Run) -> list[str]:
        heard = {claim.operator for claim in run.claims}
        return [name for name in self.pool.operators if name not in heard and name not in self.standing.outvoted]

    def _count_support(self, run: Run) -> int:
        """Count the operators that were drawn after the first claim that counts was delivered.

        Those that were drawn together with its operator do not count, because that one knew of them when it answered.
        """
        claims = self._list_standing(run)
        lead = run.claims.index(claims[0]) if claims else len(run.claims)
        drawn = [claim.drawn_after for claim in claims] + [request.drawn_after for request in run.asked.values()]
        return sum(after > lead for after in drawn)

    def _is_disputed(self, run: Run) -> bool:
        claims = self._list_standing(run)
        return len({claim.outcome for claim in claims}) > 1 or bool(self._list_accused(run, claims))

    def _list_accused(self, run: Run, claims: Sequence[Claim]) -> list[Claim]:
        billed = (claim for claim in claims if claim.operator not in self.standing.dropped)
        accusers = [claim for claim in claims if claim.operator not in self.standing.low_billers]
        return [claim for claim in billed if any(self._exceeds(run, claim, other) for other in accusers)]

    def _exceeds(self, run: Run, claim: Claim, other: Claim) -> bool:
        # A run that the clock has ended has used more fuel on a faster machine.
        factor = EXACT_BILL_FACTOR if run.has_exact_fuel and claim.has_output else BILL_FACTOR
        return claim.fuel > factor * max(other.fuel, BILL_FUEL_MIN)

    def _review_all(self) -> None:
        for key in self.runs:
            self._review(key)

    def _review(self, key: str) -> None:
        """Find out whether the run is confirmed, and draw the operators that it lacks."""
        run = self.runs[key]
        if run.final_outcome is not None:
            return
        if key not in self.unconfirmed:
            self.changed.add(key)
        self.unconfirmed[key] = None
        if key == self.standing.dispute:
            self._decide(key)
        elif self._list_standing(run) and not self._is_disputed(run):
            self._draw_confirmers(key)
            if not run.asked:
                del self.unconfirmed[key]

    def _draw_confirmers(self, key: str) -> None:
        """Draw by weight alone. If load counted, idle colluders would confirm each other."""
        run = self.runs[key]
        for _ in range(self.pool.copies + run.extra_copies - 1 - self._count_support(run)):
            unheard = self._list_unheard(run)
            if not (free := [name for name in self._list_active() if name in unheard and name not in run.asked]):
                return  # two thirds of all operators have a place, which is more than a dispute needs
            name = self._draw(key, free)
            at_once = min(self.pool.operators[name].slots, 1 + self.standing.matches.get(name, 0))
            turns = 1 + self._owed[name] // at_once
            self._ask(key, name, Request(self.standing.clock_ms + WAIT_MS + turns * run.run_ms, len(run.claims)))
            self.standing.draws += 1
            run.first_draw = run.first_draw or self.standing.draws
            run.last_draw = self.standing.draws

    def _draw(self, key: str, names: Sequence[str]) -> str:
        run = self.runs[key]
        run.draws += 1
        lot = int.from_bytes(
            digest("confirmation draw", self.standing.secret, key.encode(), b"%d %d" % (run.number, run.draws))
        )
        ends = list(accumulate(self.pool.operators[name].weight for name in names))
        return next(name for name, end in zip(names, ends, strict=True) if lot % ends[-1] < end)

    def _ask(self, key: str, name: str, request: Request) -> None:
        self.runs[key].asked[name] = request
        self._owed[name] += 1
        self.changed.add(key)

    def _withdraw(self, key: str, names: Iterable[str]) -> None:
        for name in names:
            if self.runs[key].asked.pop(name, None):
                self._owed[name] -= 1
                self.changed.add(key)

    def _count_missing(self, run: Run) -> int:
        """Return how many more claims a dispute needs at least, to decide on the result and then on each bill."""
        claims = self._list_standing(run)
        outcome, votes = Counter(claim.outcome for claim in claims).most_common(1)[0]
        if votes < self.pool.majority:
            return self.pool.majority - votes
        right = [claim for claim in claims if claim.outcome == outcome]
        missing = (self._count_missing_witnesses(run, claim, right) for claim in self._list_accused(run, right))
        return max((count for count in missing if count <= len(self._list_unheard(run))), default=0)

    def _count_missing_witnesses(self, run: Run, claim: Claim, right: Sequence[Claim]) -> int:
        """An overcharger is far above a majority, so that colluders cannot frame an operator with low bills.

        Operators with a wrong result count towards it. They collude, so the rest still includes an honest one.
        """
        wrong = self.standing.outvoted.keys() | {one.operator for one in run.claims if one.outcome != claim.outcome}
        witnesses = sum(self._exceeds(run, claim, other) for other in right)
        return max(0, self.pool.majority - len(wrong) - witnesses)

    def _decide(self, key: str) -> None:
        """End the dispute if it is decided, and stop if it cannot be."""
        standing = self.standing
        run = self.runs[key]
        claims = self._list_standing(run)
        outcome, votes = Counter(claim.outcome for claim in claims).most_common(1)[0]
        if votes + len(self._list_unheard(run)) < self.pool.majority:
            standing.stop = Stop("split", key)
        if self._count_missing(run):
            return
        standing.dispute = None
        run.final_outcome = outcome
        del self.unconfirmed[key]
        self._withdraw(key, list(run.asked))
        self.changed.add(key)
        standing.outvoted |= {claim.operator: key for claim in claims if claim.outcome != outcome}
        self._judge_bills(run)
        if len(self.pool.operators) - len(self._list_active()) > self.pool.departures_max:
            standing.stop = Stop("outvoted", key)
        self._replace_lost_operators()

    def _judge_bills(self, run: Run) -> None:
        right = self._list_standing(run)
        for claim in self._list_accused(run, right):
            if not self._count_missing_witnesses(run, claim, right):
                self._drop(claim.operator, "overcharged")
        acquitted = [
            claim for claim in self._list_accused(run, right) if self._count_missing_witnesses(run, claim, right)
        ]
        for other in right:
            is_accuser = any(self._exceeds(run, claim, other) for claim in acquitted)
            if is_accuser and other.operator not in self.standing.low_billers:
                self.standing.low_billers.append(other.operator)

    def _drop(self, name: str, cause: Cause) -> None:
        standing = self.standing
        active = self._list_active()
        if name not in active:
            return
        if len(self.pool.operators) - len(active) >= self.pool.departures_max:
            standing.stop = standing.stop or Stop("dropped", name)
            return
        standing.dropped[name] = cause
        self._replace_lost_operators()

    def _replace_lost_operators(self) -> None:
        active = self._list_active()
        for key in self.unconfirmed:
            self._withdraw(key, [name for name in self.runs[key].asked if name not in active])
        self._review_all()


def _add(counts: dict[str, int], name: str, amount: int) -> int:
    counts[name] = counts.get(name, 0) + amount
    return counts[name]
