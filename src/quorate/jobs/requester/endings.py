"""Handles the ways in which a job ends: delivery, rejection, failure, timeout or cancellation. Each leads to one
settlement.

    result accepted and delivered ──▶ Settle        no agreed result and no rounds left ──▶ Settle
    everything else with an open escrow ──▶ Cancel (rule R6 of docs/spec/protocol.md)

A job is reported as ended only after its reachable providers have confirmed that its program has stopped. If this node
was offline while they had the ledger pay them, it still requests the result from them, as long as the timeouts allow. A
`Slot` is a provider's record in a round, and an `Arrival` its delivery. A job on secret shares `is_joint`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

import msgspec

from quorate.errors import cause_and_fix
from quorate.jobs.events import Received, Settled, TransactionRefused
from quorate.jobs.ledger_refusals import describe_refusal
from quorate.jobs.requester import vouchers
from quorate.jobs.requester.check_state import record_tally
from quorate.jobs.requester.state import (
    GOODBYE,
    Arrival,
    JobState,
    JobStep,
    Round,
    Slot,
    Stored,
    find_slot,
    note,
    replace,
    restart_retry_timers,
)
from quorate.jobs.requester.statements import (
    build_cancel_order,
    build_delivery_ack,
    collect_reveals,
    list_own_statements,
)
from quorate.jobs.requester.timeouts import (
    LAST_RESULT_MS,
    STOP_SILENCE_MS,
    describe_awaited,
    name_running_timeout,
    phase_deadline,
)
from quorate.ledger.escrows.result_parts import is_large
from quorate.ledger.escrows.use_reports import CUT_NOTE
from quorate.model.assignment import CancelAck
from quorate.model.effects import Bill, Effect, Fetch, Post, Send
from quorate.model.market.preemption import CAUSES, STOPPED_UNSAVED, Stopping
from quorate.model.network import Checkpoint
from quorate.model.outcome import Ending
from quorate.model.protocols import rules_among
from quorate.model.responses.views import DISAGREE
from quorate.model.runs.trap import LATE, RunStatus
from quorate.model.runs.workspace import SCRATCH_DEPTH_MAX, SCRATCH_ENTRIES_MAX
from quorate.model.serialization.codec import decode
from quorate.model.settlement import CallSettled, Settlement
from quorate.model.transaction import Cancel, CloseForced, Settle
from quorate.model.units import MIB, Millis, NodeId
from quorate.model.verdict import Verdict
from quorate.verify.methods import method_of
from quorate.verify.verdicts import build_verdict, count_openings, vote_of

CANCELLED = "cancelled by the requester"
ABANDONED = "its node was restored from a backup; the job may have run and been paid since, but its result is not here"
"""Saved jobs are recognised by this exact text, so it must not change."""
PHASE_TIMEOUTS = {
    "match": "MatchTimeout",
    "transfer": "TransferTimeout",
    "run": "RunTimeout",
    "verify": "VerifyTimeout",
}
"""The name of the timeout error of each phase."""


def on_phase_timeout(state: JobState, now: Millis) -> JobStep:
    """End a job whose current phase (match, transfer, run or verify) has timed out, unless a result that is already
    stored completes it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage == "stopping":
        return _conclude(state, now)
    if state.stage == "delivering" and (last := complete_if_delivered(state, now))[0].acknowledged:
        return last
    if state.stage == "delivering" and may_be_paid(state):  # a cancellation would abort the providers' uploads
        detail = f"the job timed out waiting for {describe_awaited(state)}"
        state = replace(state, ending="timed_out", error="VerifyTimeout", detail=detail)
        return _settle(note(state, now, detail), now)
    phase = name_running_timeout(state)
    return give_up(
        state,
        now,
        ending="timed_out",
        error=PHASE_TIMEOUTS[phase],
        detail=f"the job timed out in the {phase} phase waiting for {describe_awaited(state)}",
    )


