"""The member's side of one assignment: checked, fetched, run, committed, opened, delivered (protocol messages 5 to 10).

    new ──Checked──▶ fetching ──Fetched──▶ running ──Ran──▶ committed ──RoundClose──▶ opened
      └─ refused ──▶ done                     │                                         │ threshold seen
                                              └─ CancelOrder ─▶ stopping ─▶ done        ▼
    (cheated or stalled: ForceRound to the ledger)          done ◀──Settlement── delivered

If the job's method needs a proof, `proving` comes between `running` and `committed`. It has its own clock. A member
without a proof refuses, so that another one takes its place.

A member has one lease per agreement, because it is asked in one round only. Its answers depend only on the saved state.
So a repeated message gets the same bytes, and a restarted member continues from its last saved state (R4). The
commitment is sent only after body and nonce are saved. After the lease is done, a member that was paid still sends its
commitment, its opening and the result if the requester's side asks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeAlias

import msgspec

from quorate.crypto.digests import body_digest
from quorate.execute.kinds import blobs_of
from quorate.jobs.events import Abandoned, Received, Restarted, Settled, TransactionRefused
from quorate.jobs.member import forced_rounds
from quorate.jobs.member.state import (
    Checked,
    Fetched,
    LeaseEvent,
    LeaseStage,
    LeaseState,
    LeaseStep,
    LeaseTick,
    Lingering,
    OwnCommit,
    ProofFailed,
    ProofMade,
    Ran,
    Running,
    Stopped,
    Unopenable,
    Vouchered,
    assignment_of,
    close_of,
)
from quorate.jobs.member.statements import (
    ack,
    cancel_ack,
    claim,
    delivery,
    final_evidence,
    opens_its_place,
    started,
    use_report,
    valid_openings,
)
from quorate.market.channel_dues import due_micro
from quorate.market.unfinished_runs import NO_USE
from quorate.model.assignment import Assignment, CancelOrder
from quorate.model.claim import DeliveryAck, Opening, RoundAbort, RoundClose
from quorate.model.codec import decode
from quorate.model.effects import Bill, Check, Effect, Fetch, Post, Prove, Run, Send, Stop
from quorate.model.ledger_events import WindowsOpened
from quorate.model.settlement import Settlement
from quorate.model.signed_statements import Signed
from quorate.model.transaction import Equivocation
from quorate.model.units import Millis
from quorate.verify.claims import needs_check
from quorate.verify.methods import method_of
from quorate.verify.verdicts import count_openings, vote_of

__all__ = [
    "Checked",
    "Fetched",
    "LeaseEvent",
    "LeaseState",
    "LeaseTick",
    "Lingering",
    "OwnCommit",
    "Ran",
    "Received",
    "Restarted",
    "Running",
    "Settled",
    "Stopped",
    "TransactionRefused",
    "Unopenable",
    "begin",
    "deadline",
    "is_at_work",
    "owes_no_result",
    "step",
]

LeaseHandler: TypeAlias = Callable[[LeaseState, Any, Millis], LeaseStep]

UNFINISHED = ("new", "fetching", "running", "proving")
AT_WORK = (*UNFINISHED, "stopping")
BALLOT = ("committed", "opened", "delivered")
OPENINGS_MAX = 64
RUNS_MAX = 2


def begin(assignment: Signed, brief: bytes, now: Millis) -> LeaseStep:
    """The first state of a lease. `brief` arrived with the first assignment of the agreement."""
    value = assignment_of(assignment.body)
    state = LeaseState(agreement_id=value.agreement, assignment=assignment, brief=brief, stage="new", since_ms=now)
    return state, (Check(),)


def step(state: LeaseState, event: LeaseEvent, now: Millis) -> LeaseStep:
    """The next state, and the effects to carry out. An event without a row for the present stage changes nothing."""
    handler = TABLE.get((state.stage, type(event))) or ANY.get(type(event))
    return handler(state, event, now) if handler else (state, ())


def must_save(before: LeaseState, after: LeaseState) -> bool:
    """Whether the change has to survive a crash. Work can start again, and others send their openings again. The lease
    itself is saved from the start: the ledger may open windows before the member commits, and without the lease
    the member would not know that its bond is at stake."""
    return _kept(before) != _kept(after)


def _kept(state: LeaseState) -> tuple[object, ...]:
    stage = "new" if state.stage in UNFINISHED else "opened" if state.stage == "delivered" else state.stage
    # The member signs its commitment again each time it sends it.
    return (stage, state.runs, state.refusal, state.close, state.delivery_ack, state.forced, state.force_due_ms)


def deadline(state: LeaseState) -> Millis | None:
    """When the next `LeaseTick` is due, if no other event comes first."""
    if state.stage == "proving":
        return Millis(state.since_ms + state.terms.timeouts.prove_ms)
    if state.stage == "running":
        return _report_by(state)
    if state.stage not in BALLOT:
        return None
    return state.terms.settle_by_ms if state.terms.channel else forced_rounds.due(state)


def _report_by(state: LeaseState) -> Millis | None:
    """An escrow expires without a window, so a run that was assigned late has to stop and report before that."""
    if state.terms.channel or not state.is_paid_by_use:
        return None
    return Millis(state.terms.settle_by_ms - forced_rounds.FORCE_AFTER_MS)


def _is_late(state: LeaseState, now: Millis) -> bool:
    return (due := _report_by(state)) is not None and now >= due


def _running_tick(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    return _ordered_to_stop(state, now) if _is_late(state, now) else (state, ())


def _tick(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    if not state.terms.channel:
        return forced_rounds.tick(state, event, now)
    return _channel_ended(state, None, now) if now >= state.terms.settle_by_ms else (state, ())


def is_at_work(state: LeaseState) -> bool:
    """Whether the member is still working towards its commitment. Until then it has to send signs of life: after a few
    silent seconds, the requester's node gives its place to another. After the commitment only the clocks of the job
    count."""
    return state.stage in AT_WORK


def owes_no_result(state: LeaseState) -> bool:
    """Return whether the member never voted, or the ledger has ended the job without an accepted result."""
    return state.body is None or bool(state.settlement and not decode(state.settlement.event, Settlement).accepted)


def _to(state: LeaseState, stage: LeaseStage, now: Millis, **changes: Any) -> LeaseState:
    return msgspec.structs.replace(state, stage=stage, since_ms=now, **changes)


def _checked(state: LeaseState, event: Checked, now: Millis) -> LeaseStep:
    if event.refusal:
        state = _to(state, "done", now, refusal=event.refusal)
        return state, (ack(state),)
    state = _to(state, "fetching", now)
    blobs = tuple(digest for _, digest in blobs_of(state.job, state.number))
    return state, (Fetch(blobs, (state.node,)),)


def _lingering(state: LeaseState, event: Lingering, now: Millis) -> LeaseStep:
    """Acknowledges the assignment, because its answer will take a while. An answer that comes at once needs no
    acknowledgement."""
    if state.acked:
        return state, ()
    state = msgspec.structs.replace(state, acked=True)
    return state, (ack(state),)


def _fetched(state: LeaseState, event: Fetched, now: Millis) -> LeaseStep:
    if event.missing:
        return _refuse(state, "blob_missing", now)
    if _is_late(state, now):
        return _refuse(state, "agreement expired", now)
    return _to(state, "running", now, runs=state.runs + 1), (Run(),)


def _running(state: LeaseState, event: Running, now: Millis) -> LeaseStep:
    state, effects = _lingering(state, Lingering(), now)
    state = msgspec.structs.replace(state, started=True)
    return state, (*effects, started(state))


def _refuse(state: LeaseState, reason: str, now: Millis) -> LeaseStep:
    state = _to(state, "done", now, refusal=reason)
    return state, (ack(state),)


def _cannot_finish(state: LeaseState, event: Unopenable | ProofFailed, now: Millis) -> LeaseStep:
    return _refuse(state, event.reason, now)


def _ran(state: LeaseState, event: Ran, now: Millis) -> LeaseStep:
    if not needs_check(event.body, state.terms):
        return _commit(state, event, now)
    state, effects = (state, ()) if state.started else _running(state, Running(), now)
    return _to(state, "proving", now), (*effects, Prove(event.body))


def _proved(state: LeaseState, event: ProofMade, now: Millis) -> LeaseStep:
    return _commit(state, Ran(event.body, event.nonce), now)


def _proving_tick(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    if now < state.since_ms + state.terms.timeouts.prove_ms:
        return state, ()
    state, effects = _refuse(state, "proof_out_of_time", now)
    return state, (*effects, Stop())


def _commit(state: LeaseState, event: Ran, now: Millis) -> LeaseStep:
    state = _to(
        state, "committed", now, body=event.body, nonce=event.nonce, final=event.final, use=event.use or msgspec.UNSET
    )
    # Without an escrow, the acknowledgement is the member's signature under the agreement.
    state, signature = _lingering(state, Lingering(), now) if state.terms.channel else (state, ())
    return state, (*signature, Send(state.node, claim(state).commit))


def _own_commit(state: LeaseState, event: OwnCommit, now: Millis) -> LeaseStep:
    return forced_rounds.show_if_closed(msgspec.structs.replace(state, commit=event.signed))


def _asked_again(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    """Repeats the present answer when the requester's node sends the assignment again."""
    value = event.value
    if event.sender != state.node:
        return state, ()
    if isinstance(value, RoundClose) and _paid(state):
        owed = (Send(state.node, each, after_save=False) for each in (claim(state).opening, delivery(state)))
        return state, (*final_evidence(state), *owed)
    if isinstance(value, CancelOrder):
        return _ordered_to_stop(state, now)
    if isinstance(value, Assignment) and body_digest("assignment", event.evidence.body) == state.assignment_id:
        return state, _present_answer(state)
    return state, ()


