"""A job's timeouts: one for each phase (match, transfer, run, verify), and shorter ones for the responses of peers.

Each job sets its own phase timeouts. The timeouts for peers are the same for all jobs. A `Slot` is a provider's record
in a round. If the job allows a wait (`keeps_waiting_members`), a busy provider keeps its place while it waits.
"""

from __future__ import annotations

from quorate.jobs.decoded_bodies import find_funding_protocol
from quorate.jobs.large_files import estimate_sealing_ms
from quorate.jobs.requester.state import JobState, Slot
from quorate.ledger.escrows.result_parts import is_large
from quorate.market.crash_bills import compute_repeat_ms
from quorate.market.slot_waits import (
    TRANSFER_MS,
    compute_late_refusal_ms,
    compute_transfer_only_ms,
    keeps_waiting_members,
    waits_for_sleepers,
)
from quorate.model.units import HOUR_MS, Millis
from quorate.verify.methods import method_of

PROBE_MS = 2_000
"""How often an unanswered message is sent again."""
SKIPPED_RESENDS = 4
"""While a member that has acknowledged the job is working, the node skips this many resends between two real ones, and
only checks the timeouts. A member that comes back online gets the message again at once."""
SILENCE_MS = 5_000
"""A peer that sends nothing for this long is dropped from its rounds. It should send a heartbeat every second."""
QUIET_MS = 3_000
"""After three missed heartbeats a member is shown as silent, and a round with enough commitments does not wait for
it."""
RETURN_MS = 20_000
"""The time in which a crashed provider restarts, even on a busy machine. A job waits this long for a member that has no
substitute."""
RUN_GRACE_MS = 3_000
"""Extra time after the run limit to encrypt and save the result. A member that has not committed by then is dropped."""
PATIENCE_MS = 3_000
"""The minimum time that a round waits for its last members, once enough of the others have committed."""
OPEN_GRACE_MS = 1_000
"""How long the node waits for the remaining reveals after the outcome is decided, so that their members are paid."""
LAST_RESULT_MS = 10_000
"""How long a check or a job on secret shares waits for the last member's result. The client needs it if one of the
others has delivered a false share or an unreadable copy, which only the client can detect."""
OPEN_MS = 10_000
"""How long a committed member may take to reveal its claim, from the moment at which the RoundClose is sent."""
STOP_MS = 10_000
"""How long members may take to confirm that the program has stopped."""
STOP_PROBE_MS = 400
"""How often an order to stop is sent again."""
STOP_SILENCE_MS = 1_500
"""The node stops waiting for a member that is silent this long after an order to stop. If that member still runs the
job, the node responds to its next heartbeat with the order again."""
CHECK_MARGIN_MS = 60_000
"""A check gives up this long before its agreement ends, so that its members can still be stopped and paid."""
HASTY_FACTOR = 10
HASTY_RUN_MS_MIN = 10_000
"""A commitment is *hasty* if another member's run took at least this long, and `HASTY_FACTOR` times as long."""
METER_TOLERANCE_MS = 1_000
"""By how much the running time that a member bills may exceed the time that this node has measured."""

LEDGER_FIX = "start or reconnect the sequencer, or the validators that quorate ledger status shows as missing"
"""The advice for a job whose ledger has stopped, where a longer timeout would not help."""
WAIT_FIX = "increase --wait-seconds (wait_ms), or submit the job again when providers are free"
"""The advice for a job that has used up its wait for a slot."""
SLEEPERS_FIX = "submit the job again when they are back, or name the others with --operators (for two: --replication 2)"
NAMED_MAX = 4
"""The maximum number of providers that a timeout message lists by name."""

ADVICE = {
    "MatchTimeout": (
        "increase --match-seconds (match_ms); quorate quote --details shows which providers could run the job"
    ),
    "TransferTimeout": "increase --transfer-seconds (transfer_ms), or submit the job again when providers are free",
    "RunTimeout": "increase --run-seconds (run_ms)",
    "VerifyTimeout": "increase --verify-seconds (verify_ms)",
    "ProofTooLong": "prove a shorter run, or choose --proof confirm",
    "JobFailed": "run quorate explain to see why",
    "SessionFailed": "run the job again; quorate shares blame shows who lied",
    "JobStopped": "let the program call quorate.save, or use --buy now",
    "JobRejected": "run quorate explain to see how each provider responded",
}
"""Advice for the requester of a job that ended without a result, by the name of the error."""


