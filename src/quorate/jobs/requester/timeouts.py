"""The clocks of a job: one for each phase (match, transfer, run, verify), and shorter limits for the answers of peers.

Each job sets its own phase clocks. The limits for peers are the same for all jobs.
"""

from __future__ import annotations

from quorate.jobs.large_files import estimate_sealing_ms
from quorate.jobs.requester.state import JobState, Slot
from quorate.ledger.large_results import is_large
from quorate.model.units import HOUR_MS, Millis

PROBE_MS = 2_000
"""How often an unanswered message is sent again."""
PROBES_WITHOUT_WORDS = 4
"""After a member has acknowledged, this many of every five probes send nothing and only check its clocks. A member that
comes back is told again at once."""
SILENCE_MS = 5_000
"""A peer that sends nothing for this long loses its places. It should send a sign of life every second."""
QUIET_MS = 3_000
"""After three missing signs of life a member is shown as silent, and a round with enough commitments does not wait for
it."""
RETURN_MS = 20_000
"""A provider that died has started again by then, also on a busy machine. A job waits so long for a member that nobody
can replace."""
RUN_GRACE_MS = 3_000
"""Extra time after the run limit for sealing and saving. A member that started counts as silent after it."""
PATIENCE_MS = 3_000
"""How long a round waits at least for its last members, once enough of the others have committed."""
OPEN_GRACE_MS = 1_000
"""How long the node waits for the remaining openings after the outcome is decided, so that their members are paid."""
JOINT_PATIENCE_MS = 10_000
"""Where members compute together, the last one gets so long for its result. One of the others may have given a
wrong share, which only the client can see."""
OPEN_MS = 10_000
"""How long a committed member may take to open."""
STOP_MS = 10_000
"""How long members may take to confirm that the guest is stopped."""
STOP_PROBE_MS = 400
"""How often an order to stop is sent again."""
STOP_SILENCE_MS = 1_500
"""A member that sends nothing for this long after an order to stop is not waited for. If its guest still runs, its next
heartbeat gets the order again."""
METER_TOLERANCE_MS = 1_000
"""How much longer than this node a member may have measured a call."""

ADVICE = {
    "MatchTimeout": "raise match_ms; quorate quote --details shows who could run it",
    "TransferTimeout": "raise transfer_ms",
    "RunTimeout": "raise run_ms",
    "VerifyTimeout": "raise verify_ms",
    "ProofTooLong": "prove a shorter run, or choose --proof quorum",
    "JobFailed": "quorate explain shows why",
    "SessionFailed": "run it again; quorate shares blame shows who lied",
    "JobStopped": "let the program call quorate.save, or use --buy now",
    "JobRejected": "quorate explain shows who said what",
}
"""What a requester can do about a job that ended without a result."""


def phase_deadline(state: JobState) -> Millis:
    """When the clock of the present phase runs out: match, transfer, run or verify."""
    clocks = state.value.core.timeouts
    if state.stage in ("matching", "escrow"):
        return Millis((state.moved_ms or state.submitted_ms) + clocks.match_ms)
    if state.stage == "wraps":
        return Millis(state.escrow_ms + clocks.transfer_ms)
    if state.stage == "round":
        return _round_deadline(state)
    if state.stage == "delivering" and state.settlement and any(is_large(one.opening) for one in state.current.slots):
        return Millis(state.stage_ms + max(clocks.verify_ms, HOUR_MS))  # it is paid for, and the ledger lends it
    if state.stage in ("opening", "delivering", "collecting"):
        return Millis(state.stage_ms + clocks.verify_ms)
    if state.stage == "stopping":
        return Millis(state.stage_ms + STOP_MS)
    return Millis(1 << 62)


def _round_deadline(state: JobState) -> Millis:
    """The transfer clock until every place has started, counted from the last assignment; then the run clock of the
    last to start."""
    live = state.current.live
    waiting = [slot.assigned_ms for slot in live if not slot.started_ms]
    if waiting and state.terms.is_joint:
        # A liar can keep the last member greeting. That member's own clock began only when it had its part.
        waiting.append(state.current.enough_ms)
    if waiting:
        return Millis(max(waiting) + state.value.core.timeouts.transfer_ms)
    last = max((slot.started_ms for slot in live), default=state.stage_ms)
    return Millis(last + state.value.core.timeouts.run_ms + state.value.core.timeouts.prove_ms + 2 * RUN_GRACE_MS)


def work_ends(state: JobState, slot: Slot) -> int:
    """When a member that has started must have committed, but for the grace."""
    core = state.value.core
    return slot.started_ms + core.run_ms_most + core.timeouts.prove_ms + estimate_sealing_ms(core.limits.output_bytes)


def opening_ends(state: JobState) -> int:
    """When the round goes on without the openings that are missing. A proof has to be fetched and checked, so it gets
    most of the verify clock. So does a round that is paid for, because no other can follow."""
    is_patient = state.settlement is not None or any(slot.unchecked for slot in state.current.slots)
    return state.current.closed_ms + max(OPEN_MS, state.terms.timeouts.verify_ms * 3 // 4 if is_patient else 0)


def patience_ends(state: JobState) -> Millis:
    """When the present round closes without the members that have not committed. Once enough members have committed,
    the others get as much time again as the round has taken, so that a machine half as fast is in time. Until then the
    round has no such end."""
    enough_ms = state.current.enough_ms
    if not enough_ms:
        return Millis(1 << 62)
    if state.terms.is_joint:  # one that has committed may be holding up the last one, whose share the owner then needs
        return _round_deadline(state)
    patience_ms = max(PATIENCE_MS, enough_ms - state.stage_ms)
    return Millis(min(enough_ms + patience_ms, _round_deadline(state)))


def overstates_time(slot: Slot) -> bool:
    """Whether the member claims more seconds than have passed here since it was asked. Its own word about its start
    does not count."""
    passed_ms = (slot.committed_ms or slot.opened_ms) - slot.asked_ms
    return slot.opening is not None and 1000 * (slot.opening.body.seconds - 1) > max(0, passed_ms) + METER_TOLERANCE_MS


def open_grace_ms(state: JobState) -> int:
    """After a session the node waits longer, because each opening names a log that may show who lied."""
    return min(SILENCE_MS, state.terms.timeouts.verify_ms // 2) if state.terms.is_joint else OPEN_GRACE_MS


def running_clock(state: JobState) -> str:
    """Which phase clock is running, in one word."""
    if state.stage in ("matching", "escrow"):
        return "match"
    if state.stage == "wraps":
        return "transfer"
    if state.stage == "here":
        return "run"
    if state.stage == "round":
        return "transfer" if any(not slot.started_ms for slot in state.current.live) else "run"
    return "verify" if state.stage in ("opening", "delivering", "collecting") else "none"
