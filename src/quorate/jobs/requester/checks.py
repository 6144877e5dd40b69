"""Runs a job with the proof `confirm` on the requester's node, in place of the rounds of a vote (docs/adr/check.md).

    ask a lead ──its claim──▶ post its commitment ──the ledger's draw──▶ ask along the order ──Decided──▶ delivering

The job has one round, which grows by a `Slot` for each provider that is asked. A member commits, and shows its claim
and result when this node asks for them. A verdict depends on the user's other checks, so each change leads to a
`Review`, which the node answers with `Decided` or `Reviewed`. A member that is late or away keeps its slot, because its
claim counts whenever it comes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from quorate.cohort.check_evidence import read_claim
from quorate.jobs.events import Received, Restarted, TransactionRefused
from quorate.jobs.requester import check_budget, check_pace, endings, rounds, split_votes
from quorate.jobs.requester.check_state import list_pending, read_check, read_terms, record_tally
from quorate.jobs.requester.state import (
    LATE,
    OVERDUE,
    UNDECIDED,
    Decided,
    Extended,
    JobEvent,
    JobState,
    JobStep,
    OrderDrawn,
    Returned,
    Reviewed,
    Round,
    Slot,
    Stage,
    Stored,
    Tick,
    find_slot,
    note,
    replace,
    with_check,
    with_round,
    with_slot,
)
from quorate.jobs.requester.statements import collect_reveals, is_own_assignment, is_valid_reveal
from quorate.jobs.requester.timeouts import (
    PROBE_MS,
    RUN_GRACE_MS,
    SILENCE_MS,
    SKIPPED_RESENDS,
    compute_commit_deadline,
    phase_deadline,
)
from quorate.market.amount_formatting import in_credits
from quorate.market.pricing import place_micro
from quorate.model.assignment import Ack, Started
from quorate.model.checks import AskClaim, DrawConfirmers, ExtendEscrow
from quorate.model.claim import Commit, Delivery, Opening
from quorate.model.effects import Effect, Post, Review, Send
from quorate.model.runs.trap import RunStatus, common_failure
from quorate.model.units import Millis, NodeId
from quorate.verify.check.counting import Check, judge

POST_AGAIN_MS = 15_000
SECOND_MACHINE = "another machine of its operator was faster"


def begin(state: JobState, now: Millis) -> JobStep:
    only = Round(number=1, width=state.terms.proof.replicas, drawn=0, slots=())
    return with_check(replace(state, stage="round", stage_ms=now, rounds=(only,)), reviewed_ms=now), (Review(),)


def next_tick_ms(state: JobState) -> Millis:
    assert state.check
    return Millis(min(state.check.reviewed_ms + PROBE_MS, phase_deadline(state)))


# Messages of members


def _on_message(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Received)
    value = event.value
    if isinstance(value, Delivery):
        return rounds.on_delivery(state, event.sender, value, now)
    slot = find_slot(state.current, event.sender)
    if slot is None or slot.gone or state.stage != "round" or not isinstance(value, Ack | Started | Commit | Opening):
        return state, ()
    if (value.agreement, value.round, value.member) != (state.agreement_id, 1, event.sender):
        return state, ()
    slot = _mark_present(slot, now)
    state = _put(state, slot)
    if isinstance(value, Started):
        return rounds.on_started(state, slot, value, now)
    if not is_own_assignment(state, slot, value.assignment):
        return state, ()
    if isinstance(value, Commit):
        return _on_commit(state, slot, value, event, now)
    if isinstance(value, Opening):
        return _on_opening(state, slot, value, now)
    if value.refusal and not slot.commit:
        state, stop = rounds.drop_member(state, slot, f"refused: {value.refusal}", now)
        return state, (*stop, Review())
    return _put(state, msgspec.structs.replace(slot, ack=slot.ack or event.signed)) if not value.refusal else state, ()


def _on_commit(state: JobState, slot: Slot, commit: Commit, event: Received, now: Millis) -> JobStep:
    if slot.commit is not None:
        return rounds.report_second_commitment(state, slot, commit, event, now)
    operator = state.operator_of(slot.member)
    if any(other.commit and state.operator_of(other.member) == operator for other in state.current.slots):
        return rounds.drop_member(state, slot, SECOND_MACHINE, now)
    slot = msgspec.structs.replace(
        slot, commit=event.evidence, commitment=commit.commit, started_ms=slot.started_ms or now, committed_ms=now
    )
    return replace(_put(state, slot), begun=True), _build_request(state, slot)


def _on_opening(state: JobState, slot: Slot, opening: Opening, now: Millis) -> JobStep:
    """Record a claim. The first one leads. This node has it before the draw, so a liar cannot withhold it then."""
    assert state.check
    if slot.opening is not None or not is_valid_reveal(state, slot, opening):
        return state, ()
    state = _put(state, msgspec.structs.replace(slot, opening=opening, opened_ms=now))
    if state.check and state.check.lead is None:
        state = note(with_check(state, lead=slot.member), now, f"{slot.member.hex()[:8]} leads")
    return state, (Review(),)


def _put(state: JobState, slot: Slot) -> JobState:
    return with_round(state, with_slot(state.current, slot))


def _mark_present(slot: Slot, now: Millis) -> Slot:
    """A member that was away may have to run the job again, so its time counts anew."""
    if slot.away_ms and not slot.commit:
        slot = msgspec.structs.replace(slot, assigned_ms=now, started_ms=Millis(0))
    return msgspec.structs.replace(slot, heard_ms=now, away_ms=msgspec.UNSET)


def _build_request(state: JobState, slot: Slot) -> tuple[Effect, ...]:
    """Return the messages that ask for what the member still owes."""
    if slot.gone or any(arrival.member == slot.member and arrival.stored for arrival in state.arrivals):
        return ()
    if slot.commit:
        return (Send(slot.member, AskClaim(state.agreement_id), after_save=False),)
    return rounds.send_assignments(state, slot.member, again=True)


def _resend(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Repeat the unanswered requests, less often to a member that is at work, is away, or has made its claim."""
    effects: list[Effect] = []
    for slot in state.current.live:
        can_wait = slot.away_ms or slot.opening or rounds.is_at_work(state, slot, heard, now)
        is_urgent = state.stage == "delivering" or not can_wait
        if now >= slot.probed_ms + PROBE_MS * (1 if is_urgent else SKIPPED_RESENDS + 1):
            effects += _build_request(state, slot)
            state = _put(state, msgspec.structs.replace(slot, probed_ms=now))
    return with_check(state, reviewed_ms=now), tuple(effects)