def _list_large_results(state: JobState) -> tuple[Arrival, ...]:
    """Return the job's agreed large results, marked as not yet stored here.

    They can be fetched from the ledger if the providers were paid through a forced round (see `can_be_forced`).
    """
    tally = state.current.tally
    if tally is None or not can_be_forced(state):
        return ()
    large = (
        reveal
        for reveal in collect_reveals(state.current).values()
        if reveal.member in tally.agreed and is_large(reveal)
    )
    return tuple(
        Arrival(
            member=reveal.member,
            result_digest=reveal.body.result_digest,
            log_digest=reveal.body.log_digest,
            stored=False,
        )
        for reveal in large
    )


def give_up(state: JobState, now: Millis, ending: Ending, error: str, detail: str) -> JobStep:
    """End a job without a result: stop its providers, then have the ledger pay or refund.

    `ending` is the job's final state, such as "timed_out". `error` is the name of the error class that the user gets,
    and `detail` is its message.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = note(replace(state, ending=ending, error=error, detail=detail), now, f"{error}: {detail}")
    if state.stage == "matching":
        return _mark_ended(replace(state, stage="done"), now), ()
    if state.stage == "escrow":
        # The escrow may still open; it is cancelled then. For the user the job has ended now.
        return _mark_ended(state, now), ()
    return _stop_or_settle(state, now)


def cancel(state: JobState, now: Millis) -> JobStep:
    """Cancel a job: stop its providers, and release the money that is held for it. A job that has already failed stays
    failed.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not state.ended_ms:
        state = replace(state, error="JobCancelled", detail=CANCELLED)
    ending: Ending = "cancelled" if state.ending == "completed" else state.ending
    state = note(replace(state, ending=ending), now, state.detail or "cancelled")
    if not state.agreement or not state.escrow:
        return _mark_ended(replace(state, stage="done"), now), ()
    return _stop_or_settle(state, now)


def abandon(state: JobState, now: Millis) -> JobStep:
    """End a job whose state was restored from a backup, because the node may have made further decisions after it.

    Only saved statements are posted to the ledger, so none can contradict a later one. Providers that still work are
    told to stop at their next heartbeat.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.ending == "completed":
        state = replace(state, ending="failed", error="JobFailed", detail=ABANDONED)
    return _conclude(note(state, now, ABANDONED), now)


def _stop_or_settle(state: JobState, now: Millis) -> JobStep:
    """Tell the providers of the job's current round to stop. If there are none, go on to have the ledger pay or refund.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.check and state.rounds:
        state = record_tally(state, is_final=False)
        if state.current.tally and state.current.tally.outcome == "split":  # the ledger must see who was contradicted
            state = replace(state, verdict=_compute_verdict(state))
    working = _list_working_members(state)
    if not working:
        return _conclude(state, now)
    order = build_cancel_order(state)
    state = restart_retry_timers(replace(state, stage="stopping", stage_ms=now, stopped=()), now)
    return state, tuple(Send(member, order) for member in working)


def _list_working_members(state: JobState) -> tuple[NodeId, ...]:
    """Return the members that may still run this job, including those that were replaced in this round."""
    return tuple(slot.member for slot in state.current.slots) if state.rounds else ()


def on_cancel_ack(state: JobState, event: Received, ack: CancelAck, now: Millis) -> JobStep:
    """Record `ack`, a provider's confirmation that it has stopped the job. Have the job paid or refunded once all
    reachable providers have confirmed.

    `event` is the signed message that carried it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if (
        state.stage != "stopping"
        or ack.member != event.sender
        or ack.agreement != state.agreement_id
        or event.sender in state.stopped
    ):
        return state, ()
    state = replace(state, stopped=(*state.stopped, event.sender), cancel_acks=(*state.cancel_acks, event.evidence))
    awaited = {slot.member for slot in state.current.slots if slot.gone not in ("unreached", "silent", GOODBYE)}
    if awaited <= set(state.stopped):
        return _conclude(state, now)
    return state, ()


def repeat_stop_order(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Resend a job's cancellation to the providers that have not confirmed it. If all of those are silent, have the job
    paid or refunded without them.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock. Return the new
    state and the actions for the node to carry out.
    """
    alive = [
        slot.member
        for slot in state.current.slots
        if slot.member not in state.stopped
        and now <= max(heard.get(slot.member, Millis(0)), state.stage_ms) + STOP_SILENCE_MS
    ]
    if not alive:
        return _conclude(state, now)
    state = restart_retry_timers(state, now)
    order = build_cancel_order(state)
    return state, tuple(Send(member, order) for member in alive)


