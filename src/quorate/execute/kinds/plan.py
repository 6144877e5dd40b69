"""Plans: computations, described as data, that three members run on secret shares. `execute/parties/` runs them."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from quorate.errors import BadPlan, ContradictoryOptions
from quorate.execute.engine import PURE, Task
from quorate.execute.kind import Guest, ProgramKind
from quorate.model.job import JobCore
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.program import Program
from quorate.model.serialization.codec import decode

HEAVY_FUEL = 10**8
"""A plan with this much fuel besides its rounds uses compiled kernels. A smaller one would end before they load."""


class PlanKind(ProgramKind):
    """A plan. It has no self-test, so that a provider without such jobs never loads numpy. If the first worker cannot
    load numpy or cannot jail itself, the provider withdraws this capability from its offer."""

    word = "plan"
    slot_group = "sessions"
    suffix = ".py"
    profiles = (PURE,)
    any_engine = True
    other_engines = "A plan computes with whole numbers, so its result is the same on every machine."

    def require_options(self, core: JobCore) -> None:
        program = core.program
        if "shares" not in core.privacy:
            raise ContradictoryOptions(
                "a plan can run only on secret shares, and this job does not request that privacy tier",
                field="privacy",
                fix="add --privacy shares",
            )
        for field, is_set in (
            ("arguments", core.arguments),
            ("dependencies", program.dependencies),
            ("tier", program.wasm_tier != "none"),
        ):
            if is_set:
                raise ContradictoryOptions(
                    "a plan does not support this option (a plan is the program of a job on secret shares)",
                    field=field,
                    fix="omit this option",
                )

    def how_to_offer(self, program: Program, offered: Collection[str]) -> tuple[str, str]:
        fix = "run pip install 'quorate[shares]' on the providers, and restart them"
        return "no provider computes on shares", fix

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        """Build the task, and check the plan and its cost here, because the requester's node is not trusted to."""
        from quorate.execute.parties.task import PartyTask
        from quorate.model.shares.mpc_owners import plan_in
        from quorate.mpc.plans.checker import check
        from quorate.mpc.plans.cost import FUEL_OF_ROUND, cost_of

        self.require_options(core)
        assert guest.trio is not None
        task = super().task(key, core, guest)
        task = msgspec.structs.replace(task, module=plan_in(core, task.module))
        plan = decode(task.module, Plan)
        cost = cost_of(check(plan))
        for field, needed, allowed in (
            ("fuel", cost.fuel, core.limits.fuel),
            ("memory_bytes", cost.memory_bytes, core.limits.memory_bytes),
            ("output_bytes", cost.result_bytes, core.limits.output_bytes),
        ):
            if needed > allowed:
                raise BadPlan(
                    f"the plan needs {needed}, which is more than the job's limit for this resource (a plan is the "
                    "program of a job on secret shares)",
                    field=field,
                    limit=str(allowed),
                    fix="omit this limit",
                )
        return PartyTask(
            **msgspec.structs.asdict(task),
            trio=guest.trio,
            transfer_ms=core.timeouts.transfer_ms,
            sent_bytes=cost.sent_bytes,
            fuel=cost.fuel,
            is_packed=plan.is_packed,
            is_heavy=cost.rounds > 0 and cost.fuel - FUEL_OF_ROUND * cost.rounds >= HEAVY_FUEL,
        )
