"""A provider's state machine for one assignment, called a *lease* (messages 5 to 10 of docs/spec/protocol.md).

    new ──Checked──▶ fetching ──Fetched──▶ running ──Ran──▶ committed ──RoundClose──▶ opened
          └─ refused ──▶ done                 │                                         │ threshold seen
                                              └─ CancelOrder ─▶ stopping ─▶ done        ▼
    (cheated or stalled: ForceRound to the ledger)               done ◀──Settlement── delivered

In a check the lease stays `committed` until the settlement. It shows its claim to the requester's node alone, and
cannot force a round. If that node does not settle, the use that the provider has reported is paid instead.

If the job's proof method needs a cryptographic proof, the stage `proving` follows `running`, with its own timeout. A
provider that fails to create the proof refuses the job, so that another provider replaces it.

A provider has one lease per agreement, because it is assigned in one round only. Its responses depend only on the saved
state, so a repeated message gets an identical response, and a restarted provider continues where it stopped (rule R4).
The commitment is sent only after the claim's body and nonce are saved. After the lease is done, a provider that was
paid still sends its commitment, reveal and result if the requester's node requests them.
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
    Repeating,
    Running,
    Stopped,
    Unopenable,
    Vouchered,
    WindowsDuringRelay,
    decode_assignment,
    decode_round_close,
)
from quorate.jobs.member.statements import (
    build_ack,
    build_cancel_ack,
    build_delivery,
    build_final_evidence,
    build_own_claim,
    build_started,
    build_use_report,
    collect_valid_reveals,
    is_valid_peer_reveal,
)
from quorate.market.channel_dues import due_micro
from quorate.market.pricing import billed_fuel
from quorate.market.slot_waits import QUICK_START_MS, compute_transfer_only_ms
from quorate.market.unfinished_runs import NO_USE, within_time
from quorate.model.assignment import Assignment, CancelOrder
from quorate.model.checks import AskClaim
from quorate.model.claim import DeliveryAck, Opening, RoundAbort, RoundClose
from quorate.model.effects import Bill, Check, Effect, Fetch, Post, Prove, Run, Send, Stop
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.runs.run_use import RunUse
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Equivocation
from quorate.model.units import Millis
from quorate.verify.claims import needs_check
from quorate.verify.methods import method_of, uses_check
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
    "Repeating",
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
BALLOT = ("committed", "opened", "delivered")  # the stages in which the provider takes part in the vote
OPENINGS_MAX = 64
REPORT_AFTER_MS = 60_000
USE_REPORTED = "use"  # the only value of `forced` in a check
RUNS_MAX = 2  # after this many interrupted starts of the program, the job is refused
LONG_RUNS_MAX = 10
"""The limit instead of `RUNS_MAX` if the last run began long ago. Desktops are switched off during long jobs."""


def begin(assignment: Signed, brief: bytes, now: Millis) -> LeaseStep:
    """Start a provider's work on a job: return its initial state, and the action that checks the signed `assignment`.

    `brief` is the encoded `Brief` (the job, its terms and the proof of its funding) that arrived with the first
    assignment.

    `now` is the node's time in Unix milliseconds.
    """
    value = decode_assignment(assignment.body)
    state = LeaseState(agreement_id=value.agreement, assignment=assignment, brief=brief, stage="new", since_ms=now)
    return state, (Check(),)


def step(state: LeaseState, event: LeaseEvent, now: Millis) -> LeaseStep:
    """Advance a provider's state machine for one assigned job by one `event`.

    An event that has no handler in the current stage changes nothing.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    handler = TABLE.get((state.stage, type(event))) or ANY.get(type(event))
    return handler(state, event, now) if handler else (state, ())


def must_save(before: LeaseState, after: LeaseState) -> bool:
    """Return whether the change from `before` to `after` must be written to disk.

    Recoverable changes are skipped: unfinished work can restart, and other providers resend their reveals. The lease is
    saved from the start, because the ledger may call for evidence before the provider commits, and a provider that had
    lost the lease would not notice that its bond is at stake.
    """
    return _select_durable_fields(before) != _select_durable_fields(after)