NO_PANEL = "too few of the contract's members agreed; the ledger replaces those that stay silent, so call again later"
"""The error message for a contract call without a quorum. A call has only one round, and the ledger picks its
members."""
NO_QUORUM = "too few providers returned the same result in time, and no others are left to try"
NO_PROOF = "no provider returned a valid proof in time, and the job is not run with a weaker proof method"


def reject(state: JobState, now: Millis) -> JobStep:
    """End a job that has no agreed result, and no rounds or providers left to try.

    A job that a payment channel pays for moves to another provider instead, if it can. The settlement includes every
    vote (R7).

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.terms.is_joint:
        return _fail_session(state, now)
    if why := _describe_unsaved_stop(state):
        state = replace(state, ending="failed", error="JobStopped", detail=why, verdict=_compute_verdict(state))
        return _conclude(note(state, now, why), now)
    if vouchers.may_move(state):
        return vouchers.move_to_another_provider(state, now)
    statuses = {slot.opening.body.vote.status for slot in _list_all_slots(state) if slot.opening}
    if state.value.core.scratch_bytes and RunStatus.SCRATCH_LIMIT in statuses:
        return _end_as_rejected(state, _describe_scratch_limit(state), now)
    reason = NO_PROOF if method_of(state.terms.proof).is_proved else NO_QUORUM
    return _end_as_rejected(
        state, NO_PANEL if state.value.core.effective_call else _add_commonest_refusal(state, reason), now
    )


def _describe_scratch_limit(state: JobState) -> str:
    return (
        f"the program's files outgrew their limit of {state.value.core.scratch_bytes // MIB:,} MiB, "
        f"{SCRATCH_ENTRIES_MAX:,} files and directories or {SCRATCH_DEPTH_MAX} levels of directories, or the "
        "providers' free disk space; fix: write less or pass a higher --storage-mib; if the files are within these "
        "limits, the providers' disks are full, so try again later"
    )


def reject_split_vote(state: JobState, now: Millis) -> JobStep:
    """End a job whose providers returned different results.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return _end_as_rejected(state, DISAGREE, now)


def _end_as_rejected(state: JobState, reason: str, now: Millis) -> JobStep:
    """End the job as rejected, with `reason` as the message for its user.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = replace(state, ending="rejected", error="JobRejected", detail=reason, verdict=_compute_verdict(state))
    return _conclude(note(state, now, f"rejected: {reason}"), now)


def _fail_session(state: JobState, now: Millis) -> JobStep:
    """Fail a job on secret shares whose providers stopped without a result.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    detail = (
        "the operators stopped without a result: "
        f"{_describe_dropouts(state) or 'a message was invalid or did not arrive'}"
    )
    state = replace(state, ending="failed", error="SessionFailed", detail=detail, verdict=_compute_verdict(state))
    return _conclude(note(state, now, detail), now)


