"""Chooses the limits, budget and proof method that the user of `quorate run` did not set.

The builder fills in generous defaults, and records their names in `Draft.left_open`. `Client.fit` then lowers those
values to what the network allows, what its providers offer, and what the budget buys.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import msgspec

from quorate.client.draft import Draft, ResourceLimits
from quorate.errors import CohortTooLarge, Fix, Options
from quorate.execute.engine import RELEASED_ENGINE
from quorate.execute.kinds import kind_of
from quorate.execute.native.program import lock_of
from quorate.market.bonds import DAILY_FEE_SHARE
from quorate.market.outlier_filter import dear_above
from quorate.market.pricing import MEGA_FUEL
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.demands import Proof
from quorate.model.job import ARRAY_OUTPUT_BYTES_MAX, DEFAULT_LIMITS, JobLimits
from quorate.model.locks.source_lock import SourceLock
from quorate.model.program import Program
from quorate.model.responses.views import OfferLine, Quote
from quorate.model.responses.voting_capacity import advise_on_operators
from quorate.model.sentences.unreachable_advice import UNREACHABLE, out_of_reach
from quorate.model.units import AMOUNT_MAX, DAY_MS, HOUR_MS, KIB, MIB, ROUNDS_MAX, MicroCredits
from quorate.scripts.named_limits import NamedLimits
from quorate.verify.check.counting import COPIES, count_enough
from quorate.verify.methods import method_of, uses_check

TRUST = Proof(method="trust", replicas=1, threshold=0, one_in=1)
CONFIRM = Proof(method="confirm", replicas=COPIES, threshold=0, one_in=1)
QUORUM = Proof(method="quorum", replicas=4, threshold=3, one_in=1)
SMALL_QUORUM = Proof(method="quorum", replicas=3, threshold=3, one_in=1)
PAIR = Proof(method="quorum", replicas=2, threshold=2, one_in=1)

BUDGET_DEFAULT_MICRO = 100_000_000
MATCH_MS, VERIFY_MS = 30_000, 60_000
BUILD_MS, BUILT_BYTES_PER_MS = 60_000, 5
"""A provider gets a minute for each build from source, and 200 s more for each megabyte of its result."""
WHEEL_BYTES_PER_MS = 500
MEMORY_BYTES = 1024 * MIB
FUEL = 10**13
"""20 to 40 minutes of computing, so an endless loop ends by fuel, on which providers can agree, and not by timeout."""
FUEL_PER_MS_FAST, FUEL_PER_MS_SLOW = 10**7, 3 * 10**6
FUEL_PER_MS_SLOWEST = 10**6
"""About the speed of WebAssembly that only makes system calls, on a slow processor."""
BUDGET_PER_MEGA_FUEL_MICRO = 50
"""The default budget's rate for a job that requests more time or fuel: slightly above four local providers' price."""
SMALL_HOLD_MICRO, HOLDS_AT_ONCE = 100_000, 4
"""A hold (the credits reserved for a job) shrinks to 1 / HOLDS_AT_ONCE of the balance, but not below this amount."""
PADDED_LIMITS = {"fuel": 1 << 34, "output_bytes": 64 * KIB}
"""Low defaults, because a padded job pays for its whole fuel limit, and each member sends the whole output limit."""


class AskedLimits(NamedLimits, frozen=True, kw_only=True):
    """The limits that a user set, with the defaults that follow from them."""

    def filled(self, elements: int) -> ResourceLimits:
        """Return the user's limits, with defaults for the others. The `elements` runs of an array job share the default
        fuel and output. Raising time or fuel also raises the other's default."""
        ResourceLimits(**self.named)  # validates the values
        usual = {
            "memory_bytes": MEMORY_BYTES,
            "fuel": max(FUEL, min(DAY_MS, self.run_ms or 0) * FUEL_PER_MS_FAST) // elements,
            "run_ms": min(DAY_MS, max(HOUR_MS, (self.fuel or 0) * elements // FUEL_PER_MS_SLOW)),
            "output_bytes": ARRAY_OUTPUT_BYTES_MAX // elements,
        }
        return ResourceLimits(**(usual | self.named))

    def of_model(self) -> AskedLimits:
        """Return the limits for a model's job: a short time, and only the fuel for that time. Providers
        report their usage unchecked, so the fuel limit bounds what a dishonest provider can charge."""
        ResourceLimits(**self.named)  # validates the values
        run_ms = self.run_ms or min(DAY_MS, max(DEFAULT_LIMITS.run_ms, (self.fuel or 0) // FUEL_PER_MS_SLOW))
        return msgspec.structs.replace(self, run_ms=run_ms, fuel=self.fuel or min(DAY_MS, run_ms) * FUEL_PER_CPU_MS)

    def budget_micro(self, fuel: int) -> MicroCredits:
        """Return the default budget for a job that has this much `fuel` in all."""
        asked_for = self.fuel is not None or fuel > FUEL
        return MicroCredits(max(BUDGET_DEFAULT_MICRO, asked_for * fuel // MEGA_FUEL * BUDGET_PER_MEGA_FUEL_MICRO))


class Fitted(NamedTuple):
    draft: Draft
    quote: Quote


def preparation_ms(program: Program, module: bytes) -> int:
    """Return the time that a provider gets to download and prepare a program's packages or image."""
    if not (module and kind_of(program).has_wheels):
        return kind_of(program).estimate_unpacking_ms(module)
    fetch_ms = sum(package.size_bytes for package in lock_of(module).packages) // WHEEL_BYTES_PER_MS
    return fetch_ms + sum(list_build_times_ms(program, module))


def list_build_times_ms(program: Program, module: bytes) -> list[int]:
    """Return the time that a provider gets for each package that it must build from source."""
    lock = lock_of(module) if module and kind_of(program).has_wheels else None
    builds = lock.builds if isinstance(lock, SourceLock) else ()
    return [BUILD_MS + build.size_bytes // BUILT_BYTES_PER_MS for build in builds]


def processor_ms_of_run(draft: Draft) -> int:
    """Estimate the processor time that the limits and budget allow each run, at the prices of a local network."""
    bounds = [draft.limits.run_ms, draft.limits.fuel // FUEL_PER_CPU_MS]
    if not draft.is_here:
        fuel = draft.budget_micro * MEGA_FUEL // BUDGET_PER_MEGA_FUEL_MICRO * QUORUM.replicas
        bounds.append(fuel // (method_of(draft.proof).places * draft.elements * FUEL_PER_CPU_MS))
    return min(bounds)


def within_caps(draft: Draft, caps: JobLimits) -> Draft:
    draft = _cap_limits(draft, **PADDED_LIMITS) if draft.tier.step_ms else draft
    return _cap_limits(draft, **msgspec.structs.asdict(caps))


def needs_fuel_first(draft: Draft) -> bool:
    """Return whether the draft returns its files at its fuel limit, but not at its time limit. That holds for a segment
    in WebAssembly, because a jury could not confirm a stop by time (docs/spec/segments.md)."""
    is_single_run = method_of(draft.proof).is_single_run
    return bool(draft.segment) and kind_of(draft.program).is_judged and is_single_run


def put_fuel_first(draft: Draft) -> Draft:
    """Lower the default fuel of such a segment, so that it runs out before the time does."""
    return _cap_limits(draft, fuel=draft.limits.run_ms * FUEL_PER_MS_SLOWEST) if needs_fuel_first(draft) else draft


def least_demanding(draft: Draft) -> Draft:
    """Return a minimal version of the draft, whose quote lists every provider that could run the job. For a check,
    those include the sleepers, or else the defaults would follow whoever is awake."""
    small = _cap_limits(draft, memory_bytes=1, fuel=1)
    proof = msgspec.structs.replace(draft.proof, replicas=1) if uses_check(draft.proof) else TRUST
    return dataclasses.replace(small, proof=proof, spare_micro=0, budget_micro=MicroCredits(AMOUNT_MAX))


async def quote_variants(draft: Draft, quote: Callable[[Draft], Awaitable[Quote]]) -> list[tuple[Draft, Quote]]:
    """Get a quote for each variant (the same job on another build of its runtime). Stop after the first if every
    provider offers it, as `best_offered` then picks it."""
    quotes: list[tuple[Draft, Quote]] = []
    for variant in draft.variants:
        quotes.append((variant, await quote(least_demanding(variant))))
        if quotes[0][1].offers and not quotes[0][1].removed:
            break
    return quotes


def best_offered(variants: Sequence[tuple[Draft, Sequence[OfferLine]]]) -> tuple[Draft, Sequence[OfferLine]]:
    """Return the first variant that enough operators offer, or else the most widely offered. If none is offered, return
    the last, which is the quickest to install."""
    enough = _enough(method_of(variants[0][0].proof).places, [offer for _, offers in variants for offer in offers])
    best = max(variants, key=lambda variant: min(enough, _operators(variant[1])))
    return best if best[1] else variants[-1]


def within_offers(draft: Draft, offers: Sequence[OfferLine], removed: Sequence[str] = ()) -> Draft:
    """Fit the draft's default limits and proof to the offers, ignoring a minority of small providers. `removed` has the
    quote's reasons for excluding offers. Raises CohortTooLarge if too few remain for the default quorum."""
    needed = SMALL_QUORUM.replicas if draft.seeks_quorum else method_of(draft.proof).places
    if offers:
        offers = _drop_overpriced(draft, _covering(least_demanding(draft), offers) or offers)
        draft = _fit_size(draft, offers, _enough(needed, offers))
        offers = _covering(draft, offers)
    if not offers:
        return draft  # the draft's quote will explain why no provider fits
    if draft.seeks_quorum and _is_pair_left(offers, removed):
        pair = msgspec.structs.replace(CONFIRM, replicas=PAIR.replicas) if uses_check(draft.proof) else PAIR
        draft = dataclasses.replace(draft, proof=pair)
    elif draft.seeks_quorum:
        fewer = Fix("pass ", Options(replication=PAIR.replicas), ", which two colluders defeat")
        fixes = (
            advise_on_operators(len(offers), _operators(offers)),
            fewer if _operators(offers) == PAIR.replicas else "",
            Fix("pass ", Options(proof="trust"), ": nobody checks the result then"),
        )
        fix = Fix.join("; or ", fixes)
        away = out_of_reach(sum(line.startswith(f"rule {UNREACHABLE} ") for line in removed))
        vote = usual_quorum(_operators(offers), f"the job{away}", fix)
        draft = dataclasses.replace(draft, proof=CONFIRM if uses_check(draft.proof) else vote)
    if uses_check(draft.proof) and draft.hold != "named":
        copies = draft.proof.replicas
        further = max(0, count_enough(_operators(offers), copies) - copies)
        draft = dataclasses.replace(draft, spare_micro=draft.budget_micro * further // copies)
    return _cap_limits(draft, fuel=_fuel_bought(draft, offers))


def select_usable_offers(draft: Draft, offers: Sequence[OfferLine]) -> list[OfferLine]:
    """Return the offers that cover the draft's limits, and that the node will not exclude as too expensive."""
    covering = _covering(draft, offers)
    return _drop_overpriced(draft, covering) if covering else []


def within_balance(fitted: Fitted, free_micro: int) -> Draft:
    """Lower the draft's fuel so that the free credits cover its hold. The budget is unchanged: it is part of the
    draft's fingerprint, which must stay the same for a retry with the same idempotency key but another balance."""
    draft, quote = fitted
    hold_micro = max(free_micro // HOLDS_AT_ONCE, min(free_micro, SMALL_HOLD_MICRO)) - quote.bond_micro
    if hold_micro < quote.least_micro + quote.attempts_micro:  # it must wait for other jobs to free credits
        hold_micro = SMALL_HOLD_MICRO
    fuel = _fuel_bought(dataclasses.replace(draft, budget_micro=MicroCredits(hold_micro)), quote.offers)
    return dataclasses.replace(_cap_limits(draft, fuel=fuel), hold="shrunk") if fuel < draft.limits.fuel else draft


def usual_quorum(operators: int, what: str, fix: str | Fix) -> Proof:
    """Return a quorum of three of four, or three of three if there are only three operators. With fewer, raise
    CohortTooLarge, because only the user may decide to trust a single provider."""
    if operators >= SMALL_QUORUM.replicas:
        return QUORUM if operators >= QUORUM.replicas else SMALL_QUORUM
    limit = f"a quorum needs {SMALL_QUORUM.replicas}"
    who = "1 operator" if operators == 1 else f"{operators} operators"
    raise CohortTooLarge(
        f"only {who} could run {what}, which is too few for a quorum of independent providers",
        field="proof",
        limit=limit,
        fix=fix,
    )


def _is_pair_left(offers: Sequence[OfferLine], removed: Sequence[str]) -> bool:
    """Return whether only two operators remain because one or two providers left the released WebAssembly engine. Two
    colluders cannot force this by declaring their own engine: providers excluded for the released one do not count."""
    left = sum(line.startswith("rule engine ") and f" it runs {RELEASED_ENGINE}," not in line for line in removed)
    return 0 < left <= _operators(offers) == PAIR.replicas


def _enough(needed: int, offers: Sequence[OfferLine]) -> int:
    return enough_operators(needed, _operators(offers))


def enough_operators(needed: int, operators: int) -> int:
    """Return how many operators must be able to meet a default. The others leave the job's pool, so with a bare
    majority, colluders could double their share by offering more. With all, one operator could lower every default."""
    return max(needed, operators // 2 + 1, 3 * operators // 4)


def _operators(offers: Sequence[OfferLine]) -> int:
    return len({offer.operator for offer in offers})


def _covering(draft: Draft, offers: Sequence[OfferLine]) -> list[OfferLine]:
    limits = draft.limits
    return [one for one in offers if one.memory_bytes_max >= limits.memory_bytes and one.fuel_max >= limits.fuel]


def _drop_overpriced(draft: Draft, offers: Sequence[OfferLine]) -> list[OfferLine]:
    """Return the offers that the node will not exclude as too expensive for the draft's fuel."""
    mega_fuel = -(-draft.limits.fuel * draft.elements // MEGA_FUEL)

    def cost(offer: OfferLine) -> int:
        return offer.base_micro + offer.attempt_micro + offer.per_mega_fuel_micro * mega_fuel

    cost_max = dear_above({offer.operator: cost(offer) for offer in sorted(offers, key=cost)}.values())
    return [offer for offer in offers if cost(offer) <= cost_max]


def _fit_size(draft: Draft, offers: Sequence[OfferLine], operators: int) -> Draft:
    """Lower the draft to the largest limits that this many `operators` cover (or all, if there are fewer). Memory and
    fuel are chosen together, because an offer may be high in one and low in the other."""
    operators, sizes = min(operators, _operators(offers)), []
    by_fuel = sorted(offers, key=lambda offer: offer.fuel_max)
    for memory in {offer.memory_bytes_max for offer in offers}:
        fuels = sorted({one.operator: one.fuel_max for one in by_fuel if one.memory_bytes_max >= memory}.values())
        if len(fuels) >= operators:
            sizes.append((min(memory, draft.limits.memory_bytes), min(fuels[-operators], draft.limits.fuel)))
    memory, fuel = max(sizes, key=lambda size: (size[0] * size[1], size))
    return _cap_limits(draft, memory_bytes=memory, fuel=fuel)


def _fixed_cost(offer: OfferLine) -> int:
    """Return an offer's cost apart from fuel, from a quote for minimal fuel. A function may charge for time and
    bytes."""
    is_metered = offer.per_minute_micro or offer.per_mebibyte_micro
    return offer.most_micro - offer.per_mega_fuel_micro if is_metered else offer.base_micro


def _fuel_bought(draft: Draft, offers: Sequence[OfferLine]) -> int:
    """Return the fuel per run that the budget buys at the highest prices, rounded down to two significant digits."""
    fixed = max(map(_fixed_cost, offers)) + ROUNDS_MAX * max(offer.attempt_micro for offer in offers)
    rate = max(offer.per_mega_fuel_micro for offer in offers)
    if not rate:
        return AMOUNT_MAX
    fixed += (ROUNDS_MAX + 1) * -(-draft.demands.bond_micro // DAILY_FEE_SHARE)
    left = draft.budget_micro // method_of(draft.proof).places - fixed
    fuel = max(1, left // rate) * MEGA_FUEL // draft.elements
    step: int = 10 ** max(0, len(str(fuel)) - 2)
    return fuel - fuel % step


def _cap_limits(draft: Draft, **caps: int) -> Draft:
    """Cap the draft's default limits at the given values. Limits that the user set are unchanged."""
    lower = {name: min(amount, getattr(draft.limits, name)) for name, amount in caps.items() if name in draft.left_open}
    return dataclasses.replace(draft, limits=msgspec.structs.replace(draft.limits, **lower))
