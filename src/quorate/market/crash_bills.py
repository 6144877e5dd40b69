"""Decides which jobs pay only for what a crashed run used, and how much extra time they get (docs/adr/jobs.md)."""

from __future__ import annotations

from quorate.execute.engine import REPEAT_TIME_FACTOR
from quorate.execute.kinds import kind_of
from quorate.market.bonds import paid_days
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.protocols import rules_among
from quorate.model.units import CLOCK_SKEW_MS_MAX, DAY_MS
from quorate.privacy.tiers import tier_of


def bills_crashes_by_use(core: JobCore, protocol: int) -> bool:
    """Return whether members repeat a crashed run of this job to find its bill.

    A padded job pays for all of its fuel in any case, and repeats would only show in its timing.
    """
    is_in_force = rules_among([protocol]).bills_crashes_by_use
    return is_in_force and kind_of(core.program).repeats_crashes and not tier_of(core).step_ms


def compute_repeat_ms(core: JobCore, protocol: int) -> int:
    """Return how much longer than its time limit a member may need for this job, because it repeats a crashed run."""
    return REPEAT_TIME_FACTOR * core.run_ms_most if bills_crashes_by_use(core, protocol) else 0


def extend_term_ms(term_ms: int, core: JobCore, protocol: int, runs: int, genesis: Genesis) -> int:
    """Return the agreement's term, extended for the repeats of `runs` runs as far as the ledger allows."""
    allowed_ms = min(genesis.term_ms_max, paid_days(core) * DAY_MS)  # The ledger holds a bond only that long.
    longest_ms = allowed_ms - core.timeouts.match_ms - CLOCK_SKEW_MS_MAX
    return max(term_ms, min(term_ms + runs * compute_repeat_ms(core, protocol), longest_ms))