def abort_session(state: JobState, now: Millis) -> JobStep:
    """Stop the members of a job on secret shares when one has dropped out, so that they do not wait for it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return give_up(
        state,
        now,
        ending="failed",
        error="SessionFailed",
        detail=f"the operators cannot continue, because some dropped out: {_describe_dropouts(state)}",
    )


def _describe_dropouts(state: JobState) -> str:
    """Return one line for an error message that lists the operators that dropped out of the job, each with its reason,
    escaped and shortened.
    """
    names = {entry.provider: entry.operator for entry in state.order}
    return ", ".join(
        f"{names[slot.member]} ({ascii(slot.gone)[1:-1][:140]})" for slot in _list_all_slots(state) if slot.gone
    )


def fetch_missing_logs(state: JobState) -> tuple[Effect, ...]:
    """Return the actions that fetch the undelivered logs of a job on secret shares. With them the client can find out
    which operator lied.
    """
    if not state.terms.is_joint:
        return ()
    stored = {arrival.member for arrival in state.arrivals if arrival.stored}
    opened = (slot.opening for slot in _list_all_slots(state) if slot.opening and slot.member not in stored)
    return tuple(Fetch((opening.body.log_digest,), (opening.member,)) for opening in opened)


def _add_commonest_refusal(state: JobState, reason: str) -> str:
    """Return the message for a job that got no result: `reason`, followed by the providers' most common refusal.

    That refusal often names something that the user can repair, such as a damaged data set. If it includes a fix, and
    at least half of the providers refused, it is the whole message. It is untrusted text, so it is escaped and
    shortened.
    """
    refusals = Counter(slot.gone for past in state.rounds for slot in past.slots if slot.gone.startswith("refused: "))
    if not refusals:
        return reason
    why, count = refusals.most_common(1)[0]
    refusal = ascii(why)[1:-1][:140]
    assigned = len(_list_all_slots(state))
    if cause_and_fix(refusal)[1] and 2 * refusals.total() >= assigned:
        return f"{count} of {assigned} providers {refusal}"
    return f"{reason}; {count} {refusal}"


def fail_undelivered(state: JobState, now: Millis) -> JobStep:
    """End a job whose members were paid but did not deliver a result.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    detail = "the providers claimed their payment from the ledger, but did not deliver the result"
    state = replace(state, ending="failed", error="JobFailed", detail=detail)
    return _conclude(note(state, now, detail), now)


def fail_with_status(state: JobState, status: str, now: Millis) -> JobStep:
    """End a job whose members all report the failure `status`. Another cohort would fail in the same way.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if status == RunStatus.SESSION_FAILED:
        return _fail_session(state, now)
    late = status in LATE
    limit_s = state.value.core.run_ms_most / 1000
    detail = (
        f"the program ran longer than its limit of {limit_s:g} s"
        if late
        else f"every provider reports the failure {status}"
    )
    if status == RunStatus.CPU_SHARE:
        cores = state.value.core.resources.cpu_cores
        detail += f" within its CPU share (cpu_share): --cpu-cores {cores}, or less under a provider's profile"
    if status == RunStatus.SCRATCH_LIMIT:
        detail = _describe_scratch_limit(state)
    if status == RunStatus.COMPILE_CLOCK:
        detail = "preparing the program took longer than providers allow for its size"
    state = replace(
        state,
        ending="timed_out" if late else "failed",
        error="RunTimeout" if late else "JobFailed",
        detail=detail,
        verdict=_compute_verdict(state),
    )
    return _conclude(note(state, now, detail), now)


def complete_if_delivered(state: JobState, now: Millis) -> JobStep:
    """Complete a job whose providers agree, once this node has stored enough of their results.

    A job on secret shares also waits for missing shares: up to `LAST_RESULT_MS`, or longer while one is arriving.
    So does a check for all agreeing copies. This node cannot read them, and the first may be sealed wrongly on purpose.
    """
    tally = state.current.tally
    terms = state.terms
    assert tally is not None
    arrived = [arrival for arrival in state.arrivals if arrival.stored and arrival.member in tally.agreed]
    # Count only results that are safely stored: the acknowledgement lets the members claim their full price.
    if len({arrival.result_digest for arrival in arrived}) < terms.results:
        return state, ()
    if not (terms.is_joint or state.check):
        return _accept_delivery(state, arrived[:1], now)
    wanted = {*tally.agreed, *tally.silent, *tally.failed} if terms.is_joint else set(tally.agreed)
    is_coming = any(not arrival.stored and (terms.is_joint or arrival.member in wanted) for arrival in state.arrivals)
    until = phase_deadline(state) if is_coming else min(phase_deadline(state), state.stage_ms + LAST_RESULT_MS)
    if wanted - {arrival.member for arrival in state.arrivals if arrival.stored} and now < until:
        return state, ()
    return _accept_delivery(state, arrived if terms.is_joint else arrived[:1], now)


def forward_reveals(state: JobState, slot: Slot) -> tuple[Effect, ...]:
    """Return messages that forward the other providers' revealed votes to the provider in `slot`, if it has not
    delivered its result.

    A provider delivers only after it has counted them, and providers behind different NATs cannot reach each other.
    """
    if state.stage != "delivering" or any(arrival.member == slot.member for arrival in state.arrivals):
        return ()
    return tuple(
        Send(slot.member, reveal) for member, reveal in collect_reveals(state.current).items() if member != slot.member
    )


def on_blobs_stored(state: JobState, event: Stored, now: Millis) -> JobStep:
    """Mark the providers' results and logs whose hashes `event` lists as stored, and complete the job if they are
    enough.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    stored = set(event.digests)
    arrivals = tuple(
        msgspec.structs.replace(arrival, stored=True)
        if {arrival.result_digest, arrival.log_digest} <= stored
        else arrival
        for arrival in state.arrivals
    )
    state = replace(state, arrivals=arrivals)
    return complete_if_delivered(state, now) if state.stage == "delivering" else (state, ())


