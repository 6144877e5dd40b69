"""The rounds of a job: who is asked, who is replaced, when a round closes, and how its openings are counted (protocol
messages 5 to 10, R7).

If a member cannot be reached, is silent or refuses, the next of the draw takes its place in the same round. If a round
ends without the threshold, a new round starts with members that were in no earlier round. A member counts as silent
only if its node sends nothing at all, so that jobs running side by side do not shorten one another's clocks. If enough
others have committed, the round closes without a slow member. Every member that loses its place is told to stop.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.crypto.digests import remembered_digest
from quorate.jobs.events import Received
from quorate.jobs.requester import endings, spare_members, split_votes
from quorate.jobs.requester.state import (
    GOODBYE,
    Arrival,
    JobState,
    JobStep,
    Round,
    Slot,
    note,
    replace,
    slot_of,
    with_all_probed,
    with_round,
    with_slot,
)
from quorate.jobs.requester.statements import assignment, cancel_order, openings, opens_place
from quorate.jobs.requester.timeouts import (
    PROBE_MS,
    PROBES_WITHOUT_WORDS,
    QUIET_MS,
    RETURN_MS,
    RUN_GRACE_MS,
    SILENCE_MS,
    STOP_PROBE_MS,
    open_grace_ms,
    opening_ends,
    patience_ends,
    work_ends,
)
from quorate.model.assignment import Ack, Brief, CancelAck, Started
from quorate.model.claim import Commit, Delivery, Opening, RoundAbort, RoundClose
from quorate.model.effects import Effect, Fetch, Keep, Post, Send
from quorate.model.transaction import CallRoll, Equivocation
from quorate.model.trap import common_failure
from quorate.model.units import Digest, Millis, NodeId
from quorate.verify.methods import method_of
from quorate.verify.verdicts import count_openings, tally, vote_of


def start(state: JobState, now: Millis) -> JobStep:
    """Starts the next round with a new cohort, or ends the job if rounds or members are used up."""
    if state.settlement is not None:
        return endings.undelivered(state, now)
    cohort, width = spare_members.next_cohort(state)
    if not cohort or split_votes.is_hopeless(state):
        return split_votes.collect_or_reject(state, now)
    slots = tuple(Slot(member=member, asked_ms=now, assigned_ms=now, probed_ms=now, heard_ms=now) for member in cohort)
    current = Round(number=len(state.rounds) + 1, width=width, drawn=len(slots), slots=slots)
    state = replace(state, stage="round", stage_ms=now, rounds=(*state.rounds, current), decided_ms=Millis(0))
    state = note(state, now, f"round {current.number}: drawn {', '.join(member.hex()[:8] for member in cohort)}")
    return state, _ask(state, *cohort)


def _ask(state: JobState, *members: NodeId, again: bool = False) -> tuple[Effect, ...]:
    """Sends the members one shared brief, which is signed and encoded once, and an assignment each. The wrapped keys of
    a private job are random. So they must be saved before an assignment is sent: otherwise a restarted node would send
    a different assignment, and the member would work under one that nobody knows."""
    assert state.agreement_signed is not None
    assert state.escrow is not None
    assert state.roster is not None
    brief = Brief(state.job, state.agreement_signed, state.escrow, state.roster, state.offer)
    wait = state.wraps_keys and not again
    asked: list[Effect] = []
    for member in members:
        asked.append(Send(member, brief, after_save=wait))
        asked.append(Send(member, assignment(state, state.current, member), after_save=wait))
    return tuple(asked)


def received(state: JobState, event: Received, now: Millis) -> JobStep:
    """Handles a verified message of a member. Ignores it if it does not fit the round or its sender's place."""
    value = event.value
    if isinstance(value, CancelAck):
        return endings.stopped(state, event, value, now)
    if isinstance(value, Delivery):
        return delivery(state, event.sender, value, now)
    if (
        not isinstance(value, (Ack, Started, Commit, Opening))
        or not state.rounds
        or value.round != state.current.number
        or value.agreement != state.agreement_id
    ):
        return state, ()
    slot = slot_of(state.current, event.sender)
    if slot is None or slot.gone or value.member != event.sender:
        return state, ()
    slot = msgspec.structs.replace(slot, heard_ms=now)
    if isinstance(value, Ack):
        return _acked(state, slot, value, event, now)
    if isinstance(value, Started):
        return _started(state, slot, now)
    if isinstance(value, Commit):
        return _committed(state, slot, value, event, now)
    return _opened(state, slot, value, now)