def _select_durable_fields(state: LeaseState) -> tuple[object, ...]:
    """Return the parts of a provider's state for one job that must be written to disk when they change."""
    stage = "new" if state.stage in UNFINISHED else "opened" if state.stage == "delivered" else state.stage
    # `commit` is left out: the member signs its commitment again each time it sends it.
    return (stage, state.runs, state.refusal, state.close, state.delivery_ack, state.forced, state.force_due_ms)


def deadline(state: LeaseState) -> Millis | None:
    """Return when the provider's next timer (`LeaseTick`) for this job is due, or None if it needs none.

    The time is in Unix milliseconds on the node's clock.
    """
    if state.stage == "proving":
        return Millis(state.since_ms + state.terms.timeouts.prove_ms)
    if state.stage == "running":
        return _compute_report_deadline(state)
    if state.stage not in BALLOT:
        return None
    if uses_check(state.terms.proof):
        return None if state.forced else _compute_use_deadline(state)
    return _compute_voucher_deadline(state) if state.terms.channel else forced_rounds.next_tick_ms(state)


def _compute_use_deadline(state: LeaseState) -> Millis:
    """Return when a member of a check reports its use. Most jobs settle sooner, and later it may be switched off."""
    return Millis(min(state.since_ms + REPORT_AFTER_MS, state.terms.settle_by_ms - forced_rounds.FORCE_AFTER_MS))


def _compute_voucher_deadline(state: LeaseState) -> Millis:
    """Return until when a provider that has committed waits for the voucher of a payment channel.

    The job reserves some of the channel's credits until then. The agreement's term includes the wait for a free slot,
    which is a day by default. That wait is over by now, so only the time for transfers counts.
    """
    terms = state.terms
    transfer_ms = compute_transfer_only_ms(terms.timeouts)
    if transfer_ms == terms.timeouts.until_start_ms:
        return terms.settle_by_ms
    wait_ms = 2 * transfer_ms + terms.timeouts.run_ms + terms.timeouts.verify_ms
    return Millis(min(terms.settle_by_ms, state.since_ms + wait_ms))


def _compute_report_deadline(state: LeaseState) -> Millis | None:
    """Return when a provider must stop a run that is paid by its resource use and report that use, or None if it has no
    such deadline.

    An escrow expires without notice, so a run that was assigned late must report before the expiry.

    The time is in Unix milliseconds on the node's clock.
    """
    if state.terms.channel or not state.is_paid_by_use:
        return None
    return Millis(state.terms.settle_by_ms - forced_rounds.FORCE_AFTER_MS)


def _is_late(state: LeaseState, now: Millis) -> bool:
    """Return whether the provider's deadline for reporting a run's resource use to the ledger has passed. False if
    there is none.

    `now` is the node's time in Unix milliseconds.
    """
    return (due_ms := _compute_report_deadline(state)) is not None and now >= due_ms