def _accept_delivery(state: JobState, arrived: Sequence[Arrival], now: Millis) -> JobStep:
    """Acknowledge the stored results `arrived` to the providers that agree, and have them paid.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    own = {arrival.member: arrival.result_digest for arrival in arrived}
    state = replace(state, acknowledged=tuple(sorted(set(own.values()))), verdict=_compute_verdict(state))
    state = note(state, now, f"stored the result of {', '.join(member.hex()[:8] for member in own)}")
    tally = state.current.tally
    receipts = {result: build_delivery_ack(state, result) for result in state.acknowledged}
    assert tally is not None
    # A provider keeps only one acknowledgement. Sending each the one for its own result lets them jointly prove to the
    # ledger that enough results were delivered.
    acks = tuple(Send(member, receipts[own.get(member, state.acknowledged[0])]) for member in tally.agreed)
    # Only the ledger decides whether a contract call takes effect, so a call is complete only after its settlement.
    state, posts = _settle(state, now) if state.value.core.effective_call else _conclude(state, now)
    # A voucher replaces the acknowledgements, and the members of a check could not use them.
    return state, posts if state.terms.channel or state.check else (*acks, *posts)


def _compute_verdict(state: JobState) -> Verdict:
    """Return the job's verdict: which result, if any, the votes of all its rounds so far have accepted."""
    tallies = [past.tally for past in state.rounds if past.tally is not None and past.slots]
    last = state.rounds[-1] if state.rounds else None
    vote = None
    reexecuted = False
    if last and last.tally and last.tally.outcome == "accepted":
        vote = vote_of(collect_reveals(last)[last.tally.agreed[0]])
        reexecuted = method_of(state.terms.proof).reexecuted(last.width)
    openings = (opening for past in state.rounds for opening in collect_reveals(past).values())
    return build_verdict(state.terms, state.agreement_id, tallies, vote, reexecuted, openings)


def _mark_ended(state: JobState, now: Millis) -> JobState:
    """Return the job's state with `now` as the time at which it ended for its user, unless it already has one.

    `now` is the node's time in Unix milliseconds.
    """
    return replace(state, ended_ms=state.ended_ms or now)


def _is_giving_up(state: JobState) -> bool:
    """Return whether the job is failing but has not ended yet, and was neither cancelled nor restored from a backup."""
    return not state.ended_ms and state.ending not in ("completed", "cancelled") and state.detail != ABANDONED


