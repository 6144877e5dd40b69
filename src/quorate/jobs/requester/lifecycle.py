"""The state machine of a job on the requester's node: the steps of `jobs/walk.py` as a table (stage, event) -> handler.

    matching ──Matched──▶ escrow ──Opened──▶ wraps ──Wrapped──▶ round ──all committed──▶ opening
                                 └── public job: no wraps ────▶ ▲                        │    │ threshold
                                                                └── split: fresh cohort ─┘    ▼
                                         done ◀──Settled── settling ◀──Stored── delivering ◀──┘

* In `wraps` the client encrypts the input key for each provider. In `opening` the providers reveal their votes.
* A check stays in `round` until its verdict is final, and never enters `opening` (`checks.py`).
* `collecting` fetches the differing results after a last round without a quorum, if the agreement pays for them.
* A cancellation or timeout leads to `stopping` until the providers have confirmed, and then to `settling`.
* A timeout in `escrow` ends the job at once. If the escrow opens afterwards, it is cancelled.
* `Abandoned` (the state was restored from a backup) fails an undecided job, which the ledger then settles.
* A `Settled` before `settling` ends the job, unless the ledger paid for a result that is still to be delivered.

This file uses no I/O, clock, randomness or signing: the time is the argument `now`, and messages are returned as
effects. Repeated and late messages change nothing. An event without a row for the current stage is ignored, since peers
may send anything at any time. See also `rounds.py` (voting), `endings.py` (how a job ends), `local_jobs.py` (jobs that
the node runs itself), `vouchers.py` (payment through a channel) and `proofs.py` (results that need a proof).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

from quorate.errors import cause_and_fix
from quorate.jobs.events import Abandoned, Received, Restarted, Settled, TransactionRefused
from quorate.jobs.ledger_refusals import describe_refusal, format_refusal
from quorate.jobs.requester import (
    checks,
    enclave_challenges,
    endings,
    local_jobs,
    proofs,
    rounds,
    split_votes,
    vouchers,
)
from quorate.jobs.requester.state import (
    CancelAsked,
    CheckRecord,
    Covered,
    JobEvent,
    JobState,
    JobStep,
    Matched,
    Opened,
    OwnRunEnded,
    Paid,
    ProofHeld,
    ProofRefuted,
    Returned,
    Stage,
    Stored,
    Tick,
    Unmatched,
    Wrapped,
    note,
    replace,
)
from quorate.jobs.requester.timeouts import phase_deadline
from quorate.market.amount_formatting import in_credits
from quorate.market.slot_waits import is_patient_vote
from quorate.model.agreement import EscrowOpened, Roster
from quorate.model.claim import Opening
from quorate.model.effects import Cover, Effect, FindOffers, Post
from quorate.model.enclave import MemberEvidence
from quorate.model.market.preemption import Stopping
from quorate.model.serialization.codec import encode
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import OpenEscrow
from quorate.model.units import DAY_MS, JobId, Millis
from quorate.verify.claims import needs_check
from quorate.verify.methods import uses_check

JobHandler: TypeAlias = Callable[[JobState, JobEvent, Millis], JobStep]

MATCH_RETRY_MS = 250
SETTLE_RETRY_MS = 15_000
"""How often an unanswered transaction is posted again. The ledger responds to a repeat by resending its event."""


def begin(job: Signed, job_id: JobId, secret: bytes, now: Millis, kept: bytes = b"", name: str = "") -> JobStep:
    """Return the initial state of a submitted job, and the action that looks for providers' offers.

    `secret` is 32 new random bytes. `kept` is the key of a private job, encrypted for its owner's key vault. `name` is
    the job's name in lists.

    `now` is the node's time in Unix milliseconds.
    """
    state = JobState(job=job, job_id=job_id, secret=secret, stage="matching", submitted_ms=now, stage_ms=now)
    return note(replace(state, kept=kept, name=name), now, "submitted"), (FindOffers(),)


def step(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Advance a job's state machine on the requester's node by one `event`. An event that does not fit the stage
    changes nothing.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    row = state.stage, type(event)
    handler = (checks.TABLE.get(row) if state.check else None) or TABLE.get(row)
    if isinstance(event, Abandoned):
        handler = _on_abandoned
    return handler(state, event, now) if handler else (state, ())


def must_save(before: JobState, after: JobState) -> bool:
    """Return whether the requester's node must write a job's state to disk after it changed from `before` to `after`.

    The node saves its own decisions, and everything that they depend on. After a restart it can request the providers'
    messages again.
    """
    return _select_durable_fields(before) != _select_durable_fields(after) or (
        before.rounds is not after.rounds and _count_positions(before) != _count_positions(after)
    )


def _select_durable_fields(state: JobState) -> tuple[object, ...]:
    # These two stages are not saved separately: after a restart the ledger confirms the open escrow again, and the
    # providers resend their reveals and deliveries.
    stage = {"wraps": "escrow", "delivering": "opening"}.get(state.stage, state.stage)
    ends = (state.ending, state.error, state.stopped, state.ended_ms, state.settled_ms)
    if not (state.check and state.rounds):
        return (stage, state.agreement, state.wraps, ends)
    # A member of a check may sleep for days after its claim, so that is saved too.
    claims = sum(slot.opening is not None for slot in state.current.slots), sum(one.stored for one in state.arrivals)
    return (stage, ends, claims, state.check.drawn, state.check.places, state.check.distrusted)


def _count_positions(state: JobState) -> list[tuple[int, ...]]:
    """Return, for each round of the job, its number, how many providers it needs, how many it has had and how many it
    still has.
    """
    return [(current.number, current.width, len(current.slots), len(current.live)) for current in state.rounds]


def deadline(state: JobState) -> Millis | None:
    """Return when the job's next timer (`Tick`) is due, or None if it needs none.

    The time is in Unix milliseconds on the node's clock.
    """
    if state.stage in ("here", "done"):
        return None
    if state.stage == "matching":
        return Millis(min(state.stage_ms + MATCH_RETRY_MS, phase_deadline(state)))
    if state.stage == "escrow":
        retry_ms = Millis(state.stage_ms + SETTLE_RETRY_MS)
        return retry_ms if state.ended_ms else min(retry_ms, phase_deadline(state))
    if state.stage == "settling":
        return Millis(state.stage_ms + SETTLE_RETRY_MS)
    if state.stage == "collecting":
        return split_votes.next_tick_ms(state)
    if state.check and state.stage in ("round", "delivering"):
        return checks.next_tick_ms(state)
    return Millis(min(rounds.next_tick_ms(state), phase_deadline(state)))


def _on_matched(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Record the terms and the candidate providers that were found for a job, and request that money is reserved for
    it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Matched)
    state = replace(state, stage="escrow", stage_ms=now, agreement=encode(event.agreement), roster=event.roster)
    state = replace(state, notes=(*state.notes, *event.removed))
    state = replace(state, ask=event.ask, answers=event.answers, offer=event.offer)
    terms = event.agreement
    if event.highest:
        state = replace(state, check=CheckRecord(highest=event.highest, places=terms.proof.replicas))
    offers = f"{len(event.roster.entries)} offers" if event.roster else "the ledger draws the members"
    rounds_text = f"up to {terms.rounds} round(s), {terms.reserves} reserve(s)"
    rounds_text = "or more in a dispute" if uses_check(terms.proof) else rounds_text
    return note(state, now, f"matched: {offers}, K={terms.proof.replicas}, {rounds_text}"), _request_funding(state)


def _request_funding(state: JobState) -> tuple[Effect, ...]:
    """Return the action that reserves money for the job: in an escrow on the ledger, or in its payment channel.

    The agreement is also signed separately, because the providers and the client receive it.
    """
    terms = state.terms
    if terms.channel:
        return (Cover(),)
    opening = OpenEscrow(
        network=terms.network, job=state.job, agreement=terms, roster=state.roster, ask=state.ask, offers=state.answers
    )
    return (Post(opening, beside=(terms,)),)


def _on_unmatched(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Handle a search that found too few providers: fail the job if waiting cannot help, and otherwise record why.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Unmatched)
    if event.is_final:
        state = replace(state, notes=(*state.notes, *event.removed))
        return endings.give_up(state, now, ending="failed", error=event.error, detail=event.detail)
    state = replace(state, stage_ms=now, error=event.error, detail=event.detail)
    if not any(line.text == event.detail for line in state.notes):
        state = note(replace(state, notes=(*state.notes, *event.removed)), now, event.detail)
    return state, ()


def _on_tick_while_matching(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Look for providers' offers again, or end the job if that search has timed out.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if now >= phase_deadline(state):
        return endings.give_up(
            state,
            now,
            ending="timed_out",
            error=state.error or "MatchTimeout",
            detail=state.detail or "the job timed out waiting for providers that fit it",
        )
    if now >= state.stage_ms + MATCH_RETRY_MS:
        return replace(state, stage_ms=now), (FindOffers(),)
    return state, ()


def _on_escrow_opened(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Start a job now that the ledger holds its money in escrow. If the job has ended meanwhile, release the money.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Opened)
    if event.event.agreement != state.agreement_id:
        return state, ()
    state = replace(
        state,
        escrow=event.proof,
        escrow_ms=now,
        beacon=event.event.beacon,
        roster=_select_roster(state, event.event),
        agreement_signed=event.agreement,
        answers=(),
    )
    return _start_funded_job(
        state, now, f"escrow of {in_credits(event.event.escrow_micro)} open at height {event.event.height}"
    )


def _on_channel_covered(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Start a job now that a payment channel has reserved the money for it.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Covered)
    state = replace(state, escrow=event.proof, escrow_ms=now, agreement_signed=event.agreement)
    return _start_funded_job(state, now, f"channel {state.terms.channel.hex()[:8]} pays; this node chose its provider")


def _start_funded_job(state: JobState, now: Millis, history_line: str) -> JobStep:
    """Assign a job whose money is reserved to its first providers, or first wait for the client to encrypt the input
    key for them.

    `history_line` is the line for the job's history that says who holds the money.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    # The job was cancelled or timed out while the escrow was opening. Cancel the escrow, so that the money is released.
    if state.ending != "completed":
        return endings.cancel(state, now)
    state = note(replace(state, stage="wraps", stage_ms=now, error="", detail=""), now, history_line)
    if state.wraps_keys and not state.wraps:
        return state, ()
    return _assign_first(state, now)