def _on_returned(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Returned)
    slot = find_slot(state.current, event.peer)
    if slot is None:
        return state, ()
    return _put(state, _mark_present(slot, now)), _build_request(state, slot)


def _on_restarted(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Ask for everything again. Nobody could respond while this node was offline, so nobody is late."""
    slots = tuple(rounds.restart_member_timeouts(slot, now) for slot in state.current.slots)
    state = replace(with_round(state, msgspec.structs.replace(state.current, slots=slots)), stage_ms=now)
    state = note(with_check(state, posted_ms=0, reviewed_ms=now), now, "node restarted")
    return state, tuple(effect for slot in slots for effect in _build_request(state, slot))


# Asking


def _on_reviewed(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Reviewed)
    state, stops = _follow_members(with_check(state, distrusted=tuple(sorted(event.distrusted))), event, now)
    state, asks = _ask(state, event, now)
    if state.stage != "round":
        return state, (*stops, *asks)
    if now >= phase_deadline(state):
        return endings.on_phase_timeout(state, now)
    state, repeats = _resend(state, event.heard, now)
    return state, (*stops, *asks, *repeats)


def _follow_members(state: JobState, event: Reviewed, now: Millis) -> JobStep:
    """Record which members are away, and drop those that are present and have outrun their time limit."""
    effects: list[Effect] = []
    for slot in list_pending(state):
        if not slot.commit and now > slot.last_heard(event.heard) + SILENCE_MS:
            state = state if slot.away_ms else _put(state, msgspec.structs.replace(slot, away_ms=now))
        elif slot.away_ms:
            state = _put(state, _mark_present(slot, now))
        elif (
            slot.started_ms
            and not slot.commit
            and now > compute_commit_deadline(state, slot) + RUN_GRACE_MS + SILENCE_MS
        ):
            state, stop = rounds.drop_member(state, slot, OVERDUE, now)
            effects += stop
    return state, tuple(effects)


def _ask(state: JobState, event: Reviewed, now: Millis) -> JobStep:
    check = read_check(state)
    if check and _awaits_draw(check):
        return _post_lead(state, now)
    outlook = check_pace.survey(state, check, event, now)
    copies = state.terms.proof.replicas
    if not (check.could_stand(outlook.remaining) if check else len(outlook.remaining) >= copies):
        return _end_undecided(state, now)
    present = {*outlook.available, *outlook.pending} - {
        state.operator_of(slot.member) for slot in list_pending(state) if slot.away_ms
    }.difference(outlook.available)
    is_stuck = not (check.could_stand(present) if check else len(present) >= copies)
    awaited = tuple(sorted(outlook.remaining - present)) if is_stuck else ()
    state = with_check(state, awaited=awaited, is_held=bool(check and judge(check)))
    chosen = check_pace.choose_members(state, check, outlook, event, now)
    if not chosen:
        return with_check(state, lacks_credits=False), ()
    return _assign_within_budget(state, chosen, outlook, now)


def _awaits_draw(check: Check) -> bool:
    """Return whether an order could confirm the lead with fewer runs than a majority, and is not drawn yet."""
    return not (check.is_drawn or check.is_disputed or check.lead in check.distrusted) and check.enough > check.copies


def _post_lead(state: JobState, now: Millis) -> JobStep:
    assert state.check
    lead = state.check.lead
    commit = next(slot.commit for slot in state.current.slots if slot.member == lead and slot.commit)
    return _post(state, DrawConfirmers(state.terms.network, state.agreement_id, commit), now)


def _post(state: JobState, transaction: DrawConfirmers | ExtendEscrow, now: Millis) -> JobStep:
    assert state.check
    if now < state.check.posted_ms + POST_AGAIN_MS:
        return state, ()
    return with_check(state, posted_ms=now), (Post(transaction),)


def _assign_within_budget(state: JobState, chosen: list[NodeId], outlook: check_pace.Outlook, now: Millis) -> JobStep:
    """Assign the job to as many of the `chosen` as the escrow covers, and have it extended for the others."""
    assert state.check
    pending, held = list_pending(state), state.check.places
    needs = [check_budget.count_needed_places(state, len(pending) + count + 1) for count in range(len(chosen))]
    covered = [member for member, places in zip(chosen, needs, strict=True) if places <= held]
    state, effects = _assign(state, covered, now)
    if (wanted := min(needs[-1], check_budget.count_budget_places(state))) > held:
        state, posts = _post(state, ExtendEscrow(state.terms.network, state.agreement_id, wanted, now), now)
        return state, (*effects, *posts)
    state = with_check(state, lacks_credits=False)
    if covered:
        return state, effects
    if not pending:
        return _end_for_budget(state, needs[-1], now)
    if late := next((slot for slot in pending if state.operator_of(slot.member) not in outlook.expected), None):
        return rounds.drop_member(state, late, LATE, now)  # the budget cannot cover both it and another
    return state, ()


def _assign(state: JobState, members: list[NodeId], now: Millis) -> JobStep:
    if not members:
        return state, ()
    fresh = (Slot(member=member, asked_ms=now, assigned_ms=now, probed_ms=now, heard_ms=now) for member in members)
    state = with_round(state, msgspec.structs.replace(state.current, slots=(*state.current.slots, *fresh)))
    state = note(state, now, f"asked {', '.join(member.hex()[:8] for member in members)}")
    return state, rounds.send_assignments(state, *members)


def _on_order_drawn(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, OrderDrawn)
    if read_terms(state).drawn:
        return state, ()
    return note(with_check(state, drawn=event.proof, posted_ms=0), now, "the ledger drew the confirmers"), (Review(),)


def _on_extended(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Extended)
    assert state.check
    state = with_check(state, places=max(event.places, state.check.places), lacks_credits=False, posted_ms=0)
    return note(state, now, f"the escrow now covers {event.places} runs"), (Review(),)


def _on_refused(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, TransactionRefused)
    if event.status == "balance_too_low":
        return with_check(state, lacks_credits=True), ()
    return endings.on_transaction_refused(state, event, now)


# Ending


def _on_decided(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Decided)
    claim = event.verdict.claim
    if claim is None:
        return _end_undecided(state, now)
    state, stops = _stop_unneeded(state, LATE, now)
    state = record_tally(state, is_final=True)
    if claim.is_cut_short:
        openings = collect_reveals(state.current).values()
        failure = common_failure({one.body.vote.status for one in openings if read_claim(one) == claim})
        state, effects = split_votes.collect_or_fail(state, failure or RunStatus.WALL_CLOCK, now)
    else:
        way = "in the drawn order" if event.verdict.way == "order" else "in any order"
        state = note(state, now, f"{len(event.verdict.operators)} operators agree, which is enough {way}")
        state, effects = endings.complete_if_delivered(replace(state, stage="delivering", stage_ms=now), now)
    return state, (*stops, *effects)


def _stop_unneeded(state: JobState, why: str, now: Millis) -> JobStep:
    effects: list[Effect] = []
    for slot in list_pending(state):
        if not slot.commit:
            state, stop = rounds.drop_member(state, slot, rounds.classify_silence(slot) if slot.away_ms else why, now)
            effects += stop
    return with_check(state, awaited=(), is_held=False, lacks_credits=False), tuple(effects)


def _end_undecided(state: JobState, now: Millis) -> JobStep:
    """End a job in which no claim can stand any more, with its differing results if it has any."""
    state, stops = _stop_unneeded(state, UNDECIDED, now)
    state, effects = split_votes.collect_or_reject(record_tally(state, is_final=False), now)
    return state, (*stops, *effects)


def _end_for_budget(state: JobState, places: int, now: Millis) -> JobStep:
    check = read_check(state)
    why = "the results differ" if check and check.is_disputed else "the result is not confirmed yet"
    needed_micro = max(places, check.enough if check else 0) * place_micro(state.terms)
    # A default for the fuel would grow with the budget, and fill it again.
    detail = (
        f"{why}, and the budget of {in_credits(state.value.core.budget_micro)} does not cover another run; fix: pass "
        f"--budget {needed_micro} (micro-credits) and --fuel {state.value.core.limits.fuel}"
    )
    return endings.give_up(state, now, ending="rejected", error="JobRejected", detail=detail)


def _on_tick_while_delivering(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    state, effects = endings.complete_if_delivered(state, now)
    if state.stage != "delivering":
        return state, effects
    return endings.on_phase_timeout(state, now) if now >= phase_deadline(state) else _resend(state, {}, now)


def _on_stored(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    assert isinstance(event, Stored)
    return endings.on_blobs_stored(state, event, now)


TABLE: dict[tuple[Stage, type[JobEvent]], Callable[[JobState, JobEvent, Millis], JobStep]] = {
    ("round", Received): _on_message,
    ("round", Stored): _on_stored,
    ("round", Tick): lambda state, event, now: (state, (Review(),)),
    ("round", Reviewed): _on_reviewed,
    ("round", Decided): _on_decided,
    ("round", OrderDrawn): _on_order_drawn,
    ("round", Extended): _on_extended,
    ("round", TransactionRefused): _on_refused,
    ("round", Returned): _on_returned,
    ("round", Restarted): _on_restarted,
    ("delivering", Received): _on_message,
    ("delivering", Tick): _on_tick_while_delivering,
    ("delivering", Returned): _on_returned,
    ("delivering", Restarted): _on_restarted,
}
"""The rows that replace or extend those of `lifecycle.TABLE`."""
