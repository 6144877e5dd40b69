"""Runs the rounds of a job on the requester's node: assigns and replaces providers, closes each round, and counts the
revealed votes (messages 5 to 10 and rule R7 of docs/spec/protocol.md).

If a member is unreachable, is silent or refuses, the next one in the draw takes its position in the same round. If a
round ends without a quorum, a new round starts with members that were in no earlier round. A member counts as silent
only if its node sends nothing at all, so that concurrent jobs do not shorten one another's timeouts. A member that
waits for a free worker is replaced only if the job allows no wait (`market/slot_waits.py`). If enough others
have committed, the round closes without a slow member. A dropped member that had accepted the job is told to stop.
After a vote's first minute, `absences.py` limits these replacements.

A round has `width` positions, and a `Slot` records each provider that has held one. `live` are those not dropped.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.errors import cause_and_fix
from quorate.jobs.events import Received
from quorate.jobs.requester import absences, endings, spare_members, split_votes
from quorate.jobs.requester.state import (
    GAVE_UP,
    GOODBYE,
    LATE,
    NEVER_STARTED,
    OVERDUE,
    STAYED_AWAY,
    TOO_FEW_LEFT,
    Arrival,
    JobState,
    JobStep,
    Round,
    Slot,
    Tick,
    find_slot,
    note,
    replace,
    restart_retry_timers,
    with_round,
    with_slot,
)
from quorate.jobs.requester.statements import (
    build_assignment,
    build_cancel_order,
    collect_reveals,
    is_own_assignment,
    is_valid_reveal,
)
from quorate.jobs.requester.timeouts import (
    PROBE_MS,
    QUIET_MS,
    RETURN_MS,
    RUN_GRACE_MS,
    SILENCE_MS,
    SKIPPED_RESENDS,
    STOP_PROBE_MS,
    WAIT_FIX,
    compute_commit_deadline,
    compute_reveal_deadline,
    compute_reveal_grace_ms,
    compute_wait_deadline,
    is_wait_ending,
)
from quorate.market.slot_waits import TRANSFER_MS, is_patient_vote, keeps_waiting_members
from quorate.model.assignment import Ack, Brief, CancelAck, Started
from quorate.model.claim import Commit, Delivery, Opening, RoundAbort, RoundClose
from quorate.model.effects import Effect, Fetch, Keep, Post, Send
from quorate.model.runs.trap import common_failure
from quorate.model.transaction import CallRoll, Equivocation
from quorate.model.units import Digest, Millis, NodeId
from quorate.verify.methods import method_of
from quorate.verify.verdicts import count_openings, tally_openings, vote_of


def start_round(state: JobState, now: Millis) -> JobStep:
    """Assign the job to a new group of providers (its next round), or end it if no rounds or providers are left.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.settlement is not None:
        return endings.fail_undelivered(state, now)
    cohort, width = spare_members.select_next_cohort(state)
    if not cohort or split_votes.is_hopeless(state):
        return split_votes.collect_or_reject(state, now)
    slots = tuple(Slot(member=member, asked_ms=now, assigned_ms=now, probed_ms=now, heard_ms=now) for member in cohort)
    current = Round(number=len(state.rounds) + 1, width=width, drawn=len(slots), slots=slots)
    state = replace(state, stage="round", stage_ms=now, rounds=(*state.rounds, current), decided_ms=Millis(0))
    state = note(state, now, f"round {current.number}: drawn {', '.join(member.hex()[:8] for member in cohort)}")
    return state, send_assignments(state, *cohort)


def send_assignments(state: JobState, *members: NodeId, again: bool = False) -> tuple[Effect, ...]:
    """Return the messages that assign the job to `members`: the job's description (`Brief`) and an assignment for each.

    `again` means that they were sent before. The encrypted keys of a private job are random, so they must be saved
    before an assignment is first sent. Otherwise a restarted node would build a different assignment, and would not
    recognise the one that the provider is working on.
    """
    assert state.agreement_signed is not None
    assert state.escrow is not None
    assert state.roster is not None
    brief = Brief(
        job=state.job, agreement=state.agreement_signed, escrow=state.escrow, roster=state.roster, offer=state.offer
    )
    wait = state.wraps_keys and not again
    effects: list[Effect] = []
    for member in members:
        effects.append(Send(member, brief, after_save=wait))
        effects.append(Send(member, build_assignment(state, state.current, member), after_save=wait))
    return tuple(effects)


