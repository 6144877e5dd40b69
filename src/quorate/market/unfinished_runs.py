"""The price of runs whose job has no result (docs/adr/jobs.md). Nobody has voted on their use, so each member's word is
bounded by the time that has passed, and by the words of the others."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from heapq import nlargest

from quorate.market.pricing import Meter, Usage, attempt_pay, member_pay, middle
from quorate.model.agreement import Agreement
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.demands import Proof
from quorate.model.job import JobCore
from quorate.model.offer import Prices
from quorate.model.runs.run_use import RunUse
from quorate.model.units import NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

NO_USE = RunUse(0, 0)
FASTEST_WASM = 3
"""A tight loop uses about so many times the usual fuel in a millisecond."""
ARRAY_SLOTS_MAX = 64


def is_paid_by_use(core: JobCore) -> bool:
    """The other jobs hide their use from the provider or from the public, or pay only for what is checked."""
    tier = tier_of(core)
    is_hidden = tier.is_joint or tier.enclave or tier.step_ms
    return not (is_hidden or core.is_drawn_by_ledger or method_of(core.proof).is_proved)


def fuel_per_ms_max(core: JobCore) -> int:
    """The most fuel that an honest member bills for a millisecond, after it has rounded up."""
    program = core.program
    speed = max(1, core.resources.cpu_cores) if program.may_split or program.function else FASTEST_WASM
    rate = FUEL_PER_CPU_MS * speed * min(core.elements, ARRAY_SLOTS_MAX)
    return rate * 9 // 8 if program.has_fine_time else rate * 2


def within_time(use: RunUse, core: JobCore, elapsed_ms: int) -> RunUse:
    """As much of `use` as is possible in so much time, and within the limits of the job."""
    run_ms = max(0, min(use.run_ms, elapsed_ms, core.run_ms_most))
    return RunUse(min(use.fuel, core.fuel_most, run_ms * fuel_per_ms_max(core)), run_ms)


def within_others(
    uses: Mapping[NodeId, RunUse], ended: Collection[NodeId], rate: int, proof: Proof
) -> dict[NodeId, RunUse]:
    """Cuts each use to the middle of what the members allow. One whose run has `ended` by itself allows its own use,
    and none without a report. One that was stopped also allows `rate` for the time that the other has run longer:
    otherwise a requester would stop most members at once, and read the log of the last. Only the highest words
    count, one for each place, so a member that was replaced cannot lower the pay of its successor."""
    places = method_of(proof).width_at_start(1)
    whole = [uses.get(member, NO_USE) for member in ended]
    stopped = [use for member, use in uses.items() if member not in ended]

    def cut(own: RunUse) -> RunUse:
        allowed = whole + [RunUse(use.fuel + rate * max(0, own.run_ms - use.run_ms), own.run_ms) for use in stopped]
        fuel = middle(nlargest(places, (use.fuel for use in allowed)))
        run_ms = middle(nlargest(places, (use.run_ms for use in allowed)))
        return RunUse(min(own.fuel, fuel), min(own.run_ms, run_ms))

    return {member: cut(use) for member, use in uses.items()}


def use_pay(prices: Prices, use: RunUse, terms: Agreement, meter: Meter) -> int:
    """What a finished run with this use costs, and at least the attempt fee."""
    usage = Usage(use.fuel, min(-(-use.run_ms // 1000), meter.seconds_max), meter.input_bytes)
    earned = member_pay(prices, usage, terms.price_max_micro) if use.run_ms else 0
    return max(earned, attempt_pay(prices, terms.attempt_max_micro))