def _acked(state: JobState, slot: Slot, ack: Ack, event: Received, now: Millis) -> JobStep:
    if ack.assignment != remembered_digest(assignment(state, state.current, slot.member)):
        return state, ()
    if ack.refusal:
        return (
            lose(state, slot, f"refused: {ack.refusal}", now)
            if spare_members.may_step_back(state, slot)
            else (state, ())
        )
    if slot.ack is not None:
        return state, ()
    return with_round(state, with_slot(state.current, msgspec.structs.replace(slot, ack=event.signed))), ()


def _started(state: JobState, slot: Slot, now: Millis) -> JobStep:
    if slot.started_ms:
        return state, ()
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, started_ms=now)))
    return state if state.begun else replace(state, begun=True), ()


def _committed(state: JobState, slot: Slot, commit: Commit, event: Received, now: Millis) -> JobStep:
    if commit.assignment != remembered_digest(assignment(state, state.current, slot.member)):
        return state, ()
    if slot.commit is not None:
        if commit.commit == slot.commitment or slot.reported:
            return state, ()
        state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, reported=True)))
        proof = Equivocation(network=state.terms.network, first=slot.commit, second=event.evidence)
        return note(state, now, f"{slot.member.hex()[:8]} signed two commitments: reported"), (Post(proof),)
    if state.stage != "round":
        return state, ()
    times = {"started_ms": slot.started_ms or now, "committed_ms": now}
    slot = msgspec.structs.replace(slot, commit=event.evidence, commitment=commit.commit, **times)
    state = replace(with_round(state, with_slot(state.current, slot)), begun=True)
    return _close_if_ready(_counted(state, now), now)


def _counted(state: JobState, now: Millis) -> JobState:
    """Records the time at which enough members have committed. `patience_ends` follows from it for the others."""
    current = state.current
    committed = sum(slot.commit is not None for slot in current.live)
    if current.enough_ms or committed < method_of(state.terms.proof).needed(current.width):
        return state
    return with_round(state, msgspec.structs.replace(current, enough_ms=now))


def _close_if_ready(state: JobState, now: Millis) -> JobStep:
    """Closes the round once every member has committed. If places cannot be filled any more, it closes with the members
    it has, if they are enough."""
    current, method = state.current, method_of(state.terms.proof)
    live = current.live
    if any(slot.commit is None for slot in live):
        return state, ()
    width = method.width(current.number, state.audit_seed, live[0].commitment) if live else 0
    if width > current.width:
        state = with_round(state, msgspec.structs.replace(current, width=width, enough_ms=Millis(0)))
        state = note(state, now, "the claim was chosen to be re-executed")
        return _fill(state, now)
    if len(live) < method.needed(current.width):
        return _abort(state, now)
    close = RoundClose(
        network=state.terms.network,
        agreement=state.agreement_id,
        round=current.number,
        members=tuple(slot.member for slot in live),
        commits=tuple(Digest(slot.commitment) for slot in live),
        salt=state.cohort_salt(current.number),
        audit_seed=state.audit_seed,
    )
    state = with_all_probed(with_round(state, msgspec.structs.replace(current, close=close, closed_ms=now)), now)
    state = replace(state, stage="opening", stage_ms=now)
    state = note(state, now, f"round {current.number} closed with {len(live)} commitments")
    return state, tuple(Send(member, close) for member in close.members)