def _paid(state: LeaseState) -> bool:
    """Whether the ledger has paid for the claim. The member then still owes the result if the requester's side was
    away."""
    if state.settlement is None:
        return False
    ruled = decode(state.settlement.event, Settlement)
    if not state.terms.price_max_micro:  # a settlement lists no payment of 0
        return ruled.accepted and state.close is not None
    return any(paid.account == state.order.member and paid.reason == "price" for paid in ruled.payments)


def _present_answer(state: LeaseState) -> tuple[Effect, ...]:
    if state.refusal:
        return (ack(state),)
    if state.body is not None and (state.stage in BALLOT or _paid(state)):
        return (Send(state.node, claim(state).commit),)
    if state.stage in ("running", "proving") and state.started:
        return ack(state), started(state)
    return () if state.stage == "new" else (ack(state),)


def _ordered_to_stop(state: LeaseState, now: Millis) -> LeaseStep:
    if state.stage in UNFINISHED:
        return _to(state, "stopping", now), (Stop(),)
    return state, (cancel_ack(state),)


def _stop_again(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    return state, ((Stop(),) if isinstance(event.value, CancelOrder) and event.sender == state.node else ())


def _stopped(state: LeaseState, event: Stopped, now: Millis) -> LeaseStep:
    state = _to(state, "done", now, use=event.use or msgspec.UNSET)
    return state, (cancel_ack(state), *_bill_for_attempt(state), *use_report(state))


def _windows_at_work(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """If the requester's side has told only the ledger of the end, the run stops too: no more of it would be paid."""
    state, effects = forced_rounds.windows(state, event, now)
    if event.cause not in ("cancel", "settle") or not state.is_paid_by_use:
        return state, effects
    return _to(state, "stopping", now), (*effects, Stop())


def _windows_in_ballot(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    state, effects = forced_rounds.windows(state, event, now)
    return state, (*effects, *use_report(state))


def _windows_when_done(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Reports again, because a restart may have lost the first report."""
    state, effects = forced_rounds.cancelled(state, event, now)
    return state, (*effects, *use_report(state))


def _in_ballot(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    """Handles the messages after the commitment: the closing of the round, the openings of others, the receipt of the
    delivery, an order to stop."""
    value = event.value
    if isinstance(value, RoundClose) and event.sender == state.node:
        return _closed(state, value, event.evidence, now)
    if isinstance(value, Opening):
        return _other_opening(state, event, value, now)
    if isinstance(value, DeliveryAck) and event.sender == state.node:
        # The first one counts. Each is signed anew, so keeping the last would mean to save every repetition.
        return (state if state.delivery_ack else msgspec.structs.replace(state, delivery_ack=event.evidence)), ()
    if isinstance(value, RoundAbort) and event.sender == state.node:
        return msgspec.structs.replace(state, since_ms=now), ()
    return _asked_again(state, event, now)


def _closed(state: LeaseState, close: RoundClose, signed: Signed, now: Millis) -> LeaseStep:
    order = state.order
    if close.round != order.round or close.agreement != state.agreement_id or order.member not in close.members:
        return state, ()
    if len(close.members) != len(close.commits):
        return state, ()
    if close.commits[close.members.index(order.member)] != claim(state).commit.commit:
        return state, ()
    bill = _bill_for_opening(state) if state.close is None else ()
    if state.close is None:
        state = _to(state, "opened", now, close=signed)
    elif state.close.body != signed.body and state.reported:
        return state, ()
    elif state.close.body != signed.body:
        # The requester's node signed two closings of one round. The first one counts, and both together are evidence
        # against it (R8).
        proof = Equivocation(network=order.network, first=state.close, second=signed)
        return msgspec.structs.replace(state, reported=True), (Post(proof),)
    told = (state.node, *(member for member in close.members if member != order.member))
    state, effects = _deliver_if_accepted(state, now)
    state, posts = forced_rounds.show_if_closed(state)
    shown = (Send(member, claim(state).opening, after_save=False) for member in told)
    return state, (*final_evidence(state), *shown, *effects, *posts, *bill)


def _other_opening(state: LeaseState, event: Received, value: Opening, now: Millis) -> LeaseStep:
    """Takes an opening from the member that it belongs to. The requester's node may pass one on, but only one that
    opens its commitment, so that a false one cannot replace the true one."""
    if event.sender != value.member and not (event.sender == state.node and opens_its_place(state, value)):
        return state, ()
    if value.round != state.order.round or value.agreement != state.agreement_id:
        return state, ()
    if any(known.member == value.member for known in state.openings) or len(state.openings) >= OPENINGS_MAX:
        return state, ()
    state = msgspec.structs.replace(state, openings=(*state.openings, value))
    return _deliver_if_accepted(state, now)


def _deliver_if_accepted(state: LeaseState, now: Millis) -> LeaseStep:
    """Message 10: a member delivers its sealed result once it has computed for itself that the result is accepted."""
    if state.close is None:
        return state, ()
    if state.terms.is_joint and vote_of(claim(state).opening) is None:
        # The owner needs this share if the others agree and one of them lies. That one could hide its opening here.
        return state, (Send(state.node, delivery(state), after_save=False),)
    close = close_of(state.close.body)
    proof = state.terms.proof
    width = method_of(proof).width(close.round, close.audit_seed, close.commits[0])
    if len(state.openings) + 1 < method_of(proof).needed(width):
        return state, ()
    result = count_openings(valid_openings(state), proof, width)
    if result.outcome != "accepted" or result.choice != vote_of(claim(state).opening):
        return state, ()
    if state.stage == "opened":
        state = _to(state, "delivered", now)
    # Deliver again for each repeated closing: in this way the requester's side asks for a delivery that was lost.
    return state, (Send(state.node, delivery(state), after_save=False),)


def _settled(state: LeaseState, event: Settled, now: Millis) -> LeaseStep:
    stop: tuple[Effect, ...] = (Stop(),) if state.stage in ("running", "proving", "fetching") else ()
    return _to(state, "done", now, settlement=event.proof, force_due_ms=Millis(0)), stop


def _ledger_refused(state: LeaseState, event: TransactionRefused, now: Millis) -> LeaseStep:
    if event.status == "unknown_agreement":  # it was settled more than a day ago, while this member was away
        return _to(state, "done", now, force_due_ms=Millis(0)), ()
    return forced_rounds.refused(state, event, now)


def _restarted(state: LeaseState, event: Restarted, now: Millis) -> LeaseStep:
    """Continues from the saved state: repeats messages, and starts unfinished work again. But if the process ended
    twice while it ran this job, the job may be the cause, so it is refused."""
    if state.stage in UNFINISHED and state.runs >= RUNS_MAX:
        return _refuse(state, f"this provider's process ended {RUNS_MAX} times while it ran the job", now)
    if state.stage in UNFINISHED:
        return _to(state, "new", now, started=False, acked=False), (Check(),)
    if state.stage == "stopping":
        return state, (Stop(),)
    if state.stage == "committed":
        return state, (Send(state.node, claim(state).commit), *forced_rounds.resume(state))
    if state.stage in ("opened", "delivered"):
        assert state.close is not None
        close = close_of(state.close.body)
        state, effects = _closed(state, close, state.close, now)
        return state, (*effects, *forced_rounds.resume(state))
    return state, ()


def _abandoned(state: LeaseState, event: Abandoned, now: Millis) -> LeaseStep:
    return _refuse(state, "this provider was restored from a backup", now)


def _bill_for_opening(state: LeaseState) -> tuple[Effect, ...]:
    """Billing for a lease that a channel pays (docs/adr/0114). The member cannot turn to the ledger. It bills each
    lease once: when it opens its claim, because the opening names the result, or else when the lease ends."""
    offer = state.context.offer
    if not state.terms.channel or offer is None:
        return ()
    result = state.body if vote_of(claim(state).opening) else None
    return (Bill(due_micro(state.job, state.terms, offer, result, state.use or NO_USE)),)


def _bill_for_attempt(state: LeaseState) -> tuple[Effect, ...]:
    offer, has_run = state.context.offer, state.started or state.body is not None
    if not state.terms.channel or offer is None or not has_run or state.close is not None:
        return ()
    return (Bill(due_micro(state.job, state.terms, offer, None, state.use or NO_USE)),)


def _channel_ended(state: LeaseState, event: Vouchered | None, now: Millis) -> LeaseStep:
    """The requester's node has paid what it will pay, or the agreement has expired."""
    if state.stage in ("stopping", "done") or not state.terms.channel:
        return state, ()
    if state.stage == "running" and state.is_paid_by_use:
        return _ordered_to_stop(state, now)  # it is billed when its use is known
    stop: tuple[Effect, ...] = (Stop(),) if state.stage in ("running", "fetching") else ()
    return msgspec.structs.replace(state, stage="done", since_ms=now), (*stop, *_bill_for_attempt(state))


TABLE: dict[tuple[LeaseStage, type[LeaseEvent]], LeaseHandler] = {
    ("new", Checked): _checked,
    ("fetching", Fetched): _fetched,
    ("fetching", Lingering): _lingering,
    ("running", Lingering): _lingering,
    ("running", Running): _running,
    ("running", Ran): _ran,
    ("running", LeaseTick): _running_tick,
    ("running", Unopenable): _cannot_finish,
    ("proving", ProofMade): _proved,
    ("proving", ProofFailed): _cannot_finish,
    ("proving", LeaseTick): _proving_tick,
    ("stopping", Stopped): _stopped,
    ("stopping", Received): _stop_again,
    ("committed", Received): _in_ballot,
    ("opened", Received): _in_ballot,
    ("delivered", Received): _in_ballot,
    ("committed", LeaseTick): _tick,
    ("opened", LeaseTick): _tick,
    ("delivered", LeaseTick): _tick,
    ("committed", TransactionRefused): _ledger_refused,
    ("opened", TransactionRefused): _ledger_refused,
    ("delivered", TransactionRefused): _ledger_refused,
    ("new", WindowsOpened): forced_rounds.windows,
    ("fetching", WindowsOpened): _windows_at_work,
    ("running", WindowsOpened): _windows_at_work,
    ("proving", WindowsOpened): forced_rounds.windows,
    ("stopping", WindowsOpened): forced_rounds.cancelled,
    ("done", WindowsOpened): _windows_when_done,
    ("committed", WindowsOpened): _windows_in_ballot,
    ("opened", WindowsOpened): _windows_in_ballot,
    ("delivered", WindowsOpened): _windows_in_ballot,
}
ANY: dict[type[LeaseEvent], LeaseHandler] = {
    Received: _asked_again,
    OwnCommit: _own_commit,
    Settled: _settled,
    Vouchered: _channel_ended,
    Restarted: _restarted,
    Abandoned: _abandoned,
}