def _conclude(state: JobState, now: Millis) -> JobStep:
    """End the job for its user and have it paid or refunded.

    A failing job stays open if its providers could still make the ledger pay them, or have done so for an earlier
    round, because they then owe the result.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if _is_giving_up(state):
        # The members may still make the ledger pay them. Keep the job open, so that its user gets a result that is paid
        # for.
        if may_be_paid(state):
            return _settle(state, now)
        if (paid := find_paid_round(state)) and paid.number < state.current.number:
            return reopen_round(state, paid, now), ()
    return _settle(_mark_ended(state, now), now)


def _settle(state: JobState, now: Millis) -> JobStep:
    """Request the job's payment or refund, unless its providers have already made the ledger settle it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = replace(state, stage="settling", stage_ms=now)
    settlement = state.settled
    if settlement:
        return _finish(state, settlement, now), ()
    return state, (*build_settlement_effects(state), *fetch_missing_logs(state))


def build_settlement_effects(state: JobState) -> tuple[Effect, ...]:
    """Return the action that pays for an ended job: a bill for its payment channel, or else a Cancel or Settle
    transaction with all signed evidence.
    """
    if state.terms.channel:
        # A job from a backup may have been paid since, so it must not be paid again.
        return (Bill(0 if state.detail == ABANDONED else vouchers.compute_owed_micro(state)),)
    commits = tuple(slot.commit for slot in _list_all_slots(state) if slot.commit)
    if state.verdict is None:
        # Commitments and confirmed starts show the ledger which members have earned the fee for a started run (R6).
        evidence = (*commits, *state.cancel_acks)
        cancelled = Cancel(network=state.terms.network, agreement=state.agreement_id, evidence=evidence)
        return (Post(cancelled, own=list_own_statements(state)),)
    opened = tuple(slot.opening for slot in _list_all_slots(state) if slot.opening)
    settle = Settle(
        network=state.terms.network, agreement=state.agreement_id, evidence=commits, openings=opened, outcome=b""
    )
    return (Post(settle, own=list_own_statements(state)),)


def build_close_request(state: JobState) -> Post:
    """Return the transaction that asks the ledger to close the job, for when a Settle or Cancel brought no settlement.

    The ledger then closes any expired window for evidence, or resends the existing settlement. Posting the first
    transaction again would only repeat its first response.
    """
    return Post(CloseForced(network=state.terms.network, agreement=state.agreement_id))


def _list_all_slots(state: JobState) -> tuple[Slot, ...]:
    """Return the record of each provider in all rounds of the job, including providers that were replaced."""
    return tuple(slot for past in state.rounds for slot in past.slots)


def on_settled(state: JobState, event: Settled, now: Millis) -> JobState:
    """Return the job's state after the ledger has settled (paid or refunded) it.

    A provider may have caused that before this node had the result. The providers then still owe the result, and the
    job continues.

    `now` is the node's time in Unix milliseconds.
    """
    if state.settlement is not None:
        return state
    settlement = event.event
    state = note(
        replace(state, settlement=event.proof, settled_ms=now),
        now,
        f"settled at height {settlement.height}: {settlement.cause}",
    )
    if settlement.note == CUT_NOTE:
        state = note(state, now, f"{CUT_NOTE}, so the ledger has cut its claim")
    if state.stage in ("stopping", "settling") and _is_giving_up(state):
        if (paid := find_paid_round(state)) is None:
            return _end_without_result(state, settlement, now)
        state = reopen_round(state, paid, now)
    elif state.stage == "round" and (paid := find_paid_round(state)):
        # The members of the open round stop now, and those that were paid may be offline again by its timeout.
        state = reopen_round(state, paid, now)
    if state.stage == "delivering":
        known = {arrival.member for arrival in state.arrivals}
        state = replace(
            state, arrivals=(*state.arrivals, *(a for a in _list_large_results(state) if a.member not in known))
        )
    if state.stage == "settling":
        return _finish(state, settlement, now)
    if state.stage == "collecting":
        return state
    if settlement.accepted and state.stage in ("round", "opening", "delivering"):
        return note(state, now, "the ledger has paid the members; requesting the result from them")
    return _end_without_result(state, settlement, now)