def on_message(state: JobState, event: Received, now: Millis) -> JobStep:
    """Handle a provider's verified message about a job. Ignore it if it does not fit the current round or the sender's
    position.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    value = event.value
    if isinstance(value, CancelAck):
        return endings.on_cancel_ack(state, event, value, now)
    if isinstance(value, Delivery):
        return on_delivery(state, event.sender, value, now)
    if (
        not isinstance(value, (Ack, Started, Commit, Opening))
        or not state.rounds
        or value.round != state.current.number
        or value.agreement != state.agreement_id
    ):
        return state, ()
    slot = find_slot(state.current, event.sender)
    if slot is None or slot.gone or value.member != event.sender:
        return state, ()
    slot = msgspec.structs.replace(slot, heard_ms=now, away_ms=msgspec.UNSET)
    if isinstance(value, Ack):
        return _on_ack(state, slot, value, event, now)
    if isinstance(value, Started):
        return on_started(state, slot, value, now)
    if isinstance(value, Commit):
        return _on_commit(state, slot, value, event, now)
    return _on_reveal(state, slot, value, now)


def _on_ack(state: JobState, slot: Slot, ack: Ack, event: Received, now: Millis) -> JobStep:
    """Record that the provider in `slot` has accepted the job, or replace it if `ack` is a refusal. `event` is the
    signed message.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not is_own_assignment(state, slot, ack.assignment):
        return state, ()
    if ack.refusal and not spare_members.may_withdraw(state, slot):
        return state, ()
    if ack.refusal and is_wait_ending(state, slot, now):
        return _drop_without_substitute(state, slot, ack.refusal, now)
    if ack.refusal:
        return replace_member(state, slot, f"refused: {ack.refusal}", now)
    if slot.ack is not None:
        return state, ()
    return with_round(state, with_slot(state.current, msgspec.structs.replace(slot, ack=event.signed))), ()


def on_started(state: JobState, slot: Slot, started: Started, now: Millis) -> JobStep:
    """Record that the provider in `slot` has started the job's program. Its run timeout counts from now.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if slot.started_ms and (slot.is_repeating or not started.is_repeating):
        return state, ()
    slot = msgspec.structs.replace(slot, started_ms=slot.started_ms or now)
    if started.is_repeating:
        slot = msgspec.structs.replace(slot, is_repeating=True)
    state = with_round(state, with_slot(state.current, slot))
    return state if state.begun else replace(state, begun=True), ()


def _on_commit(state: JobState, slot: Slot, commit: Commit, event: Received, now: Millis) -> JobStep:
    """Record `commit`, the hash with which the provider in `slot` fixes its result, and close the round if all have
    sent theirs.

    Report a second, different commitment to the ledger. `event` is the signed message.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not is_own_assignment(state, slot, commit.assignment):
        return state, ()
    if slot.commit is not None:
        return report_second_commitment(state, slot, commit, event, now)
    if state.stage != "round":
        return state, ()
    slot = msgspec.structs.replace(
        slot, commit=event.evidence, commitment=commit.commit, started_ms=slot.started_ms or now, committed_ms=now
    )
    state = replace(with_round(state, with_slot(state.current, slot)), begun=True)
    return _close_if_ready(_record_enough_commits(state, now), now)


def report_second_commitment(state: JobState, slot: Slot, commit: Commit, event: Received, now: Millis) -> JobStep:
    """Report a member that has signed two commitments for one assignment, so that the ledger takes its bond (R8)."""
    if slot.commit is None or commit.commit == slot.commitment or slot.reported:
        return state, ()
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, reported=True)))
    proof = Equivocation(network=state.terms.network, first=slot.commit, second=event.evidence)
    return note(state, now, f"{slot.member.hex()[:8]} signed two commitments: reported"), (Post(proof),)