def phase_deadline(state: JobState) -> Millis:
    """Return when the job's current phase (match, transfer, run or verify) times out. A stage without a timeout gets a
    time in the far future.

    The time is in Unix milliseconds on the node's clock.
    """
    timeouts = state.value.core.timeouts
    if state.stage in ("matching", "escrow"):
        return Millis((state.moved_ms or state.submitted_ms) + timeouts.match_ms)
    if state.stage == "wraps":
        # The client encrypts the input key ("wraps") without waiting for busy providers. If their wait counted here, a
        # client that has exited would leave its credits reserved that long.
        keys_ms = timeouts.transfer_ms if state.terms.is_joint else compute_transfer_only_ms(timeouts)
        return Millis(state.escrow_ms + keys_ms)
    if state.stage == "round":
        return _compute_check_deadline(state) if state.check else _compute_round_deadline(state)
    if state.stage == "delivering" and state.settlement and any(is_large(slot.opening) for slot in state.current.slots):
        # the large result is paid for, so allow time to fetch it from the ledger
        return Millis(state.stage_ms + max(timeouts.verify_ms, HOUR_MS))
    if state.stage in ("opening", "delivering", "collecting"):
        return Millis(state.stage_ms + timeouts.verify_ms)
    if state.stage == "stopping":
        return Millis(state.stage_ms + STOP_MS)
    return Millis(1 << 62)


def _compute_check_deadline(state: JobState) -> Millis:
    """Return when a check gives up: before its agreement ends or, if its user has limited the wait, once nobody has
    worked on it for that long."""
    terms = state.terms
    last_ms = terms.settle_by_ms - CHECK_MARGIN_MS
    if waits_for_sleepers(terms.timeouts):
        return Millis(last_ms)
    started = (slot for slot in state.current.slots if slot.started_ms and not slot.away_ms)
    worked_ms = max(
        (slot.committed_ms or compute_commit_deadline(state, slot) + OPEN_MS for slot in started), default=0
    )
    return Millis(min(last_ms, max(state.stage_ms, worked_ms) + terms.timeouts.until_start_ms))


def _compute_round_deadline(state: JobState) -> Millis:
    """Return when the job's current round times out, in Unix milliseconds on the node's clock.

    Until every provider has started, wait and transfer count from the last assignment. Then the run timeout counts
    from the last start. If the job allows a wait, the providers that have started may finish their runs even after
    it has ended, if they are enough for a result. A provider that is away is awaited like one that has not started.
    """
    timeouts = state.value.core.timeouts
    live = state.current.live
    starts = [slot.started_ms + _compute_repeat_ms(state, slot) for slot in live if slot.started_ms]
    run_end_ms = max(starts, default=state.stage_ms) + timeouts.run_ms + timeouts.prove_ms + 2 * RUN_GRACE_MS
    waiting = [slot.assigned_ms for slot in live if not slot.started_ms or (slot.commit and slot.away_ms)]
    if not waiting:
        return Millis(run_end_ms)
    if state.terms.is_joint:
        # In a job on secret shares, a dishonest member can commit and then stall the last member's handshake. That
        # member's own timeout starts only once it has its input, so also count from when the others committed.
        return Millis(max(*waiting, state.current.enough_ms) + timeouts.transfer_ms)
    transfer_end_ms = max(waiting) + timeouts.until_start_ms
    if keeps_waiting_members(timeouts) and len(starts) >= method_of(state.terms.proof).needed(state.current.width):
        transfer_end_ms = max(transfer_end_ms, run_end_ms)
    if any(slot.away_ms for slot in live):
        # Any later, the members that have committed could have the ledger pay them, and be away when the result is due.
        first_ms = min((slot.committed_ms for slot in live if slot.commit), default=transfer_end_ms)
        transfer_end_ms = min(transfer_end_ms, first_ms + timeouts.until_commit_ms)
    return Millis(transfer_end_ms)