def _on_tick_while_running(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    """Stop a running job if the provider must now report its resource use to be paid for it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return _stop_work(state, now) if _is_late(state, now) else (state, ())


def _on_tick_after_commit(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    """Handle a timer after the provider has committed to its result: ask the ledger for payment when that is due.

    For a job paid through a channel, end the lease instead if the voucher is overdue.
    """
    if uses_check(state.terms.proof):
        is_due = not state.forced and now >= _compute_use_deadline(state)
        return (msgspec.structs.replace(state, forced=USE_REPORTED), build_use_report(state)) if is_due else (state, ())
    if not state.terms.channel:
        return forced_rounds.on_tick(state, event, now)
    return _end_channel_lease(state, None, now) if now >= _compute_voucher_deadline(state) else (state, ())


def is_at_work(state: LeaseState) -> bool:
    """Return whether the provider is still preparing, running, proving or stopping the job.

    Until it commits to a result it must send heartbeats: after a few seconds of silence, the requester's node replaces
    it. After the commitment only the job's timeouts apply.
    """
    return state.stage in AT_WORK


def owes_no_result(state: LeaseState) -> bool:
    """Return whether this provider has nothing to deliver: it has no result, or the job settled without one."""
    return state.body is None or bool(state.settlement and not decode(state.settlement.event, Settlement).accepted)


def _enter_stage(state: LeaseState, stage: LeaseStage, now: Millis, **changes: Any) -> LeaseState:
    """Return the provider's state for a job, moved to `stage`, with further `changes` to its fields.

    `now` is the node's time in Unix milliseconds.
    """
    return msgspec.structs.replace(state, stage=stage, since_ms=now, **changes)


def _on_checked(state: LeaseState, event: Checked, now: Millis) -> LeaseStep:
    """Fetch the program and the input of a job whose assignment passed the provider's checks, or else refuse it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if event.refusal:
        state = _enter_stage(state, "done", now, refusal=event.refusal)
        return state, (build_ack(state),)
    state = _enter_stage(state, "fetching", now)
    blobs = tuple(digest for _, digest in blobs_of(state.job, state.number))
    return state, (Fetch(blobs, (state.node,)),)


def _on_lingering(state: LeaseState, event: Lingering, now: Millis) -> LeaseStep:
    """Tell the requester's node, once, that this provider accepts the job, because the result will take a while.

    A prompt commitment to a result needs no such acknowledgement.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.acked:
        return state, ()
    state = msgspec.structs.replace(state, acked=True)
    return state, (build_ack(state),)


def _on_fetched(state: LeaseState, event: Fetched, now: Millis) -> LeaseStep:
    """Start the job's program after its files were fetched. Refuse the job if a file is missing or its agreement is
    about to expire.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if event.missing:
        return _refuse(state, "blob_missing", now)
    if _is_late(state, now):
        return _refuse(state, "agreement expired", now)
    return _enter_stage(state, "running", now, runs=state.runs + 1), (Run(),)


def _on_running(state: LeaseState, event: Running, now: Millis) -> LeaseStep:
    """Tell the requester's node that this provider has started the job's program.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state, effects = _on_lingering(state, Lingering(), now)
    state = msgspec.structs.replace(state, started=True)
    return state, (*effects, build_started(state))


def _on_repeating(state: LeaseState, event: Repeating, now: Millis) -> LeaseStep:
    """Ask the requester's node for more time while this provider reruns a crashed program to measure the fuel used."""
    return state, (build_started(state, is_repeating=True),)


def _refuse(state: LeaseState, reason: str, now: Millis) -> LeaseStep:
    """End this provider's work on a job, and send `reason` to the requester's node in a signed refusal.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = _enter_stage(state, "done", now, refusal=reason)
    return state, (build_ack(state),)


def _on_failure(state: LeaseState, event: Unopenable | ProofFailed, now: Millis) -> LeaseStep:
    """Refuse an assigned job, because the provider cannot decrypt its input or could not create the proof of its run.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return _refuse(state, event.reason, now)


def _on_run_ended(state: LeaseState, event: Ran, now: Millis) -> LeaseStep:
    """Send the requester the commitment (a hash) to the result of a finished run, or first start the prover if the
    result needs a cryptographic proof.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not needs_check(event.body, state.terms):
        return _commit(state, event, now)
    state, effects = (state, ()) if state.started else _on_running(state, Running(), now)
    return _enter_stage(state, "proving", now), (*effects, Prove(event.body))


def _on_proof_made(state: LeaseState, event: ProofMade, now: Millis) -> LeaseStep:
    """Send the requester the commitment (a hash) to this provider's result, now that the proof of its run exists.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return _commit(state, Ran(event.body, event.nonce), now)


def _on_tick_while_proving(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    """Stop the prover and refuse the job if creating the cryptographic proof of its run has timed out.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if now < state.since_ms + state.terms.timeouts.prove_ms:
        return state, ()
    state, effects = _refuse(state, "proof_out_of_time", now)
    return state, (*effects, Stop())


def _commit(state: LeaseState, event: Ran, now: Millis) -> LeaseStep:
    """Record the provider's result from `event`, and send the requester's node its commitment, a hash that fixes the
    result without revealing it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    use = event.use
    if use is None and uses_check(state.terms.proof):  # the run was too quick to be measured
        run_ms = max(1, now - state.since_ms)
        use = within_time(RunUse(billed_fuel([event.body]), run_ms), state.job.core, run_ms)
    state = _enter_stage(
        state, "committed", now, body=event.body, nonce=event.nonce, final=event.final, use=use or msgspec.UNSET
    )
    # A job paid through a channel has no escrow, so this acknowledgement is the provider's signature on the agreement.
    state, signature = _on_lingering(state, Lingering(), now) if state.terms.channel else (state, ())
    return state, (*signature, Send(state.node, build_own_claim(state).commit))


def _on_commit_signed(state: LeaseState, event: OwnCommit, now: Millis) -> LeaseStep:
    """Keep this provider's signed commitment (the hash of its result), and post it if the ledger is collecting
    commitments.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return forced_rounds.post_commitment_if_closed(msgspec.structs.replace(state, commit=event.signed))


def _on_repeated_request(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    """Respond, as a provider, to a repeated assignment, a cancellation, or a request for a result that is already paid
    for.

    Messages from anyone but the requester's node are ignored.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    value = event.value
    if event.sender != state.node:
        return state, ()
    # A member owes a result that the ledger has paid for, even though the lease is done.
    is_asked = isinstance(value, AskClaim) and uses_check(state.terms.proof) and state.body is not None
    if is_asked or (isinstance(value, RoundClose) and _is_paid(state)):
        owed = (
            Send(state.node, each, after_save=False) for each in (build_own_claim(state).opening, build_delivery(state))
        )
        return state, (*build_final_evidence(state), *owed)
    if isinstance(value, CancelOrder):
        return _stop_work(state, now)
    if isinstance(value, Assignment) and body_digest("assignment", event.evidence.body) == state.assignment_id:
        return state, _repeat_response(state)
    return state, ()


def _is_paid(state: LeaseState) -> bool:
    """Return whether the ledger has paid this provider for its result.

    If the requester was offline, the provider still owes it the result.
    """
    if state.settlement is None:
        return False
    settlement = decode(state.settlement.event, Settlement)
    if not state.terms.price_max_micro:  # a settlement lists no payment of 0
        return settlement.accepted and state.close is not None
    return any(paid.account == state.order.member and paid.reason == "price" for paid in settlement.payments)


def _repeat_response(state: LeaseState) -> tuple[Effect, ...]:
    """Return the messages that report this provider's progress to the requester again: its refusal, acknowledgement,
    start or commitment to a result."""
    if state.refusal:
        return (build_ack(state),)
    if state.body is not None and (state.stage in BALLOT or _is_paid(state)):
        return (Send(state.node, build_own_claim(state).commit),)
    if state.stage in ("running", "proving") and state.started:
        return build_ack(state), build_started(state)
    return () if state.stage == "new" else (build_ack(state),)


def _stop_work(state: LeaseState, now: Millis) -> LeaseStep:
    """Stop the provider's unfinished work on a job. If there is none, acknowledge the cancellation at once.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage in UNFINISHED:
        return _enter_stage(state, "stopping", now), (Stop(),)
    return state, (build_cancel_ack(state),)


def _on_message_while_stopping(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    """Stop the job's program again if the requester's node repeats its cancellation. Ignore other messages.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    return state, ((Stop(),) if isinstance(event.value, CancelOrder) and event.sender == state.node else ())


def _on_stopped(state: LeaseState, event: Stopped, now: Millis) -> LeaseStep:
    """Confirm to the requester that the job's program has stopped, and claim payment for the unfinished run from the
    payment channel or the ledger.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = _enter_stage(state, "done", now, use=event.use or msgspec.UNSET)
    return state, (build_cancel_ack(state), *_bill_for_attempt(state), *build_use_report(state))


def _on_windows_while_working(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Handle the ledger's call for evidence about a job that this provider is still fetching or running.

    If the job is being cancelled or settled and the run is paid by its resource use, stop the run, because further work
    would not be paid. The requester may have notified only the ledger.
    """
    state, effects = forced_rounds.on_windows_opened(state, event, now)
    if event.cause not in ("cancel", "settle") or not state.is_paid_by_use:
        return state, effects
    return _enter_stage(state, "stopping", now), (*effects, Stop())


def _on_windows_after_commit(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """React when the ledger calls for evidence about a job whose result this provider has committed to, and report the
    run's resource use.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state, effects = (
        (state, ()) if uses_check(state.terms.proof) else forced_rounds.on_windows_opened(state, event, now)
    )
    return state, (*effects, *build_use_report(state))


def _on_windows_during_relay(state: LeaseState, event: WindowsDuringRelay, now: Millis) -> LeaseStep:
    """Act like `_on_windows_after_commit`, if the others' reveals come only via the requester, who may withhold
    them."""
    state, effects = forced_rounds.on_windows_during_relay(state, event.windows, now)
    return state, (*effects, *build_use_report(state))


def _on_windows_when_done(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Handle the ledger's call for evidence about a job that this provider has already ended.

    If the job was cancelled after it had started, and before a result, claim the attempt fee, which is the minimum pay
    for a started run. Also report the run's resource use again, because a restart may have lost the first report.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state, effects = forced_rounds.claim_attempt_fee(state, event, now)
    return state, (*effects, *build_use_report(state))


def _on_message_after_commit(state: LeaseState, event: Received, now: Millis) -> LeaseStep:
    """Handle a message that arrives after this provider has committed to its result: the end of the round, another
    provider's revealed result, the acknowledgement of the delivery, or a cancellation.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    value = event.value
    if uses_check(state.terms.proof):
        return _on_repeated_request(state, event, now)
    if isinstance(value, RoundClose) and event.sender == state.node:
        return _on_round_closed(state, value, event.evidence, now)
    if isinstance(value, Opening):
        return _on_peer_reveal(state, event, value, now)
    if isinstance(value, DeliveryAck) and event.sender == state.node:
        # Keep the first DeliveryAck. Each repeat has a new signature, so keeping the last would cost a disk write each
        # time.
        return (state if state.delivery_ack else msgspec.structs.replace(state, delivery_ack=event.evidence)), ()
    if isinstance(value, RoundAbort) and event.sender == state.node:
        return msgspec.structs.replace(state, since_ms=now), ()
    return _on_repeated_request(state, event, now)


def _on_round_closed(state: LeaseState, close: RoundClose, signed: Signed, now: Millis) -> LeaseStep:
    """Reveal this provider's vote to the requester and the other providers, if `close` lists its commitment (the hash
    of its result).

    `close` is the requester's final list of the round's commitments, and `signed` is its signed form. Report the
    requester's node to the ledger if it has signed a different list before.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    order = state.order
    if close.round != order.round or close.agreement != state.agreement_id or order.member not in close.members:
        return state, ()
    if len(close.members) != len(close.commits):
        return state, ()
    # Reveal only if the signed RoundClose fixes this member's own commitment. Before the commitments are fixed, another
    # member could copy the vote.
    if close.commits[close.members.index(order.member)] != build_own_claim(state).commit.commit:
        return state, ()
    bill = _bill_for_reveal(state) if state.close is None else ()
    if state.close is None:
        state = _enter_stage(state, "opened", now, close=signed)
    elif state.close.body != signed.body and state.reported:
        return state, ()
    elif state.close.body != signed.body:
        # The requester's node signed two RoundCloses for one round. The first one counts, and both together are
        # evidence against it (R8).
        proof = Equivocation(network=order.network, first=state.close, second=signed)
        return msgspec.structs.replace(state, reported=True), (Post(proof),)
    recipients = (state.node, *(member for member in close.members if member != order.member))
    state, effects = _deliver_if_accepted(state, now)
    state, posts = forced_rounds.post_commitment_if_closed(state)
    reveals = (Send(member, build_own_claim(state).opening, after_save=False) for member in recipients)
    return state, (*build_final_evidence(state), *reveals, *effects, *posts, *bill)


def _on_peer_reveal(state: LeaseState, event: Received, value: Opening, now: Millis) -> LeaseStep:
    """Record the vote `value` that another provider has revealed, and deliver the result if enough votes now agree.

    `event` is the message that carried the vote. A reveal forwarded by the requester's node is accepted only if it
    matches its commitment, so that a forged reveal cannot displace the real one.
    """
    if event.sender != value.member and not (event.sender == state.node and is_valid_peer_reveal(state, value)):
        return state, ()
    if value.round != state.order.round or value.agreement != state.agreement_id:
        return state, ()
    if any(known.member == value.member for known in state.openings) or len(state.openings) >= OPENINGS_MAX:
        return state, ()
    state = msgspec.structs.replace(state, openings=(*state.openings, value))
    return _deliver_if_accepted(state, now)


def _deliver_if_accepted(state: LeaseState, now: Millis) -> LeaseStep:
    """Send the job's result to the requester once this provider has counted for itself that enough providers agree with
    it (protocol message 10).

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.close is None:
        return state, ()
    if state.terms.is_joint and vote_of(build_own_claim(state).opening) is None:
        # In a job on secret shares, deliver without counting votes. The owner needs this share if another member
        # delivers a false one, and that member could withhold its reveal to block the count here.
        return state, (Send(state.node, build_delivery(state), after_save=False),)
    close = decode_round_close(state.close.body)
    proof = state.terms.proof
    width = method_of(proof).width(close.round, close.audit_seed, close.commits[0])
    if len(state.openings) + 1 < method_of(proof).needed(width):
        return state, ()
    result = count_openings(collect_valid_reveals(state), proof, width)
    # The member counts for itself instead of trusting the requester's node, and delivers only a result that has won the
    # vote.
    if result.outcome != "accepted" or result.choice != vote_of(build_own_claim(state).opening):
        return state, ()
    if state.stage == "opened":
        state = _enter_stage(state, "delivered", now)
    # Deliver again for each repeated RoundClose: that is how the requester's side requests a lost delivery.
    return state, (Send(state.node, build_delivery(state), after_save=False),)


def _on_settled(state: LeaseState, event: Settled, now: Millis) -> LeaseStep:
    """End the provider's part in a job that the ledger has settled (paid or refunded), and stop any work in progress.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    stop: tuple[Effect, ...] = (Stop(),) if state.stage in ("running", "proving", "fetching") else ()
    return _enter_stage(state, "done", now, settlement=event.proof, force_due_ms=Millis(0)), stop


def _on_transaction_refused(state: LeaseState, event: TransactionRefused, now: Millis) -> LeaseStep:
    """Handle the ledger's refusal of a transaction with which this provider tried to get paid.

    Give up if the ledger has forgotten the job's agreement. Otherwise decide what to post next.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if event.status == "unknown_agreement":  # the job was settled over a day ago, while this node was offline
        return _enter_stage(state, "done", now, force_due_ms=Millis(0)), ()
    return forced_rounds.on_transaction_refused(state, event, now)


def _on_restarted(state: LeaseState, event: Restarted, now: Millis) -> LeaseStep:
    """Continue an assigned job after the provider has restarted: resend messages, and start unfinished work again.

    If the process has died repeatedly while it ran this job, the job may be the cause, so the provider refuses it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    runs_max = RUNS_MAX if now < state.since_ms + QUICK_START_MS else LONG_RUNS_MAX
    if state.stage in UNFINISHED and state.runs >= runs_max:
        return _refuse(state, f"this provider's process ended {state.runs} times while it ran the job", now)
    if state.stage in UNFINISHED:
        return _enter_stage(state, "new", now, started=False, acked=False), (Check(),)
    if state.stage == "stopping":
        return state, (Stop(),)
    if state.stage == "committed":
        again = build_use_report(state) if state.forced == USE_REPORTED else forced_rounds.repost_transactions(state)
        return state, (Send(state.node, build_own_claim(state).commit), *again)
    if state.stage in ("opened", "delivered"):
        assert state.close is not None
        close = decode_round_close(state.close.body)
        state, effects = _on_round_closed(state, close, state.close, now)
        return state, (*effects, *forced_rounds.repost_transactions(state))
    return state, ()


def _on_abandoned(state: LeaseState, event: Abandoned, now: Millis) -> LeaseStep:
    """Refuse a job whose state was restored from a backup, because the provider may have signed a result since."""
    return _refuse(state, "this provider was restored from a backup", now)


def _bill_for_reveal(state: LeaseState) -> tuple[Effect, ...]:
    """Return the provider's bill for the result that it reveals, or () unless a payment channel pays for the job.

    Such a job has no escrow from which the ledger could pay (docs/adr/market.md). The provider bills it once: when it
    reveals its vote, because that identifies the result, or else when its work ends.
    """
    offer = state.context.offer
    if not state.terms.channel or offer is None:
        return ()
    result = state.body if vote_of(build_own_claim(state).opening) else None
    return (Bill(due_micro(state.job, state.terms, offer, result, state.use or NO_USE)),)


def _bill_for_attempt(state: LeaseState) -> tuple[Effect, ...]:
    """Return the provider's bill for a run that started but whose result was never revealed, if a payment channel pays
    for the job, and otherwise nothing.
    """
    offer = state.context.offer
    has_run = state.started or state.body is not None
    if not state.terms.channel or offer is None or not has_run or state.close is not None:
        return ()
    return (Bill(due_micro(state.job, state.terms, offer, None, state.use or NO_USE)),)


def _end_channel_lease(state: LeaseState, event: Vouchered | None, now: Millis) -> LeaseStep:
    """End the provider's work on a job that a payment channel pays for, and bill any unfinished run.

    `event` is the arrival of the requester's voucher (its signed payment), or None if the agreement has expired.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage in ("stopping", "done") or not state.terms.channel:
        return state, ()
    if state.stage == "running" and state.is_paid_by_use:
        return _stop_work(state, now)  # the run is billed once it has stopped and its resource use is known
    stop: tuple[Effect, ...] = (Stop(),) if state.stage in ("running", "fetching") else ()
    return msgspec.structs.replace(state, stage="done", since_ms=now), (*stop, *_bill_for_attempt(state))


TABLE: dict[tuple[LeaseStage, type[LeaseEvent]], LeaseHandler] = {
    ("new", Checked): _on_checked,
    ("fetching", Fetched): _on_fetched,
    ("fetching", Lingering): _on_lingering,
    ("running", Lingering): _on_lingering,
    ("running", Running): _on_running,
    ("running", Repeating): _on_repeating,
    ("running", Ran): _on_run_ended,
    ("running", LeaseTick): _on_tick_while_running,
    ("running", Unopenable): _on_failure,
    ("proving", ProofMade): _on_proof_made,
    ("proving", ProofFailed): _on_failure,
    ("proving", LeaseTick): _on_tick_while_proving,
    ("stopping", Stopped): _on_stopped,
    ("stopping", Received): _on_message_while_stopping,
    ("committed", Received): _on_message_after_commit,
    ("opened", Received): _on_message_after_commit,
    ("delivered", Received): _on_message_after_commit,
    ("committed", LeaseTick): _on_tick_after_commit,
    ("opened", LeaseTick): _on_tick_after_commit,
    ("delivered", LeaseTick): _on_tick_after_commit,
    ("committed", TransactionRefused): _on_transaction_refused,
    ("opened", TransactionRefused): _on_transaction_refused,
    ("delivered", TransactionRefused): _on_transaction_refused,
    ("new", WindowsOpened): forced_rounds.on_windows_opened,
    ("fetching", WindowsOpened): _on_windows_while_working,
    ("running", WindowsOpened): _on_windows_while_working,
    ("proving", WindowsOpened): forced_rounds.on_windows_opened,
    ("stopping", WindowsOpened): forced_rounds.claim_attempt_fee,
    ("done", WindowsOpened): _on_windows_when_done,
    ("committed", WindowsOpened): _on_windows_after_commit,
    ("opened", WindowsOpened): _on_windows_after_commit,
    ("opened", WindowsDuringRelay): _on_windows_during_relay,
    ("delivered", WindowsOpened): _on_windows_after_commit,
}
# the handlers for any stage, if `TABLE` has none
ANY: dict[type[LeaseEvent], LeaseHandler] = {
    Received: _on_repeated_request,
    OwnCommit: _on_commit_signed,
    Settled: _on_settled,
    Vouchered: _end_channel_lease,
    Restarted: _on_restarted,
    Abandoned: _on_abandoned,
}