def _record_enough_commits(state: JobState, now: Millis) -> JobState:
    """Return the job's state with `now` recorded if, for the first time, enough providers have committed to a result to
    decide the job.

    The wait for the others is computed from that time. A provider that is away does not count: it could not reveal.

    `now` is the node's time in Unix milliseconds.
    """
    current = state.current
    committed = sum(slot.commit is not None and not slot.away_ms for slot in current.live)
    if current.enough_ms or committed < method_of(state.terms.proof).needed(current.width):
        return state
    return with_round(state, msgspec.structs.replace(current, enough_ms=now))


def _close_if_ready(state: JobState, now: Millis) -> JobStep:
    """Ask the providers to reveal their results once each has sent its commitment (a hash), or abort the round if they
    are too few for a quorum.

    If the first commitment is selected for a re-run, add a provider instead.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    current = state.current
    method = method_of(state.terms.proof)
    live = current.live
    if any(slot.commit is None for slot in live):
        return state, ()
    # A closed round could neither wait for a member that is away, nor replace it.
    if absences.must_stay_open(state, now):
        return state, ()
    # The secret seed and the first commitment decide about a re-run, so the member could not predict it when it
    # committed (R13).
    width = method.width(current.number, state.audit_seed, live[0].commitment) if live else 0
    if width > current.width:
        state = with_round(state, msgspec.structs.replace(current, width=width, enough_ms=Millis(0)))
        state = note(state, now, "the claim was chosen to be re-executed")
        return _fill_positions(state, now)
    if len(live) < method.needed(current.width):
        return _abort_round(state, now)
    # This fixes all commitments before any member reveals, so nobody can copy a vote. The node must sign only one
    # RoundClose or RoundAbort for each round, or its requester loses the bond (R8).
    close = RoundClose(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=current.number,
        members=tuple(slot.member for slot in live),
        commits=tuple(Digest(slot.commitment) for slot in live),
        salt=state.cohort_salt(current.number),
        audit_seed=state.audit_seed,
    )
    state = restart_retry_timers(with_round(state, msgspec.structs.replace(current, close=close, closed_ms=now)), now)
    state = replace(state, stage="opening", stage_ms=now)
    state = note(state, now, f"round {current.number} closed with {len(live)} commitments")
    return state, tuple(Send(member, close) for member in close.members)


def _abort_round(state: JobState, now: Millis) -> JobStep:
    """End a round of the job in which too few providers have committed to a result, without revealing any, and start
    the next one. A long vote ends instead, because a new round would give it a whole cohort of substitutes.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    current = state.current
    abort = RoundAbort(
        network=state.terms.network, agreement=state.agreement_id, round=current.number, reason="too few commitments"
    )
    members = tuple(slot.member for slot in current.slots)
    tally = tally_openings(current.number, members, {}, state.terms.proof, current.width)
    state = with_round(state, msgspec.structs.replace(current, abort=abort, tally=tally))
    state = note(state, now, f"round {current.number} aborted: too few commitments")
    aborts = tuple(Send(slot.member, abort) for slot in current.slots if slot.commit)
    is_last = absences.is_long_vote(state, now) and state.settlement is None
    state, effects = split_votes.collect_or_reject(state, now) if is_last else start_round(state, now)
    return state, (*aborts, *effects)


def replace_member(state: JobState, slot: Slot, why: str, now: Millis) -> JobStep:
    """Drop the provider in `slot` from the job for the reason `why`, and assign a substitute if there is one.

    Its commitment is dropped too, because a RoundClose lists all commitments of its round.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state, stop = drop_member(state, msgspec.structs.replace(slot, commit=None, commitment=b""), why, now)
    if slot.commit is not None:
        state = _record_enough_commits(
            with_round(state, msgspec.structs.replace(state.current, enough_ms=Millis(0))), now
        )
    state, effects = _fill_positions(state, now)
    return state, (*stop, *effects)


def _drop_without_substitute(state: JobState, slot: Slot, refusal: str, now: Millis) -> JobStep:
    """Drop the provider in `slot`, which has given up waiting for a free worker, and leave its position empty.

    If the others are too few for a result, the job ends as it would have at its transfer timeout.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state, stop = drop_member(state, slot, GAVE_UP, now)
    if len(state.current.live) >= method_of(state.terms.proof).needed(state.current.width):
        state, effects = _close_if_ready(state, now)
    else:
        detail = f"provider {slot.member.hex()[:8]} {GAVE_UP}: {ascii(refusal)[1:-1][:140]}"
        if state.value.core.timeouts.wait_ms:
            detail = f"{cause_and_fix(detail)[0]}; fix: {WAIT_FIX}"
        state, effects = endings.give_up(state, now, ending="timed_out", error="TransferTimeout", detail=detail)
    return state, (*stop, *effects)