def is_wait_ending(state: JobState, slot: Slot, now: Millis) -> bool:
    """Return whether the provider in `slot` has used most of the job's wait without starting.

    At that point a provider whose memory or storage is still full refuses the job. Such a refusal is caused by load, so
    the caller assigns no substitute. `now` is the node's time in Unix milliseconds.
    """
    timeouts = state.value.core.timeouts
    if slot.started_ms or state.terms.is_joint or not keeps_waiting_members(timeouts):
        return False
    return now >= (slot.asked_ms or slot.assigned_ms) + compute_late_refusal_ms(timeouts)


def _compute_repeat_ms(state: JobState, slot: Slot) -> int:
    """Return the extra ms that the provider in `slot` gets to rerun a crashed program and measure its fuel."""
    if not slot.is_repeating or state.escrow is None:
        return 0
    return compute_repeat_ms(state.value.core, find_funding_protocol(state.escrow))


def compute_commit_deadline(state: JobState, slot: Slot) -> int:
    """Return by when the provider in `slot`, which has started the job, must have sent the hash of its result.

    The time is in Unix milliseconds, and does not include the grace period.
    """
    core = state.value.core
    run_ms = core.run_ms_most + _compute_repeat_ms(state, slot)
    return slot.started_ms + run_ms + core.timeouts.prove_ms + estimate_sealing_ms(core.limits.output_bytes)


