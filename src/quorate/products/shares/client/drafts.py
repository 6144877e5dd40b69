"""Builds the draft of a job on secret shares. Each submission of the draft splits the input into new shares."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, TypedDict, Unpack

import msgspec
from numpy.typing import NDArray

from quorate.client.draft import Draft, ResourceLimits
from quorate.client.drafting.builder import NO_DEMANDS, Builder
from quorate.crypto.digests import blob_digest
from quorate.crypto.sealing import sealed_bytes
from quorate.errors import InvalidField, TooLarge
from quorate.model.demands import operators_named
from quorate.model.job import DEFAULT_LIMITS, INPUT_BYTES_MAX, PARTS
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.program import Program
from quorate.model.serialization.codec import encode
from quorate.mpc.plans.arrays import require_inputs
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import PlanCost, cost_of, estimate_run_ms
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket
from quorate.privacy.tier import PlanInputs
from quorate.privacy.tiers import tier_named


class PlanOptions(TypedDict, total=False):
    """The job options of `qs.program`, which explains them. None means the default."""

    operators: str | Sequence[str] | None
    budget_micro: int | None
    run_ms: int | None
    regions: Sequence[str]
    allow: Sequence[str]
    no_ray: bool
    timeouts: dict[str, int]
    resources: dict[str, int]
    name: str
    listed_name: str
    labels: Mapping[str, str]


def memory_limit_for(cost: PlanCost) -> int:
    return max(cost.memory_bytes, DEFAULT_LIMITS.memory_bytes)


def fuel_limit_for(cost: PlanCost) -> int:
    return bucket(cost.fuel, FUEL_BUCKET_MIN)


def draft_of(plan: Plan, arrays: Sequence[NDArray[Any]], finish: bytes = b"", **options: Unpack[PlanOptions]) -> Draft:
    """Return the job's draft. `finish` encodes the steps that the client runs on the plan's outputs. Raises UserError
    for an invalid plan or option, or arrays that do not match the plan."""
    draft = plan_draft(plan, encode(plan), **options)
    require_inputs(plan, arrays)
    given = PlanInputs(draft.module, tuple(array.astype("<i8", copy=False).tobytes() for array in arrays))
    return replace(draft, input=msgspec.msgpack.encode(given), finish=finish)


def plan_draft(plan: Plan, code: bytes, **options: Unpack[PlanOptions]) -> Draft:
    """Return a draft without its input. `code` is the job's program: the encoded plan, or a value that contains it. Its
    three operators must be from different neighbourhoods (groups of related operators)."""
    if unknown := options.keys() - PlanOptions.__optional_keys__:
        limit = ", ".join(sorted(PlanOptions.__optional_keys__))
        raise InvalidField(
            f"there is no option named {min(unknown)}",
            field=min(unknown),
            limit=limit,
            fix="use one of the listed options",
        )
    operators = operators_named(options.get("operators") or ())
    if 0 < len(operators) < PARTS:
        limit, fix = (
            f"at least {PARTS}, from different neighbourhoods",
            "choose more operators from quorate network members",
        )
        raise InvalidField(
            f"a job on secret shares needs {PARTS} operators, but you listed {len(operators)}",
            field="operators",
            limit=limit,
            fix=fix,
        )
    cost, tier = cost_of(check(plan)), tier_named("private", ("shares",))
    if (size := sealed_bytes(cost.part_bytes)) > INPUT_BYTES_MAX:
        limit, fix = f"{INPUT_BYTES_MAX:,} bytes", "use fewer rows or columns"
        raise TooLarge(
            f"the shares for one operator take {size:,} bytes, which is too large for the input of a job",
            field="input",
            limit=limit,
            fix=fix,
        )
    if (run_ms := options.get("run_ms")) is None:
        run_ms = estimate_run_ms(cost)
    limits = ResourceLimits(
        memory_bytes=memory_limit_for(cost),
        fuel=fuel_limit_for(cost),
        run_ms=run_ms,
        output_bytes=max(cost.result_bytes, DEFAULT_LIMITS.output_bytes),
    )
    builder = (
        Builder()
        .program(Program("plan", blob_digest(code), len(code), "pure", plan.entry, "none", (), ()), code)
        .private_input(b"")
        .with_ownership_proof()
        .privacy(*tier.privacy)
        .proof("quorum", threshold=tier.results)
        .replication(PARTS)
        .limits(limits)
        .name(options.get("listed_name", ""))
        .labels(**options.get("labels", {}))
        .timeouts(**options.get("timeouts", {}))
        .resources(**options.get("resources", {}))
        .regions(*options.get("regions", ()))
        .demands(msgspec.structs.replace(NO_DEMANDS, operators=operators, allow=tuple(options.get("allow", ()))))
    )
    if options.get("no_ray"):
        builder.no_ray()
    if (budget := options.get("budget_micro")) is not None:
        builder.budget(budget)
    return replace(builder.build(), name=options.get("name", ""))