def _end_without_result(state: JobState, settlement: Settlement, now: Millis) -> JobState:
    """Return the final state of a job that the ledger has settled (paid or refunded), and for which no result will
    arrive.

    `now` is the node's time in Unix milliseconds.
    """
    ending: Ending = state.ending if state.ending != "completed" else "failed"
    detail = state.detail or f"a member had the ledger settle the job ({settlement.cause}), and no result was delivered"
    error = state.error or ("SessionFailed" if state.terms.is_joint else "JobFailed")
    state = replace(state, stage="done", ending=ending, error=error, detail=detail)
    return _mark_ended(state, now)


def _finish(state: JobState, settlement: Settlement, now: Millis) -> JobState:
    """Return the state of a paid or refunded job, marked as done. A contract call takes its outcome from `settlement`.

    `now` is the node's time in Unix milliseconds.
    """
    if settlement.call is not None and not state.ended_ms:
        state = _mark_ended(_apply_call_result(state, settlement.call), now)
    return replace(state, stage="done")


CALL_ENDINGS = {
    "conflict": (
        "StateConflict",
        "another call was settled first, so this one changed nothing; call the contract again",
    ),
    "unpayable": (
        "TransferRefused",
        "the contract tried to pay an account that does not exist, so the call changed nothing",
    ),
    "unseen": ("JobFailed", "the outcome of the call never reached the ledger, so the call changed nothing"),
    "void": ("JobFailed", "no accepted outcome was delivered, so the call changed nothing"),
}
"""The error class and message for each result with which a contract call takes no effect. A call whose members agree
that the contract itself failed is not listed: it counts as completed, with that failure as its outcome."""


def _apply_call_result(state: JobState, call: CallSettled) -> JobState:
    """Return the state of a job that calls a smart contract, marked as completed or failed according to what the ledger
    did with the `call`.
    """
    ending = CALL_ENDINGS.get(call.result)
    if ending is None:
        return replace(state, ending="completed")
    error, detail = ending
    return replace(state, ending="failed", error=error, detail=detail)


FORGOTTEN = "the ledger settled this job more than a day ago and no longer has the details"


def _end_forgotten(state: JobState, now: Millis) -> JobState:
    """Return the job's state marked as done, because this node missed its settlement and the ledger no longer stores
    it.

    Only a smart-contract call can still lack an outcome at this point; it is reported as failed.

    `now` is the node's time in Unix milliseconds.
    """
    if not state.ended_ms and state.ending == "completed":
        detail = f"{FORGOTTEN}; the call may have taken effect, so read the contract before you call again"
        state = replace(state, ending="failed", error="JobFailed", detail=detail)
    return _mark_ended(note(replace(state, stage="done"), now, FORGOTTEN), now)


def on_transaction_refused(state: JobState, event: object, now: Millis) -> JobStep:
    """Record in the job's history that the ledger refused the transaction that pays or refunds it.

    `event` is a TransactionRefused. Either this node made a mistake, or a provider posted first; the ledger's
    settlement decides. While the ledger collects evidence, the node only has to try again. If the ledger has forgotten
    the job, the job ends.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, TransactionRefused)
    if event.status == "unknown_agreement":
        return _end_forgotten(state, now), ()
    if event.noun == "close_forced" or event.status == "window_open":
        return state, ()
    why, _ = describe_refusal(event.status, event.detail)
    return note(state, now, f"ledger refused {event.noun.replace('_', ' ')}: {why}"), ()


def _is_preemptible(state: JobState) -> bool:
    """Return whether the job's purchase mode allows its provider to stop it."""
    buy = state.value.core.buy
    return buy is not None and buy.hold.kind != "firm"