def _assign_first(state: JobState, now: Millis) -> JobStep:
    return checks.begin(state, now) if state.check else rounds.start_round(state, now)


def _select_roster(state: JobState, opened: EscrowOpened) -> Roster | None:
    """Return the job's list of candidate providers. For a smart-contract call, the ledger names them in its event
    `opened`.
    """
    return opened.panel.roster if opened.panel else state.roster


def _on_escrow_refused(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Handle the ledger's refusal to reserve money for a job: look for providers again if other offers could succeed,
    and otherwise fail the job with the ledger's reason.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, TransactionRefused)
    if event.noun != "open_escrow" or event.status == "already_open":
        return state, ()
    if state.ended_ms:
        return replace(state, stage="done"), ()
    if state.ask and event.status in ANSWER_REFUSALS:
        message = (
            f"the ledger refused a provider's bid ({event.status.replace('_', ' ')}: {event.detail}); fix: submit the "
            "job again to request new bids"
        )
        return endings.give_up(
            replace(state, stage="matching"), now, ending="failed", error="OfferRefused", detail=message
        )
    if event.status in RETRY_STATUSES:
        # Do not match again at once: until the ledger has listed the valid offers, the same ones would be chosen.
        state = replace(state, stage="matching", stage_ms=now, agreement=b"", roster=None)
        return note(state, now, f"ledger: {describe_refusal(event.status)[0]}; matching again"), ()
    error = REFUSALS.get(event.status, "PolicyRefused")
    # The ledger holds no money, so the job ends as if it had never been matched.
    state = replace(state, stage="matching")
    message = (
        event.detail
        if cause_and_fix(event.detail)[1]
        else f"the ledger refused the job: {format_refusal(event.status, event.detail)}"
    )
    return endings.give_up(state, now, ending="failed", error=error, detail=message)


def _on_keys_wrapped(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Record the job's input key, which the client has encrypted for each provider, and assign the job to its first
    providers.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Wrapped)
    if state.wraps:
        return state, ()
    recipients = f"{len(event.evidence)} attested enclaves" if event.evidence else f"{len(event.wraps)} members"
    state = replace(state, wraps=event.wraps, evidence=event.evidence)
    state = note(state, now, f"input key wrapped by the client for {recipients}")
    return _assign_first(state, now)


def _on_restarted(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Request again whatever the job was waiting for, after the requester's node has restarted.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    state = note(state, now, "node restarted")
    if state.stage == "matching":
        return state, (FindOffers(),)
    if state.stage == "escrow":
        return state, _request_funding(state)
    if state.stage == "settling":
        return state, (
            *endings.build_settlement_effects(state),
            *endings.fetch_missing_logs(state),
            *proofs.reverify_refuted_proofs(state),
        )
    state, effects = rounds.resume(state, now)
    return state, (*effects, *proofs.reverify_refuted_proofs(state))


def _on_abandoned(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Fail a job whose state comes from a backup.

    A job that only waits for the ledger has made all its decisions, so it continues as after a restart.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.stage == "here":
        return local_jobs.restart(state, event, now)
    if state.stage in ("matching", "escrow") and not state.ended_ms:
        state, _ = endings.give_up(state, now, ending="failed", error="JobFailed", detail=endings.ABANDONED)
    if state.stage == "done":
        return state, ()
    return _on_restarted(state, event, now) if state.stage in ("escrow", "settling") else endings.abandon(state, now)


def _on_tick_awaiting_keys(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """End the job if the client has not sent the input key, encrypted for each provider, in time.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not state.ended_ms and now >= phase_deadline(state):
        return endings.on_phase_timeout(state, now)
    return state, ()


def _on_tick_awaiting_escrow(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """End a job that has timed out waiting for the ledger to reserve its money, or request that again in case the
    response was lost.

    The ledger repeats its response for an escrow that exists.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if not state.ended_ms and now >= phase_deadline(state):
        return endings.on_phase_timeout(state, now)
    if now >= state.stage_ms + SETTLE_RETRY_MS:
        return replace(state, stage_ms=now), _request_funding(state)
    return state, ()


def _is_cut_off(state: JobState, event: Tick, now: Millis) -> bool:
    """Return whether this node can reach neither the ledger nor any provider that the job waits for.

    The providers may continue and settle without this node. So the job's timeouts pause as if the node were down, for
    as long as the ledger would resend its settlement.

    `event.island` has the reachable peers while the ledger is unreachable, and is None otherwise.
    """
    if event.island is None or state.terms.channel or now > state.terms.settle_by_ms + DAY_MS:
        return False
    if state.stage == "stopping" or (state.stage == "opening" and state.decided_ms):
        return False
    awaited = {slot.member for slot in state.current.live if rounds.is_awaited(state, slot)}
    return bool(awaited) and awaited.isdisjoint(event.island)


def _has_lost_all_providers(state: JobState, event: Tick, now: Millis) -> bool:
    """Return whether this node can reach none of the job's candidate providers, in a vote that waits for slow members.

    The cause is then probably this node's own connection, even if it can still reach a local ledger. Replacing the
    providers that are still working would keep only those that committed immediately. So the timeouts pause, for at
    most the job's wait for a slot. `now` is the node's time in Unix milliseconds.
    """
    core = state.value.core
    if event.peers is None or state.stage != "round" or not is_patient_vote(core):
        return False
    if now >= state.stage_ms + core.timeouts.until_start_ms or len(state.order) <= state.current.width:
        return False
    others = {entry.provider for entry in state.order} - {state.terms.node}
    return others.isdisjoint(event.peers) and not others <= event.departed


def _on_tick_in_round(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Handle a timer of a job that is assigned to providers: apply the timeouts of its phase and of each provider, and
    resend unanswered messages.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Tick)
    if _is_cut_off(state, event, now) or _has_lost_all_providers(state, event, now):
        return rounds.resume(state, now)[0], ()
    if state.stage != "round" and now >= phase_deadline(state):
        return endings.on_phase_timeout(state, now)
    if state.stage == "delivering" and (waited := endings.complete_if_delivered(state, now))[0].acknowledged:
        return waited
    # A member that has timed out is replaced by a reserve, and the round gets more time.
    state, replaced = rounds.drop_departed_members(state, event.departed, now)
    state, awaited = rounds.follow_absences(state, event, now)
    state, challenges = enclave_challenges.on_tick(state, event.heard, now)
    state, effects = rounds.on_tick(state, event.heard, now)
    if state.stage == "round" and now >= phase_deadline(state):
        return endings.on_phase_timeout(state, now)
    return state, (*replaced, *awaited, *challenges, *effects)


def _on_peer_returned(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Resend the job's messages that a provider may have missed, now that it is online again.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Returned)
    return rounds.on_member_returned(state, event.peer, now)


def _on_message(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Pass a provider's message about a job to its handler.

    A revealed result first needs its enclave attestation or cryptographic proof, if the job requires one.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Received)
    if isinstance(event.value, Stopping):
        return endings.note_preemption(state, event.sender, event.value, now), ()
    if isinstance(event.value, MemberEvidence):
        return enclave_challenges.on_evidence(state, event.sender, event.value, now)
    if (
        isinstance(event.value, Opening)
        and state.rounds
        and not enclave_challenges.is_reveal_attested(state, event.sender, event.value)
    ):
        return state, ()
    if isinstance(event.value, Opening) and needs_check(event.value.body, state.terms):
        return proofs.on_reveal(state, event.sender, event.value, now)
    return rounds.on_message(state, event, now)


def _on_proof_verified(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Count a provider's result, because the cryptographic proof of its run is valid."""
    assert isinstance(event, ProofHeld)
    return proofs.on_proof_verified(state, event, now)


def _on_proof_refuted(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Report a provider to the ledger, because the cryptographic proof of its run is invalid."""
    assert isinstance(event, ProofRefuted)
    return proofs.on_proof_refuted(state, event, now)


def _on_blobs_stored(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Record that providers' results are now stored on this node, and complete the job if they are enough."""
    assert isinstance(event, Stored)
    return endings.on_blobs_stored(state, event, now)


def _on_cancel(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Cancel the job at its user's request: stop its providers, and release its money."""
    return endings.cancel(state, now)


def _on_cancel_awaiting_escrow(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Cancel a job for which the ledger has not yet reserved money. For its user it ends at once.

    The escrow may be opening right now, and is cancelled when the ledger responds.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.ended_ms:
        return state, ()
    return endings.give_up(state, now, ending="cancelled", error="JobCancelled", detail=endings.CANCELLED)


def _on_settled(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Record that the ledger has paid or refunded the job. If the providers were paid and still owe the result, request
    it again.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Settled)
    after = endings.on_settled(state, event, now)
    return (after, ()) if after is state or after.stage in ("done", "collecting") else rounds.resume(after, now)


def _on_tick_while_settling(state: JobState, event: JobEvent, now: Millis) -> JobStep:
    """Post the transactions that pay or refund the job again, if the ledger has not confirmed them in time.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if now < state.stage_ms + SETTLE_RETRY_MS:
        return state, ()
    return replace(state, stage_ms=now), (*endings.build_settlement_effects(state), endings.build_close_request(state))


REFUSALS = {
    "balance_too_low": "UnaffordableJob",
    "state_conflict": "StateConflict",
    "unknown_contract": "UnknownContract",
    "panel_too_small": "CohortTooLarge",
    "jury_too_small": "JuryTooSmall",
    "already_refuted": "AlreadyRefuted",
    "too_late": "DisputeTooLate",
}
ANSWER_REFUSALS = frozenset({"offer_expired", "offer_changed", "offer_used"})  # the ledger refused a bid
CREDITS_BACK = "credits_are_free_again"
"""A status that this node sets itself when a refusal for lack of credits no longer applies (see
`node/roles/requester/credit_shortfalls.py`)."""
# After these refusals, the job is matched again, unless the ledger refused a bid.
RETRY_STATUSES = frozenset(
    {
        "offer_not_standing",
        "offer_expired",
        "agreement_expired",
        "operator_mismatch",
        "price_below_offer",
        "bond_uncovered",
        CREDITS_BACK,
    }
)
"""Refusals that a new match can cure. Most mean that the node's copy of the ledger's list of offers was wrong."""

TABLE: dict[tuple[Stage, type[JobEvent]], JobHandler] = {
    ("matching", Matched): _on_matched,
    ("matching", Unmatched): _on_unmatched,
    ("matching", Tick): _on_tick_while_matching,
    ("matching", CancelAsked): _on_cancel,
    ("matching", Restarted): _on_restarted,
    ("escrow", Opened): _on_escrow_opened,
    ("escrow", Covered): _on_channel_covered,
    ("escrow", TransactionRefused): _on_escrow_refused,
    ("escrow", Tick): _on_tick_awaiting_escrow,
    ("escrow", CancelAsked): _on_cancel_awaiting_escrow,
    ("escrow", Restarted): _on_restarted,
    ("wraps", Wrapped): _on_keys_wrapped,
    ("wraps", Tick): _on_tick_awaiting_keys,
    ("wraps", CancelAsked): _on_cancel,
    ("wraps", Restarted): _on_restarted,
    ("wraps", Settled): _on_settled,
    ("round", Received): _on_message,
    ("round", ProofRefuted): _on_proof_refuted,
    ("round", Tick): _on_tick_in_round,
    ("round", Returned): _on_peer_returned,
    ("round", CancelAsked): _on_cancel,
    ("round", Restarted): _on_restarted,
    ("round", Settled): _on_settled,
    ("opening", Received): _on_message,
    ("opening", Stored): _on_blobs_stored,
    ("opening", ProofHeld): _on_proof_verified,
    ("opening", ProofRefuted): _on_proof_refuted,
    ("opening", Tick): _on_tick_in_round,
    ("opening", Returned): _on_peer_returned,
    ("opening", CancelAsked): _on_cancel,
    ("opening", Restarted): _on_restarted,
    ("opening", Settled): _on_settled,
    ("delivering", Received): _on_message,
    ("delivering", Stored): _on_blobs_stored,
    ("delivering", Tick): _on_tick_in_round,
    ("delivering", Returned): _on_peer_returned,
    ("delivering", Restarted): _on_restarted,
    ("delivering", Settled): _on_settled,
    ("collecting", Stored): split_votes.on_blobs_stored,
    ("collecting", Tick): split_votes.on_tick,
    ("collecting", CancelAsked): lambda state, event, now: split_votes.end_collection(state, now),
    ("collecting", Restarted): split_votes.on_restarted,
    ("collecting", Settled): _on_settled,
    ("stopping", Received): _on_message,
    ("stopping", ProofRefuted): _on_proof_refuted,
    ("stopping", Tick): _on_tick_in_round,
    ("stopping", Returned): _on_peer_returned,
    ("stopping", Restarted): _on_restarted,
    ("stopping", Settled): _on_settled,
    ("here", OwnRunEnded): local_jobs.on_run_ended,
    ("here", CancelAsked): local_jobs.cancel,
    ("here", Restarted): local_jobs.restart,
    ("settling", Settled): _on_settled,
    ("settling", ProofRefuted): _on_proof_refuted,
    ("settling", Paid): vouchers.on_voucher_issued,
    ("settling", Restarted): _on_restarted,
    ("settling", Tick): _on_tick_while_settling,
    ("settling", TransactionRefused): lambda state, event, now: endings.on_transaction_refused(state, event, now),
}
