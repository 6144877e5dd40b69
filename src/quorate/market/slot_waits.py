"""How long a job waits for busy providers, and which jobs must not prefer idle ones (docs/adr/jobs.md).

If a job replaced its waiting members, colluders that answer at once would end up with all of its places. So clients
sign a long wait, during which the requester's node replaces nobody for waiting. That wait is
`Timeouts.wait_ms`. Jobs from before protocol 14 express it as a long transfer timeout.
"""

from __future__ import annotations

from quorate.market.bonds import count_paid_days
from quorate.market.pricing import term_ms_least
from quorate.model.buying import FIRM
from quorate.model.demands import Proof, Timeouts
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.units import DAY_MS, ROUNDS_MAX, Millis
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of, uses_check

TRANSFER_MS = 300_000
"""The time for a transfer of small files, without any wait for a slot."""
SLOT_WAIT_MS = DAY_MS - 1
"""The default time for the wait and the transfer together, unless the network allows only less. If it is signed as the
transfer timeout, the missing millisecond lets a node distinguish it from a user's explicit timeout of one day."""
LONG_TIMEOUT_MS_MIN = 900_000
"""With a shorter transfer timeout and no `wait_ms`, a busy member is replaced instead of awaited."""
QUICK_START_MS = 60_000
"""For this long after its first assignments, a job replaces every member that drops out. Such a member has the same
effect on the odds as a provider that was already absent at the draw."""
LATE_SUBSTITUTES_MAX = 1
"""How many substitutes a vote can get after that time, in all of its rounds together."""
TERM_MARGIN_MS = 1_800_000
"""The part of the longest term that waiting leaves unused. It covers the settlement, clocks that differ, and the
somewhat longer timeouts of a jury."""


def keeps_waiting_members(timeouts: Timeouts) -> bool:
    """Return whether the members of a job with these timeouts keep their places while they wait for a slot."""
    return timeouts.wait_ms > 0 or timeouts.transfer_ms >= LONG_TIMEOUT_MS_MIN


def waits_for_sleepers(timeouts: Timeouts) -> bool:
    """Return whether a check may wait for a week. It does unless its user has asked for a shorter wait than usual."""
    return timeouts.until_start_ms >= SLOT_WAIT_MS


def compute_transfer_only_ms(timeouts: Timeouts) -> int:
    """Return the transfer timeout without the default wait for a slot, which it includes before protocol 14."""
    return TRANSFER_MS if timeouts.transfer_ms == SLOT_WAIT_MS else timeouts.transfer_ms


def compute_room_wait_ms(timeouts: Timeouts) -> int:
    """Return how long a provider lets a job wait for memory or storage.

    It then refuses, so that it can name the reason before the job times out.
    """
    return timeouts.until_start_ms * 4 // 5


def compute_late_refusal_ms(timeouts: Timeouts) -> int:
    """Return the time after which a refusal counts as the end of that wait. It allows for clock differences."""
    return timeouts.until_start_ms * 3 // 4


def may_prefer_idle_providers(core: JobCore) -> bool:
    """Return whether the draw of this job may favour providers that have free slots.

    That is allowed only if the result is not compared with another. A spot check runs as a one-provider job that
    excludes the first operator, so every job that excludes an operator counts as such a comparison.
    """
    return method_of(core.proof).places == 1 and core.call is None and not core.demands.shunned


def is_patient_vote(core: JobCore) -> bool:
    """Return whether the job's result is compared with another, and its members keep their places while they wait."""
    return keeps_waiting_members(core.timeouts) and not may_prefer_idle_providers(core)


def caps_substitutes(core: JobCore) -> bool:
    """Return whether the job is a vote that waits for members that are away, and so needs few substitutes.

    A preemptible job needs a substitute for each preemption. Jobs on secret shares, contract calls and juries get none.
    """
    is_firm = core.buy is None or core.buy.hold.kind == FIRM.kind
    has_spare_members = not (core.is_drawn_by_ledger or tier_of(core).is_joint)
    method = method_of(core.proof)
    is_vote = method.places > 1 and not method.may_reexecute and not uses_check(core.proof)
    return is_vote and is_firm and has_spare_members and keeps_waiting_members(core.timeouts)


def extend_transfer_ms(least: Timeouts, proof: Proof, genesis: Genesis, *, has_bond: bool) -> Millis:
    """Return the default transfer timeout of a job whose timeouts would be `least` if no provider were busy.

    Waiting must neither make the network refuse the job, nor raise the fee for a named bond, which is paid by the day.
    Such a bond also locks the members' stake for the whole term, during which they can back no other job with it. So it
    gets the shortest timeout that brings no substitutes.
    """
    runs = method_of(proof).runs_in_a_row(ROUNDS_MAX)
    term_ms = genesis.term_ms_max
    wait_ms = SLOT_WAIT_MS
    if has_bond:
        wait_ms = LONG_TIMEOUT_MS_MIN
        term_ms = min(term_ms, count_paid_days(least, proof) * DAY_MS)
    used_ms = least.match_ms + term_ms_least(least, runs, genesis.windows) + genesis.windows.cancel_ms
    spare_ms = (term_ms - used_ms - TERM_MARGIN_MS) // runs
    return Millis(max(least.transfer_ms, min(wait_ms, least.transfer_ms + spare_ms)))
