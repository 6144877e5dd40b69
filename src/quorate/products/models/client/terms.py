"""The terms on which the pieces of an input are bought, and the job draft for each piece. A *build* is a digest of a
model's files and code. A draft's `hold` is "named" if the user set its budget."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.errors import ContradictoryOptions
from quorate.model.demands import OTHER_BUILD
from quorate.model.units import DAY_MS
from quorate.products.models.client.tasks.plan import Piece, Plan

START_MS = 60_000  # the time allowed for a job to start, on top of its work
SLOWDOWN = 12
"""The factor by which a provider may be slower than the catalogue's figure. Local providers share a few cores."""


@dataclass(frozen=True, kw_only=True)
class Terms:
    """How a call of `Client.models` is bought. A long input is split into chunks, and each chunk is one job.

    Args:
        budget_micro: The maximum for all chunks together, including failed attempts, in micro-credits. Default: each
            job has its usual budget.
        key: An idempotency key: the same call with the same key buys only the chunks that are still missing.
        public: Do not encrypt the input, so that everyone on the network can read it. Default: False.
        limits: The limits of each job. Default: derived from the model and the input.
        piece_size: The maximum size of a chunk: seconds of audio, characters, or texts to embed. Default: the task's
            own.
        progress: Called with the number of finished chunks and the total number.
        drafted: Turns the builder of each job into a draft, so that you can add options: `lambda job:
            job.proof("spot").build()`.
    """

    budget_micro: int | None = None
    key: str = ""
    public: bool = False
    limits: AskedLimits = field(default_factory=AskedLimits)
    piece_size: int | None = None
    progress: Callable[[int, int], None] | None = None
    drafted: Callable[[Builder], Draft] | None = None


def cpu_ms_of(plan: Plan, piece: Piece) -> int:
    return round(plan.model.cpu_ms_per_unit * piece.units)


def run_ms_of(plan: Plan, piece: Piece) -> int:
    """Return a piece's time limit. It is at least the audio's length, as no more seconds than the limit are billed."""
    return min(DAY_MS, max(piece.sound_ms, START_MS + SLOWDOWN * cpu_ms_of(plan, piece)))


def draft_of(plan: Plan, piece: Piece, terms: Terms, budget_micro: int | None = None) -> Draft:
    usual = {
        "memory_bytes": plan.model.call_memory_bytes,
        "run_ms": run_ms_of(plan, piece),
        "output_bytes": piece.output_bytes,
    }
    builder = Builder().function(plan.model.name, *plan.arguments, data=piece.read(), public=terms.public)
    builder.everyday(AskedLimits(**usual | terms.limits.named)).media(output=plan.media_type)
    if budget_micro is not None:
        builder.budget(budget_micro)
    draft = replace((terms.drafted or Builder.build)(builder), needs_catalogue_build=True)
    if plan.new_argument and OTHER_BUILD in draft.demands.allow:
        raise ContradictoryOptions(
            f"another build of {plan.model.name} may not support the argument {plan.new_argument}",
            field="allow",
            fix=f"omit --allow {OTHER_BUILD}, and choose providers of your release with --operators",
        )
    if draft.hold == "named":
        return draft
    return replace(draft, budget_micro=AskedLimits(fuel=draft.limits.fuel).budget_micro(draft.limits.fuel))