def compute_reveal_deadline(state: JobState) -> int:
    """Return when the job stops waiting for its providers to reveal their votes, in Unix milliseconds.

    The wait grows to three quarters of the verify timeout if a proof must still be fetched and verified, or if the
    ledger has already paid for the round, so that no other round can follow.
    """
    is_patient = state.settlement is not None or any(slot.unchecked for slot in state.current.slots)
    return state.current.closed_ms + max(OPEN_MS, state.terms.timeouts.verify_ms * 3 // 4 if is_patient else 0)


def compute_wait_deadline(state: JobState) -> Millis:
    """Return when the job's round continues without the providers that have not committed to a result.

    Once enough providers have committed, the others get as much time again as the round has taken, so that a machine
    half as fast is in time. That extension is capped if the round may have spent long waiting for free workers. Until
    enough have committed, return a time in the far future. Times are Unix milliseconds on the node's clock.
    """
    enough_ms = state.current.enough_ms
    if not enough_ms:
        return Millis(1 << 62)
    if state.terms.is_joint:  # a dishonest member may be stalling the last one, whose share the owner then needs
        return _compute_round_deadline(state)
    patience_ms = max(PATIENCE_MS, enough_ms - state.stage_ms)
    if keeps_waiting_members(state.value.core.timeouts):
        if needs_every_vote(state):
            return _compute_round_deadline(state)
        patience_ms = min(patience_ms, _cap_patience_ms(state))
    return Millis(min(enough_ms + patience_ms, _compute_round_deadline(state)))


def needs_every_vote(state: JobState) -> bool:
    """Return whether the round must wait for every member: in a jury, after another round, or beside a suspect member.

    If a round closes with just enough votes, one false vote leaves it without a quorum, and the honest runs are lost.
    In these cases a dishonest provider is likely. After a jury's round, no other follows.
    """
    return state.value.core.disputes is not None or len(state.rounds) > 1 or _depends_on_hasty_votes(state)


def _depends_on_hasty_votes(state: JobState) -> bool:
    """Return whether the round has enough commitments only because some came too soon for the job to have been run,
    and whether its other members would be enough without those."""
    live = state.current.live
    longest_ms = measure_longest_run_ms(state)
    if longest_ms < HASTY_RUN_MS_MIN:
        return False
    careful = [
        slot for slot in live if not slot.commit or HASTY_FACTOR * (slot.committed_ms - slot.asked_ms) > longest_ms
    ]
    needed = method_of(state.terms.proof).needed(state.current.width)
    return sum(slot.commit is not None for slot in careful) < needed <= len(careful)


def measure_longest_run_ms(state: JobState) -> int:
    """Return how long the slowest finished run of the current round took, or 0 if none has finished."""
    return max((slot.committed_ms - slot.started_ms for slot in state.current.live if slot.commit), default=0)


def _cap_patience_ms(state: JobState) -> int:
    """Return the longest time that a round with enough commitments grants its other members.

    One that is running gets as long as the slowest finished run took, and the time for a transfer. One that has not
    started gets only what is left of the time for its transfer, because after that it is probably waiting for a slot.
    """
    late = [slot for slot in state.current.live if slot.commit is None]
    if any(slot.started_ms for slot in late):
        return TRANSFER_MS + measure_longest_run_ms(state)
    assigned_ms = max((slot.assigned_ms for slot in late), default=state.current.enough_ms)
    return max(0, assigned_ms + TRANSFER_MS - state.current.enough_ms)


def overstates_time(slot: Slot) -> bool:
    """Return whether the provider in `slot` claims more seconds of running time than this node has measured since it
    assigned the job.

    The provider's own report of its start does not count.
    """
    passed_ms = (slot.committed_ms or slot.opened_ms) - slot.asked_ms
    return slot.opening is not None and 1000 * (slot.opening.body.seconds - 1) > max(0, passed_ms) + METER_TOLERANCE_MS


def compute_reveal_grace_ms(state: JobState) -> int:
    """Return for how many milliseconds the job waits for its remaining providers' votes once the outcome is certain.

    A job on secret shares waits longer, because each reveal identifies a log that may expose a cheating operator.
    """
    return min(SILENCE_MS, state.terms.timeouts.verify_ms // 2) if state.terms.is_joint else OPEN_GRACE_MS


def describe_awaited(state: JobState) -> str:
    """Return the party that the job is waiting for, and what it must do, as the end of "timed out waiting for ...".

    A fix follows if increasing the timeout, which is the usual `ADVICE`, would not help.
    """
    if state.stage == "escrow":
        return f"the ledger to open its escrow; fix: {LEDGER_FIX}"
    if state.stage == "wraps":
        fix = "submit the job again, and keep the client running until the job is accepted"
        return f"the client that submitted it to send the key of its input; fix: {fix}"
    live = state.current.live
    if state.stage == "round" and state.check and state.check.lacks_credits:
        return "free credits for a further run; fix: submit the job again when you have more credits"
    if state.stage == "round" and state.check and state.check.awaited:
        return f"operators to come back online ({', '.join(state.check.awaited)}); fix: {SLEEPERS_FIX}"
    if state.stage == "round" and (away := [slot for slot in live if slot.away_ms]):
        return f"{_name_providers(state, away)} to come back online; fix: submit the job again"
    if state.stage == "round" and (unstarted := [slot for slot in live if not slot.started_ms]):
        awaited = f"{_name_providers(state, unstarted)} to fetch its input, get a free slot and start the program"
        return f"{awaited}; fix: {WAIT_FIX}" if state.value.core.timeouts.wait_ms else awaited
    if state.stage == "round":
        return f"{_name_providers(state, [slot for slot in live if not slot.commit])} to finish running it"
    if state.stage == "opening":
        return f"{_name_providers(state, [slot for slot in live if not slot.opening])} to reveal a valid vote"
    delivered = {arrival.member for arrival in state.arrivals if arrival.stored}
    return f"{_name_providers(state, [slot for slot in live if slot.member not in delivered])} to deliver the result"


def _name_providers(state: JobState, slots: list[Slot]) -> str:
    """Return the providers in `slots` by short id and operator, such as "provider 3fa41b2c of north"."""
    if not slots:
        return "the providers"
    operators = {entry.provider: f" of {entry.operator}" for entry in state.roster.entries} if state.roster else {}
    names = [slot.member.hex()[:8] + operators.get(slot.member, "") for slot in slots[:NAMED_MAX]]
    more = f" and {len(slots) - NAMED_MAX} more" if len(slots) > NAMED_MAX else ""
    return f"{'provider' if len(slots) == 1 else 'providers'} {', '.join(names)}{more}"


def name_running_timeout(state: JobState) -> str:
    """Return which of the job's timeouts applies now: "match", "transfer", "run", "verify" or "none"."""
    if state.stage in ("matching", "escrow"):
        return "match"
    if state.stage == "wraps":
        return "transfer"
    if state.stage == "here":
        return "run"
    if state.stage == "round" and state.check:
        return "run" if any(slot.started_ms and not slot.commit for slot in state.current.live) else "transfer"
    if state.stage == "round":
        return "transfer" if any(slot.away_ms or not slot.started_ms for slot in state.current.live) else "run"
    return "verify" if state.stage in ("opening", "delivering", "collecting") else "none"