def _abort(state: JobState, now: Millis) -> JobStep:
    current = state.current
    abort = RoundAbort(
        network=state.terms.network, agreement=state.agreement_id, round=current.number, reason="too few commitments"
    )
    members = tuple(slot.member for slot in current.slots)
    ended = tally(current.number, members, {}, state.terms.proof, current.width)
    state = with_round(state, msgspec.structs.replace(current, abort=abort, tally=ended))
    state = note(state, now, f"round {current.number} aborted: too few commitments")
    told = tuple(Send(slot.member, abort) for slot in current.slots if slot.commit)
    state, effects = start(state, now)
    return state, (*told, *effects)


def lose(state: JobState, slot: Slot, why: str, now: Millis) -> JobStep:
    """Replaces a member. Its commitment goes with it, because a closing lists all commitments of its round."""
    state, stop = _without(state, msgspec.structs.replace(slot, commit=None, commitment=b""), why, now)
    if slot.commit is not None:
        state = _counted(with_round(state, msgspec.structs.replace(state.current, enough_ms=Millis(0))), now)
    state, effects = _fill(state, now)
    return state, (*stop, *effects)


def _without(state: JobState, slot: Slot, why: str, now: Millis) -> JobStep:
    """Takes the place of a member and tells it to stop. Otherwise it would run until its limit for nothing, since the
    ledger reports the end only to members that took part."""
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, gone=why)))
    state = note(state, now, f"{slot.member.hex()[:8]} lost its place: {why}")
    return state, () if slot.ack is None else (Send(slot.member, cancel_order(state)),)