def drop_member(state: JobState, slot: Slot, why: str, now: Millis) -> JobStep:
    """Remove the provider in `slot` from the round for the reason `why`, and tell it to stop if it accepted the job.

    Otherwise it would run until its limit for nothing, since the ledger reports the end only to providers that took
    part.
    """
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, gone=why)))
    state = note(state, now, f"{slot.member.hex()[:8]} lost its place: {why}")
    return state, () if slot.ack is None else (Send(slot.member, build_cancel_order(state)),)


def _close_without_late_members(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Drop the job's late providers and ask the others to reveal their results, when the wait for the late ones is over
    or all of them are silent.

    Call this once enough providers have committed to a result.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock. Return the new
    state and the actions for the node to carry out.
    """
    late = [slot for slot in state.current.live if slot.commit is None]
    silent = [slot for slot in late if now >= slot.last_heard(heard) + QUIET_MS]
    if now < compute_wait_deadline(state) and (silent != late or absences.awaits_every_member(state, now)):
        return state, ()
    effects = list(_request_roll_call(state) if silent else ())
    for slot in late:
        why = classify_silence(slot) if slot in silent else LATE
        state, stop = drop_member(state, slot, why, now)
        effects.extend(stop)
    state, closing = _close_if_ready(state, now)
    return state, (*effects, *closing)


def _request_roll_call(state: JobState) -> tuple[Effect, ...]:
    """Return the transaction that has the ledger check whether the job's providers still respond.

    Return () unless the ledger drew the providers. This node cannot replace such a provider, but if it does not respond
    to the ledger either, the ledger replaces it for later contract calls.
    """
    if not state.value.core.is_drawn_by_ledger:
        return ()
    return (Post(CallRoll(network=state.terms.network, agreement=state.agreement_id)),)


def drop_departed_members(state: JobState, departed: frozenset[NodeId], now: Millis) -> JobStep:
    """Continue the job at once without the providers in `departed`, which have announced their shutdown.

    The job waits for one only if it would fail without it, because the provider may just be restarting. Substitutes may
    have departed too, so this repeats.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    effects: list[Effect] = []
    while departed:
        if not absences.is_long_vote(state, now) and (slot := _find_dispensable_slot(state, departed)):
            effects.extend(_request_roll_call(state))
            state, more = replace_member(state, slot, GOODBYE, now)
        elif _are_reveals_exhausted(state, departed):
            state, more = end_reveal_phase(state, now)
        else:
            break
        effects.extend(more)
    return state, tuple(effects)


def _find_dispensable_slot(state: JobState, departed: frozenset[NodeId]) -> Slot | None:
    """Return the record of a provider that is shutting down (in `departed`) and without which enough providers can
    still agree on the job's result, or None.
    """
    live = state.current.live
    slot = next((slot for slot in live if slot.member in departed and spare_members.may_withdraw(state, slot)), None)
    if slot is None:
        return None
    others = {*(slot.member for slot in live), *spare_members.list_spare_members(state)} - departed
    return slot if len(others) >= method_of(state.terms.proof).needed(state.current.width) else None


def _are_reveals_exhausted(state: JobState, departed: frozenset[NodeId]) -> bool:
    """Return whether the job can stop waiting for results to be revealed: only providers that are shutting down
    (`departed`) have yet to reveal, and another round is possible.
    """
    if state.stage != "opening" or state.decided_ms:
        return False
    unopened = {slot.member for slot in state.current.live if slot.opening is None}
    return unopened <= departed and bool(spare_members.select_next_cohort(state)[0])


def _fill_positions(state: JobState, now: Millis) -> JobStep:
    """Assign the job to the next drawn providers, to fill the free positions of its round. If none are left, continue
    with the current ones.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    current = state.current
    if state.terms.is_joint and not any(slot.commit for slot in current.live):
        return endings.abort_session(state, now)
    spare = absences.list_substitutes(state, now)[: absences.count_free_positions(state)]
    fresh = tuple(Slot(member=member, asked_ms=now, assigned_ms=now, probed_ms=now, heard_ms=now) for member in spare)
    if fresh:
        state = with_round(state, msgspec.structs.replace(current, slots=(*current.slots, *fresh)))
        state = note(state, now, f"replaced by {', '.join(slot.member.hex()[:8] for slot in fresh)}")
        return state, send_assignments(state, *(slot.member for slot in fresh))
    method = method_of(state.terms.proof)
    if method.reexecuted(current.width) and len(current.live) < method.needed(current.width):
        return _abort_round(state, now)
    effects: list[Effect] = []
    if absences.is_long_vote(state, now) and not absences.can_reach_quorum(state):
        for slot in (slot for slot in current.live if slot.commit is None):
            state, stop = drop_member(state, slot, TOO_FEW_LEFT, now)
            effects.extend(stop)
    state, closing = _close_if_ready(state, now)
    return state, (*effects, *closing)


def _on_reveal(state: JobState, slot: Slot, opening: Opening, now: Millis) -> JobStep:
    """Count the vote that the provider in `slot` reveals in `opening`, if it matches the commitment (hash) that it sent
    before.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage not in ("opening", "delivering") or slot.commit is None or slot.opening is not None:
        return state, ()
    # Without this check, a member could change its vote after it has seen the others.
    if not is_valid_reveal(state, slot, opening):
        return note(state, now, f"{slot.member.hex()[:8]} revealed a claim that does not match its commitment"), ()
    return record_reveal(state, slot, opening, now)


def record_reveal(state: JobState, slot: Slot, opening: Opening, now: Millis) -> JobStep:
    """Record `opening`, the validated vote of the provider in `slot`, and decide the job's round if it is still
    undecided.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, opening=opening, opened_ms=now)))
    return _decide_round(state, now) if state.stage == "opening" else (_tally_round(state), ())


def _tally_round(state: JobState) -> JobState:
    """Return the job's state with the revealed votes of its current round counted.

    A reveal that arrives after the decision cannot change it. But it is paid, so this tally must list it as the
    ledger's does.
    """
    current = state.current
    assert current.close is not None
    tally = tally_openings(
        current.number, current.close.members, collect_reveals(current), state.terms.proof, current.width
    )
    return with_round(state, msgspec.structs.replace(current, tally=tally))


def _decide_round(state: JobState, now: Millis) -> JobStep:
    """Accept the result of the job's round or move on without one, once the outcome of the vote is certain and the
    remaining votes have arrived or had their grace period.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    current = state.current
    proof = state.terms.proof
    assert current.close is not None
    opened = collect_reveals(current)
    result = count_openings(opened, proof, current.width)
    complete = len(opened) == len(current.close.members)
    if result.outcome == "open" and not complete:
        return state, ()
    # The outcome is certain, but only a member whose reveal is in the settlement is paid, so wait briefly for the rest.
    if not complete and now < (state.decided_ms or now) + compute_reveal_grace_ms(state):
        return (replace(state, decided_ms=now) if not state.decided_ms else state), ()
    tally = tally_openings(current.number, current.close.members, opened, proof, current.width)
    state = with_round(state, msgspec.structs.replace(current, tally=tally))
    if result.outcome == "accepted":
        state = restart_retry_timers(replace(state, stage="delivering", stage_ms=now), now)
        state = note(state, now, f"{len(tally.agreed)} of {current.width} claims agree")
        return endings.complete_if_delivered(state, now)
    return _end_round_without_quorum(state, now)


def _end_round_without_quorum(state: JobState, now: Millis) -> JobStep:
    """End a round in which too few providers agree: fail the job if all report the same failure, and otherwise start
    the next round.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    current = state.current
    opened = collect_reveals(current)
    failures = {opening.body.vote.status for opening in opened.values() if vote_of(opening) is None}
    tally = current.tally
    assert tally is not None
    is_short = method_of(state.terms.proof).is_proved  # a provable run is short, so only a faulty machine makes it fail
    if opened and not is_short and len(tally.failed) == len(opened) and (failure := common_failure(failures)):
        return split_votes.collect_or_fail(state, failure, now)
    state = note(state, now, f"round {current.number} ended without a quorum ({tally.outcome})")
    return start_round(state, now)


def on_delivery(state: JobState, sender: NodeId, value: Delivery, now: Millis) -> JobStep:
    """Store or fetch the result and log that the provider `sender` delivers in `value`, if their hashes are those that
    it voted for.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage == "stopping" or value.agreement != state.agreement_id or value.member != sender:
        return state, ()
    opening = collect_reveals(state.current).get(sender) if state.rounds else None
    known = any(arrival.member == sender for arrival in state.arrivals)
    if opening is None or any(arrival.member == sender and arrival.stored for arrival in state.arrivals):
        return state, ()
    body = opening.body
    # Accept only the bytes that the member committed to.
    if (value.result_digest, value.log_digest) != (body.result_digest, body.log_digest):
        return note(state, now, f"{sender.hex()[:8]} delivered a different result than it claimed"), ()
    if not known:
        arrival = Arrival(member=sender, result_digest=value.result_digest, log_digest=value.log_digest, stored=False)
        state = replace(state, arrivals=(*state.arrivals, arrival))
    keeps: tuple[Effect, ...] = tuple(Keep(data) for data in (value.result, value.log) if data)
    return state, (*keeps, Fetch((value.result_digest, value.log_digest), (sender,)))


def on_tick(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Handle a job's timer: replace silent providers, resend unanswered messages, and end the wait for their votes.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock. Return the new
    state and the actions for the node to carry out.
    """
    if state.stage == "stopping":
        return endings.repeat_stop_order(state, heard, now)
    effects: list[Effect] = []
    if state.stage == "round":
        for slot in state.current.live:
            why = _find_reason_to_drop(state, slot, heard, now)
            if why and state.stage == "round":
                state, more = replace_member(state, slot, why, now)
                effects.extend((*_request_roll_call(state), *more))
    if state.stage == "round" and state.current.enough_ms:
        state, more = _close_without_late_members(state, heard, now)
        effects.extend(more)
    if state.stage == "opening":
        state, more = _check_reveal_timeout(state, now)
        effects.extend(more)
    state, more = _resend_unanswered(state, heard, now)
    return state, (*effects, *more)


def follow_absences(state: JobState, tick: Tick, now: Millis) -> JobStep:
    """Record which members of a long vote are away, and use a substitute if the round has waited for them long enough.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage != "round" or not absences.is_long_vote(state, now):
        return state, ()
    marked = absences.mark_absences(state, tick, now)
    needed = method_of(state.terms.proof).needed(state.current.width)
    if sum(slot.commit is not None and not slot.away_ms for slot in marked.current.live) < needed:
        marked = with_round(marked, msgspec.structs.replace(marked.current, enough_ms=Millis(0)))
    state = _record_enough_commits(marked, now)
    if slot := absences.find_overdue_member(state, now):
        if not absences.count_free_positions(state):
            return replace_member(state, slot, STAYED_AWAY, now)
    elif len(state.current.live) >= needed:
        return _close_if_ready(state, now)
    return _fill_positions(state, now)


def _compute_allowed_silence_ms(state: JobState, last_ms: Millis) -> int:
    """Return for how many milliseconds a provider may be silent before the job drops it.

    `last_ms` is the time of its last message, in Unix milliseconds. If no other provider can do its work, the limit is
    long enough for a crashed provider to restart (`RETURN_MS`), and at least as long as the round had run until
    `last_ms`. A contract call omits the time for a restart, so that a silent provider is reported before the next call.
    """
    if spare_members.list_spare_members(state) or spare_members.select_next_cohort(state)[0]:
        # If the job waits for busy members, a long round allows more silence. Otherwise a short outage would replace
        # every member that is still working.
        is_patient = is_patient_vote(state.value.core)
        return max(SILENCE_MS, min(last_ms - state.stage_ms, TRANSFER_MS)) if is_patient else SILENCE_MS
    return max(SILENCE_MS if state.value.core.is_drawn_by_ledger else RETURN_MS, last_ms - state.stage_ms)


def classify_silence(slot: Slot) -> str:
    """Return why a provider that sends nothing is dropped: "silent" if it had accepted the job, and otherwise
    "unreached".
    """
    return "silent" if slot.ack else "unreached"


def _find_reason_to_drop(state: JobState, slot: Slot, heard: Mapping[NodeId, Millis], now: Millis) -> str:
    """Return why the provider in `slot` must be dropped from the job now (it is silent or has timed out), or "" if it
    stays.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock.
    """
    if slot.commit is not None:
        return ""
    last_ms = slot.last_heard(heard)
    is_silent = now > last_ms + SILENCE_MS and not absences.is_long_vote(state, now)
    if is_silent and now > last_ms + _compute_allowed_silence_ms(state, last_ms):
        return classify_silence(slot)
    if slot.started_ms and now > compute_commit_deadline(state, slot) + RUN_GRACE_MS:
        return OVERDUE
    # If the job allows a wait, or without a substitute, the member keeps its position until the round times out.
    timeouts = state.value.core.timeouts
    if (
        not slot.started_ms
        and now >= slot.assigned_ms + timeouts.until_start_ms
        and not keeps_waiting_members(timeouts)
        and spare_members.list_spare_members(state)
    ):
        return NEVER_STARTED
    return ""


def _check_reveal_timeout(state: JobState, now: Millis) -> JobStep:
    """Decide the job's round if the wait for its providers to reveal their votes, or the grace period for late ones, is
    over.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.decided_ms:
        return _decide_round(state, now)
    return end_reveal_phase(state, now) if now >= compute_reveal_deadline(state) else (state, ())


def end_reveal_phase(state: JobState, now: Millis) -> JobStep:
    """Stop waiting for the job's providers to reveal their votes, and end the round without an agreed result.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return _end_round_without_quorum(_tally_round(state), now)


def _resend_unanswered(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Resend the job's pending message to each provider whose retry interval has passed, less often to those that are
    running it.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock. Return the new
    state and the actions for the node to carry out.
    """
    if state.stage not in ("round", "opening", "delivering"):
        return state, ()
    effects: list[Effect] = []
    current = state.current
    for slot in current.live:
        if now < slot.probed_ms + PROBE_MS:
            continue
        retry = _build_retry(state, slot)
        may_skip = (now - slot.assigned_ms) // PROBE_MS % (SKIPPED_RESENDS + 1)
        if may_skip and (slot.away_ms or is_at_work(state, slot, heard, now)):
            current = with_slot(current, msgspec.structs.replace(slot, probed_ms=now))
        elif retry:
            current = with_slot(current, msgspec.structs.replace(slot, probed_ms=now))
            effects.extend(retry)
    return with_round(state, current), tuple(effects)


def is_at_work(state: JobState, slot: Slot, heard: Mapping[NodeId, Millis], now: Millis) -> bool:
    """Return whether the provider in `slot` has accepted the job, and may still be working on it.

    Return False once its run limit has passed or its heartbeats have stopped. Either can mean that it has committed and
    that the commitment was lost, so the caller resends the assignment before the provider is dropped.

    `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock.
    """
    is_overdue = slot.started_ms and now > compute_commit_deadline(state, slot)
    return slot.ack is not None and slot.commit is None and not is_overdue and now < slot.last_heard(heard) + PROBE_MS


def on_member_returned(state: JobState, member: NodeId, now: Millis) -> JobStep:
    """Resend the job's pending message to the provider `member`, which is online again. It may have crashed, and must
    then run the program again.

    Its timeouts restart, but only the first time. In a long vote its run may begin again until the wait has ended.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    slot = find_slot(state.current, member) if state.rounds else None
    if slot is None:
        return state, ()
    if state.stage == "stopping" or slot.gone:
        owes = state.stage == "stopping" and member not in state.stopped
        return state, (Send(member, build_cancel_order(state)),) if owes or slot.gone else ()
    if not is_awaited(state, slot):
        return state, ()
    if slot.commit is None and not slot.came_back:
        slot = msgspec.structs.replace(restart_member_timeouts(slot, now), came_back=True)
        state = with_round(state, with_slot(state.current, slot))
    elif slot.commit is None and absences.may_begin_again(state, slot, now):
        slot = msgspec.structs.replace(slot, started_ms=Millis(0))
        state = with_round(state, with_slot(state.current, slot))
    return state, _build_retry(state, slot)


def _build_retry(state: JobState, slot: Slot) -> tuple[Effect, ...]:
    """Return the messages that request again what the provider in `slot` still owes the job, if anything: its
    commitment, vote or result.
    """
    if state.stage == "round":
        return send_assignments(state, slot.member, again=True) if is_awaited(state, slot) else ()
    assert state.current.close is not None
    return (
        (Send(slot.member, state.current.close), *endings.forward_reveals(state, slot))
        if is_awaited(state, slot)
        else ()
    )


def is_awaited(state: JobState, slot: Slot) -> bool:
    """Return whether the requester's node still expects a message about the job from the provider in `slot`."""
    if state.stage == "round":
        return slot.commit is None or bool(slot.away_ms)
    if state.stage == "stopping":
        return slot.member not in state.stopped
    if slot.commit is None:
        return False
    return state.stage == "delivering" or slot.opening is None


def next_tick_ms(state: JobState) -> Millis:
    """Return when the requester's node must next check the job's providers for timeouts and resend messages.

    If nothing is awaited, that is in the far future.

    The time is in Unix milliseconds on the node's clock.
    """
    if state.stage not in ("round", "opening", "delivering", "stopping") or not state.rounds:
        return Millis(1 << 62)
    slots = state.current.slots if state.stage == "stopping" else state.current.live
    every_ms = STOP_PROBE_MS if state.stage == "stopping" else PROBE_MS
    due_ms = min((slot.probed_ms + every_ms for slot in slots if is_awaited(state, slot)), default=1 << 62)
    if state.stage == "round":
        due_ms = min(due_ms, compute_wait_deadline(state))
    if state.stage == "opening":
        due_ms = min(due_ms, compute_reveal_deadline(state))
        due_ms = min(due_ms, state.decided_ms + compute_reveal_grace_ms(state)) if state.decided_ms else due_ms
    return Millis(due_ms)


def restart_member_timeouts(slot: Slot, now: Millis) -> Slot:
    """Return a provider's record in a job's round, with its timeouts counted from `now`.

    `now` is the node's time in Unix milliseconds.
    """
    slot = msgspec.structs.replace(slot, heard_ms=now, probed_ms=now, away_ms=msgspec.UNSET)
    return slot if slot.commit else msgspec.structs.replace(slot, assigned_ms=now, started_ms=Millis(0))


def postpone_deadlines(state: JobState, lost_ms: int, now: Millis) -> JobState:
    """Return the state with the waits for reveals and deliveries starting `lost_ms` later, but not after `now`."""

    def shift(began_ms: Millis) -> Millis:
        return Millis(min(now, began_ms + lost_ms) if began_ms else 0)

    if state.stage == "opening":
        state = with_round(state, msgspec.structs.replace(state.current, closed_ms=shift(state.current.closed_ms)))
    return replace(state, stage_ms=shift(state.stage_ms), decided_ms=shift(state.decided_ms))


def resume(state: JobState, now: Millis) -> JobStep:
    """Request every message that the job expects from its providers again, after a restart or after a provider has made
    the ledger pay it.

    The timeouts restart, because nobody could respond while the node was offline.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not state.rounds:
        return state, ()
    slots = tuple(restart_member_timeouts(slot, now) for slot in state.current.slots)
    enough_ms = now if state.current.enough_ms else Millis(0)
    state = with_round(state, msgspec.structs.replace(state.current, slots=slots, enough_ms=enough_ms))
    if state.stage in ("opening", "delivering"):
        state = replace(with_round(state, msgspec.structs.replace(state.current, closed_ms=now)), stage_ms=now)
    effects: list[Effect] = []
    if state.stage == "stopping":
        effects.extend(Send(slot.member, build_cancel_order(state)) for slot in state.current.live)
    else:
        effects.extend(effect for slot in state.current.live for effect in _build_retry(state, slot))
    if state.stage in ("opening", "delivering"):
        effects.extend(Fetch((a.result_digest, a.log_digest), (a.member,)) for a in state.arrivals if not a.stored)
    return state, tuple(effects)