def note_preemption(state: JobState, sender: NodeId, notice: Stopping, now: Millis) -> JobState:
    """Return the job's state with a history line for the `notice` of the provider `sender` that it will stop the job
    early.

    A stop after the job has saved its progress is an ordinary result, of status `stopped`.

    `now` is the node's time in Unix milliseconds.
    """
    if state.stage != "round" or not _is_preemptible(state) or find_slot(state.current, sender) is None:
        return state
    return note(state, now, f"{sender.hex()[:8]} gave {notice.notice_ms // 1000} s of notice: {CAUSES[notice.cause]}")


def _describe_unsaved_stop(state: JobState) -> str:
    """Return the error message for a job that its provider stopped early before it saved any progress, or "" for any
    other job.
    """
    gone = (slot.gone for past in state.rounds for slot in past.slots)
    is_stopped = _is_preemptible(state) and any(why.endswith(STOPPED_UNSAVED) for why in gone)
    return f"the job was {STOPPED_UNSAVED}; nothing is due" if is_stopped else ""


# The functions below return a job to a round that the ledger has paid for. This node may give up a round because it did
# not receive the reveals or deliveries. The members can still force that round and be paid. They then owe the result,
# and the job goes back to that round.


def can_be_forced(state: JobState) -> bool:
    """Return whether this job may stay open while its providers have the ledger hold their vote and pay them (a forced
    round).

    Its money must be in escrow on the ledger, and it must be no contract call or check. It never waits under protocol
    version 9 (before `takes_large_results`), where a node may be downgraded to a release that would never end the job.
    """
    if state.escrow is None or state.terms.channel or state.value.core.effective_call or state.check:
        return False
    return rules_among([decode(state.escrow.checkpoints[0].body, Checkpoint).protocol]).takes_large_results


def may_be_paid(state: JobState) -> bool:
    """Return whether the job is not yet paid or refunded, and its providers could still make the ledger pay for the
    result of one of its rounds.
    """
    return state.settlement is None and bool(_list_payable_rounds(state))


def find_paid_round(state: JobState) -> Round | None:
    """Return the round whose result the ledger has accepted and paid for, so that the job can collect that result.

    Return None if the ledger paid for no result, or if the job cannot return to that round.
    """
    if (settlement := state.settled) is None or not settlement.accepted:
        return None
    agreed = {event.account for event in settlement.reputation if event.kind == "agreed"}
    return next(
        (past for past in _list_payable_rounds(state) if past.close and agreed.intersection(past.close.members)), None
    )


def reopen_round(state: JobState, paid: Round, now: Millis) -> JobState:
    """Return the job's state set back to `paid`, an earlier attempt that the ledger has paid for, to collect its votes
    or its result.

    Later rounds are discarded.

    `now` is the node's time in Unix milliseconds.
    """
    is_decided = paid.tally is not None and paid.tally.outcome == "accepted"
    again = msgspec.structs.replace(paid, closed_ms=now, tally=paid.tally if is_decided else None)
    state = replace(state, ending="completed", error="", detail="", verdict=None, decided_ms=Millis(0), stage_ms=now)
    state = replace(
        state, stage="delivering" if is_decided else "opening", rounds=(*state.rounds[: paid.number - 1], again)
    )
    return note(state, now, f"the ledger has paid for round {paid.number}")


def _list_payable_rounds(state: JobState) -> list[Round]:
    """Return the rounds for which the providers could make the ledger pay, because they have or may have a quorum."""
    return [past for past in state.rounds if _may_have_quorum(state, past)] if can_be_forced(state) else []


def _may_have_quorum(state: JobState, past: Round) -> bool:
    """Return whether enough providers agree on a result in the job's round `past`, or could with votes that this node
    has not received.
    """
    terms = state.terms
    opened = collect_reveals(past)
    outcome = count_openings(opened, terms.proof, past.width).outcome
    lacks_reveals = past.close is not None and len(opened) < len(past.close.members)
    is_plain = not terms.is_joint and not method_of(terms.proof).is_proved
    return outcome == "accepted" or (outcome == "open" and lacks_reveals and is_plain)