def _close_without_the_late(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Closes a round that has enough commitments: when its patience ends, or sooner if all others are silent."""
    late = [slot for slot in state.current.live if slot.commit is None]
    silent = [slot for slot in late if now >= slot.last_heard(heard) + QUIET_MS]
    if now < patience_ends(state) and silent != late:
        return state, ()
    effects = list(_liveness_challenge(state) if silent else ())
    for slot in late:
        why = _silence_of(slot) if slot in silent else "late, enough others were done"
        state, stop = _without(state, slot, why, now)
        effects.extend(stop)
    state, closing = _close_if_ready(state, now)
    return state, (*effects, *closing)


def _liveness_challenge(state: JobState) -> tuple[Effect, ...]:
    """Asks the ledger for a roll call, because this node cannot replace a member of a call. If the member does not
    answer the ledger either, another one takes its place in later calls."""
    if not state.value.core.is_drawn_by_ledger:
        return ()
    return (Post(CallRoll(network=state.terms.network, agreement=state.agreement_id)),)


def without_departed(state: JobState, departed: frozenset[NodeId], now: Millis) -> JobStep:
    """Goes on at once without members that have said goodbye. The job waits for one only if it would fail without it,
    because the member may just be starting again. Its substitutes may have departed too, so this repeats."""
    effects: list[Effect] = []
    while departed:
        if slot := _dispensable(state, departed):
            effects.extend(_liveness_challenge(state))
            state, more = lose(state, slot, GOODBYE, now)
        elif _opens_no_further(state, departed):
            state, more = end_opening(state, now)
        else:
            break
        effects.extend(more)
    return state, tuple(effects)


def _dispensable(state: JobState, departed: frozenset[NodeId]) -> Slot | None:
    live = state.current.live
    slot = next((slot for slot in live if slot.member in departed and spare_members.may_step_back(state, slot)), None)
    if slot is None:
        return None
    others = {*(slot.member for slot in live), *spare_members.spare(state)} - departed
    return slot if len(others) >= method_of(state.terms.proof).needed(state.current.width) else None


def _opens_no_further(state: JobState, departed: frozenset[NodeId]) -> bool:
    if state.stage != "opening" or state.decided_ms:
        return False
    unopened = {slot.member for slot in state.current.live if slot.opening is None}
    return unopened <= departed and bool(spare_members.next_cohort(state)[0])


def _fill(state: JobState, now: Millis) -> JobStep:
    """Gives free places to the next members of the draw. If nobody is left, the round goes on with the members it
    has."""
    current = state.current
    if state.terms.is_joint and not any(slot.commit for slot in current.live):
        return endings.break_off(state, now)
    spare = spare_members.spare(state)[: current.width - len(current.live)]
    fresh = tuple(Slot(member=member, asked_ms=now, assigned_ms=now, probed_ms=now, heard_ms=now) for member in spare)
    if fresh:
        state = with_round(state, msgspec.structs.replace(current, slots=(*current.slots, *fresh)))
        state = note(state, now, f"replaced by {', '.join(slot.member.hex()[:8] for slot in fresh)}")
        return state, _ask(state, *(slot.member for slot in fresh))
    method = method_of(state.terms.proof)
    if method.reexecuted(current.width) and len(current.live) < method.needed(current.width):
        return _abort(state, now)
    return _close_if_ready(state, now)


def _opened(state: JobState, slot: Slot, opening: Opening, now: Millis) -> JobStep:
    if state.stage not in ("opening", "delivering") or slot.commit is None or slot.opening is not None:
        return state, ()
    if not opens_place(state, slot, opening):
        return note(state, now, f"{slot.member.hex()[:8]} sent an opening that does not open its commitment"), ()
    return with_opening(state, slot, opening, now)


def with_opening(state: JobState, slot: Slot, opening: Opening, now: Millis) -> JobStep:
    state = with_round(state, with_slot(state.current, msgspec.structs.replace(slot, opening=opening, opened_ms=now)))
    return _decide(state, now) if state.stage == "opening" else (_tallied(state), ())


def _tallied(state: JobState) -> JobState:
    """Counts the openings of a closed round. One that arrives after the decision cannot change it, but it is paid, so
    the tally must name it as the ledger's tally does."""
    current = state.current
    assert current.close is not None
    ended = tally(current.number, current.close.members, openings(current), state.terms.proof, current.width)
    return with_round(state, msgspec.structs.replace(current, tally=ended))


def _decide(state: JobState, now: Millis) -> JobStep:
    current, proof = state.current, state.terms.proof
    assert current.close is not None
    opened = openings(current)
    result = count_openings(opened, proof, current.width)
    complete = len(opened) == len(current.close.members)
    if result.outcome == "open" and not complete:
        return state, ()
    if not complete and now < (state.decided_ms or now) + open_grace_ms(state):
        return (replace(state, decided_ms=now) if not state.decided_ms else state), ()
    ended = tally(current.number, current.close.members, opened, proof, current.width)
    state = with_round(state, msgspec.structs.replace(current, tally=ended))
    if result.outcome == "accepted":
        state = with_all_probed(replace(state, stage="delivering", stage_ms=now), now)
        state = note(state, now, f"{len(ended.agreed)} of {current.width} claims agree")
        return endings.deliver(state, now)
    return _without_quorum(state, now)


def _without_quorum(state: JobState, now: Millis) -> JobStep:
    current = state.current
    opened = openings(current)
    failures = {opening.body.vote.status for opening in opened.values() if vote_of(opening) is None}
    ended = current.tally
    assert ended is not None
    is_short = method_of(state.terms.proof).is_proved  # a run with so few cycles fails only by the fault of its machine
    if opened and not is_short and len(ended.failed) == len(opened) and (failure := common_failure(failures)):
        return endings.fail_all(state, failure, now)
    state = note(state, now, f"round {current.number} ended without a quorum ({ended.outcome})")
    return start(state, now)


def delivery(state: JobState, sender: NodeId, value: Delivery, now: Millis) -> JobStep:
    if state.stage not in ("opening", "delivering") or value.agreement != state.agreement_id or value.member != sender:
        return state, ()
    opening = openings(state.current).get(sender) if state.rounds else None
    known = any(arrival.member == sender for arrival in state.arrivals)
    if opening is None or any(arrival.member == sender and arrival.stored for arrival in state.arrivals):
        return state, ()
    body = opening.body
    if (value.result_digest, value.log_digest) != (body.result_digest, body.log_digest):
        return note(state, now, f"{sender.hex()[:8]} delivered another result than it claimed"), ()
    if not known:
        arrival = Arrival(sender, value.result_digest, value.log_digest, stored=False)
        state = replace(state, arrivals=(*state.arrivals, arrival))
    keeps: tuple[Effect, ...] = tuple(Keep(data) for data in (value.result, value.log) if data)
    return state, (*keeps, Fetch((value.result_digest, value.log_digest), (sender,)))


def tick(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    """Replaces silent members, repeats unanswered messages, and ends the wait for openings."""
    if state.stage == "stopping":
        return endings.stop_tick(state, heard, now)
    effects: list[Effect] = []
    if state.stage == "round":
        for slot in state.current.live:
            why = _lost(state, slot, heard, now)
            if why and state.stage == "round":
                state, more = lose(state, slot, why, now)
                effects.extend((*_liveness_challenge(state), *more))
    if state.stage == "round" and state.current.enough_ms:
        state, more = _close_without_the_late(state, heard, now)
        effects.extend(more)
    if state.stage == "opening":
        state, more = _opening_tick(state, now)
        effects.extend(more)
    state, more = _probe(state, heard, now)
    return state, (*effects, *more)


def _silence_borne(state: JobState, last_ms: Millis) -> int:
    """How long a member may be silent before it loses its place. If no other member can do its work, the round waits
    until a provider that died has started again, and a long round waits as long as it had run. A silent member of a
    call is reported soon, because the next call on the contract needs it too."""
    if spare_members.spare(state) or spare_members.next_cohort(state)[0]:
        return SILENCE_MS
    return max(SILENCE_MS if state.value.core.is_drawn_by_ledger else RETURN_MS, last_ms - state.stage_ms)


def _silence_of(slot: Slot) -> str:
    return "silent" if slot.ack else "unreached"


def _lost(state: JobState, slot: Slot, heard: Mapping[NodeId, Millis], now: Millis) -> str:
    if slot.commit is not None:
        return ""
    last_ms = slot.last_heard(heard)
    if now > last_ms + SILENCE_MS and now > last_ms + _silence_borne(state, last_ms):  # the first is much cheaper
        return _silence_of(slot)
    if slot.started_ms and now > work_ends(state, slot) + RUN_GRACE_MS:
        return "run clock"
    # If nobody can take the place, the member keeps it until the clock of the whole round ends the job.
    if (
        not slot.started_ms
        and now >= slot.assigned_ms + state.value.core.timeouts.transfer_ms
        and spare_members.spare(state)
    ):
        return "transfer clock"
    return ""


def _opening_tick(state: JobState, now: Millis) -> JobStep:
    if state.decided_ms:
        return _decide(state, now)
    return end_opening(state, now) if now >= opening_ends(state) else (state, ())


def end_opening(state: JobState, now: Millis) -> JobStep:
    return _without_quorum(_tallied(state), now)


def _probe(state: JobState, heard: Mapping[NodeId, Millis], now: Millis) -> JobStep:
    if state.stage not in ("round", "opening", "delivering"):
        return state, ()
    effects: list[Effect] = []
    current = state.current
    for slot in current.live:
        if now < slot.probed_ms + PROBE_MS:
            continue
        again = _again(state, slot)
        wordless = (now - slot.assigned_ms) // PROBE_MS % (PROBES_WITHOUT_WORDS + 1)
        if wordless and _is_at_work(state, slot, heard, now):
            current = with_slot(current, msgspec.structs.replace(slot, probed_ms=now))
        elif again:
            current = with_slot(current, msgspec.structs.replace(slot, probed_ms=now))
            effects.extend(again)
    return with_round(state, current), tuple(effects)


def _is_at_work(state: JobState, slot: Slot, heard: Mapping[NodeId, Millis], now: Millis) -> bool:
    """Whether the member has said that it works, and may still do so. After its run limit it must have committed, and
    its signs of life end when it has. Then the message was lost, and it is asked again before it loses its place."""
    over = slot.started_ms and now > work_ends(state, slot)
    return slot.ack is not None and slot.commit is None and not over and now < slot.last_heard(heard) + PROBE_MS


def returned(state: JobState, member: NodeId, now: Millis) -> JobStep:
    """Sends the assignment again to a member that has come back. It may have died and must then run the program again.
    The first time, its clocks start again."""
    slot = slot_of(state.current, member) if state.rounds else None
    if slot is None:
        return state, ()
    if state.stage == "stopping" or slot.gone:
        owes = state.stage == "stopping" and member not in state.stopped
        return state, (Send(member, cancel_order(state)),) if owes or slot.gone else ()
    if not is_awaited(state, slot):
        return state, ()
    if slot.commit is None and not slot.came_back:
        slot = msgspec.structs.replace(_waited_for_anew(slot, now), came_back=True)
        state = with_round(state, with_slot(state.current, slot))
    return state, _again(state, slot)


def _again(state: JobState, slot: Slot) -> tuple[Effect, ...]:
    if state.stage == "round":
        return _ask(state, slot.member, again=True) if slot.commit is None else ()
    assert state.current.close is not None
    return (Send(slot.member, state.current.close), *endings.passed_on(state, slot)) if is_awaited(state, slot) else ()


def is_awaited(state: JobState, slot: Slot) -> bool:
    """Whether the node still expects a message from this member."""
    if state.stage == "round":
        return slot.commit is None
    if state.stage == "stopping":
        return slot.member not in state.stopped
    if slot.commit is None:
        return False
    return state.stage == "delivering" or slot.opening is None


def next_probe(state: JobState) -> Millis:
    """When `tick` has to run next."""
    if state.stage not in ("round", "opening", "delivering", "stopping") or not state.rounds:
        return Millis(1 << 62)
    slots = state.current.slots if state.stage == "stopping" else state.current.live
    every_ms = STOP_PROBE_MS if state.stage == "stopping" else PROBE_MS
    due = min((slot.probed_ms + every_ms for slot in slots if is_awaited(state, slot)), default=1 << 62)
    if state.stage == "round":
        due = min(due, patience_ends(state))
    if state.stage == "opening":
        due = min(due, opening_ends(state))
        due = min(due, state.decided_ms + open_grace_ms(state)) if state.decided_ms else due
    return Millis(due)


def _waited_for_anew(slot: Slot, now: Millis) -> Slot:
    slot = msgspec.structs.replace(slot, heard_ms=now, probed_ms=now)
    return slot if slot.commit else msgspec.structs.replace(slot, assigned_ms=now, started_ms=Millis(0))


def resume(state: JobState, now: Millis) -> JobStep:
    """Asks again for every expected message, after a restart or after a settlement that a member caused. The clocks
    start again, because nobody could answer while the node was away."""
    if not state.rounds:
        return state, ()
    slots = tuple(_waited_for_anew(slot, now) for slot in state.current.slots)
    enough_ms = now if state.current.enough_ms else Millis(0)
    state = with_round(state, msgspec.structs.replace(state.current, slots=slots, enough_ms=enough_ms))
    if state.stage in ("opening", "delivering"):
        state = replace(with_round(state, msgspec.structs.replace(state.current, closed_ms=now)), stage_ms=now)
    effects: list[Effect] = []
    if state.stage == "stopping":
        effects.extend(Send(slot.member, cancel_order(state)) for slot in state.current.live)
    else:
        effects.extend(effect for slot in state.current.live for effect in _again(state, slot))
    if state.stage in ("opening", "delivering"):
        effects.extend(Fetch((a.result_digest, a.log_digest), (a.member,)) for a in state.arrivals if not a.stored)
    return state, tuple(effects)
