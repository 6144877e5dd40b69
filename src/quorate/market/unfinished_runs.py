"""Prices the runs of a job without a result (docs/adr/jobs.md). No vote has confirmed their resource use, so each
member's report is capped by the elapsed time and by the other members' reports."""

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
"""A tight WebAssembly loop uses about this multiple of the usual fuel per millisecond (`FUEL_PER_CPU_MS`)."""
ARRAY_SLOTS_MAX = 64


def is_paid_by_use(core: JobCore) -> bool:
    """Return whether the job's unfinished runs are paid by their resource use. They are not if the job hides its use
    from the provider or the public, or pays only for checked results (contract calls, juries and proved runs)."""
    tier = tier_of(core)
    is_hidden = tier.is_joint or tier.enclave or tier.step_ms
    return not (is_hidden or core.is_drawn_by_ledger or method_of(core.proof).is_proved)


def fuel_per_ms_max(core: JobCore) -> int:
    """Return the most fuel that an honest member can bill for a millisecond, allowing for rounding up."""
    program = core.program
    speed = max(1, core.resources.cpu_cores) if program.may_split or program.function else FASTEST_WASM
    rate = FUEL_PER_CPU_MS * speed * min(core.elements, ARRAY_SLOTS_MAX)
    return rate * 9 // 8 if program.has_fine_time else rate * 2


def within_time(use: RunUse, core: JobCore, elapsed_ms: int) -> RunUse:
    """Return `use`, capped at what is possible in `elapsed_ms` and at the job's limits."""
    run_ms = max(0, min(use.run_ms, elapsed_ms, core.run_ms_most))
    return RunUse(min(use.fuel, core.fuel_most, run_ms * fuel_per_ms_max(core)), run_ms)


def within_others(
    uses: Mapping[NodeId, RunUse], ended: Collection[NodeId], rate: int, proof: Proof
) -> dict[NodeId, RunUse]:
    """Return each member's reported use, capped at the median of the limits that all members' reports imply.

    A member whose run `ended` by itself implies its own use, or 0 without a report. A member that was stopped implies
    its own use plus `rate` fuel for each millisecond that the capped member ran longer. Otherwise a requester could
    stop most members at once, so that their low use caps the last one's pay, and read its log almost for free. Only the
    highest limits count, one for each position, so that a replaced member cannot lower the pay of its successor.
    """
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
    """Return the pay for an unfinished run: the price of a finished run with this use, but at least the attempt fee."""
    usage = Usage(use.fuel, min(-(-use.run_ms // 1000), meter.seconds_max), meter.input_bytes)
    earned = member_pay(prices, usage, terms.price_max_micro) if use.run_ms else 0
    return max(earned, attempt_pay(prices, terms.attempt_max_micro))
