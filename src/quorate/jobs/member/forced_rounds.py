"""Gets a provider paid through the ledger if the requester stalls or cheats after the provider has committed (R7).

In a *forced round* the ledger holds the vote itself, in two time windows: one for commitments (hashes of results) and
one for reveals. `LeaseState.forced` tracks the provider's progress:

    timeout ──▶ asked ──windows open──▶ window ──commitment posted──▶ reveal ──result revealed──▶ close

A provider that is alone in its round and has a DeliveryAck first tries to settle directly ("settle"). If the ledger
refuses a ForceRound that includes the requester's RoundClose, the provider retries without it ("plain").

The provider waits as long as the job's timeouts allow, but never beyond `settle_by_ms`, so it does not end a job that
others still run or that has a round left. It repeats its transactions until it sees the settlement, because it loses
its bond if a posted commitment is not revealed in time. The node attaches an encrypted copy of the reveal, in case the
provider loses its store. If another member forces a round that it lost while the job continues, the ledger leaves the
agreement open after the windows, and this provider goes on waiting for the requester.
"""

from __future__ import annotations

import msgspec

from quorate.jobs.events import TransactionRefused
from quorate.jobs.member.state import LeaseState, LeaseStep, LeaseTick, decode_round_close
from quorate.jobs.member.statements import build_cancel_ack, build_own_claim, collect_valid_reveals, is_vote_undecided
from quorate.model.effects import Effect, Post, Send
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import (
    Cancel,
    CheckProof,
    CloseForced,
    ForceCommit,
    ForceReveal,
    ForceRound,
    ProofFiles,
    Settle,
)
from quorate.model.units import Millis
from quorate.verify.claims import needs_check
from quorate.verify.verdicts import vote_of

RETRY_MS = 5_000
MARGIN_MS = 250
"""Wait this much longer than a window lasts, so that the next transaction arrives after its end."""
FORCE_AFTER_MS = 30_000
"""The grace period that a provider adds to the job's timeouts while it waits for the requester's next message."""
REVEALING = ("reveal", "close")  # the values of `forced` once the commitment is posted
CLOSE_ERRORS = ("close_malformed", "close_conflict", "audit_seed_wrong", "commit_mismatch", "bad_signature")
"""The ledger's refusal codes which mean that the requester's node gave this provider an invalid RoundClose."""


def next_tick_ms(state: LeaseState) -> Millis:
    """Return when a provider that has committed to its result must next take a step to get paid through the ledger.

    The time is in Unix milliseconds on the node's clock.
    """
    return state.force_due_ms or compute_wait_deadline(state)


def compute_wait_deadline(state: LeaseState) -> Millis:
    """Return when a provider stops waiting for the job's requester, and asks the ledger for its payment instead.

    A provider that has only committed (sent a hash of its result) waits for the others in its round. One that has
    revealed its result waits for the vote and any further rounds. One that has delivered an accepted result waits only
    for the requester's response. The time is in Unix milliseconds on the node's clock.
    """
    timeouts = state.terms.timeouts
    terms = state.terms
    wait = FORCE_AFTER_MS
    if state.stage == "committed":
        wait += timeouts.until_commit_ms + state.repeat_ms
    elif state.stage == "opened":
        left = terms.rounds - state.order.round
        wait += timeouts.verify_ms + left * (timeouts.until_commit_ms + timeouts.verify_ms)
    # Leave time to force the round before the escrow expires, however long the job's timeouts are.
    return Millis(min(state.since_ms + wait, terms.settle_by_ms - FORCE_AFTER_MS))


def on_tick(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    """Take a provider's next step, if one is due, to get paid through the ledger when the job's requester has stalled.

    It settles alone if it can. Otherwise it has the ledger hold the vote (a forced round): it posts the hash of its
    result, reveals the result, and has the vote closed.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if now < next_tick_ms(state):
        return state, ()
    if state.commit is None:
        # The signature of the commitment is not saved, so the commitment is signed again first.
        return _schedule(state, state.forced, now + RETRY_MS), (Send(state.node, build_own_claim(state).commit),)
    if state.forced == "window":
        return post_commitment(state)
    if not state.forced and _can_settle_alone(state):
        return _schedule(state, "settle", now + FORCE_AFTER_MS), (_build_settle(state),)
    if state.forced == "reveal":
        return _schedule(state, "close", state.close_due_ms or now + RETRY_MS), (
            *_build_proof_check(state),
            _build_force_reveal(state),
        )
    if state.forced == "close":
        close = CloseForced(network=state.order.network, agreement=state.agreement_id)
        return _schedule(state, "close", now + RETRY_MS), (_build_force_reveal(state), Post(close))
    return _force_round(state, now)


def on_windows_opened(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Handle the ledger's announcement that the job's providers can now post evidence of their work.

    In a forced round, the provider posts its commitment in the first window, reveals in the second, and then has the
    round closed. If the job is being cancelled, it posts its commitment to earn the attempt fee, or forces the round if
    its result may have earned the full price.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.forced in REVEALING:
        return state, ()
    if event.cause == "force" and event.round < state.order.round and state.close is None:
        # An earlier round was forced while this provider's round is still open, so a vote revealed now could be copied.
        # If the job continues, this provider can force its own round later.
        return state, ()
    if event.cause != "force":
        if state.commit is None:
            return claim_attempt_fee(state, event, now)
        return (
            _force_round(state, now)
            if _may_earn_price(state)
            else (_schedule(state, "", 0, since_ms=now), (_build_force_commit(state),))
        )
    # Use the lengths of the windows, not their end times: this node's clock may differ from the ledger's.
    window_ms = event.commit_by_ms - event.time_ms
    state = _schedule(
        state,
        "window",
        now + window_ms // 2,
        reveal_due_ms=Millis(now + window_ms + MARGIN_MS),
        close_due_ms=Millis(now + event.reveal_by_ms - event.time_ms + MARGIN_MS),
    )
    return post_commitment_if_closed(state)


def on_windows_during_relay(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Act like `on_windows_opened` for a provider that gets the others' reveals only through the requester's node.

    Also force the round if its vote looks undecided. Otherwise a requester could read the votes, forward none, and
    cancel the job, paying only the attempt fees.
    """
    may_win = vote_of(build_own_claim(state).opening) is not None and is_vote_undecided(state)
    if may_win and event.cause != "force" and state.commit is not None and state.forced not in REVEALING:
        return _force_round(state, now)
    return on_windows_opened(state, event, now)


def _may_earn_price(state: LeaseState) -> bool:
    """Return whether this provider could earn the job's full price by having the ledger hold the vote on the result.

    If the job also pays when members disagree, any revealed vote qualifies, as the others' votes may never arrive.
    """
    if state.stage == "opened" and state.terms.pays_split_vote:
        return vote_of(build_own_claim(state).opening) is not None
    return state.stage == "delivered"


def claim_attempt_fee(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Claim the attempt fee (the minimum pay for a started run) for a cancelled job that this provider has not
    finished.

    `event` is the ledger's call for evidence. A run that is still in progress may yet commit to a result.
    """
    unpaid = state.started and state.body is None and not state.refusal
    if event.cause != "cancel" or not unpaid:
        return state, ()
    cancel = Cancel(network=state.order.network, agreement=state.agreement_id, evidence=(state.assignment,))
    return state, (Post(cancel, own=(build_cancel_ack(state).value,)),)


def post_commitment_if_closed(state: LeaseState) -> LeaseStep:
    """Post this provider's commitment (the hash of its result) to the ledger, if the ledger is collecting commitments
    and the requester has closed the round.

    The requester's RoundClose is posted too, because it fixes whose results count. Without one, or while the program
    still runs, do nothing: `on_tick` posts the commitment after half of the window.
    """
    ready = state.forced == "window" and state.commit is not None and state.close is not None
    return post_commitment(state) if ready else (state, ())


def post_commitment(state: LeaseState) -> LeaseStep:
    """Post this provider's commitment (the hash of its result) to the ledger, and schedule the reveal of the result."""
    return _schedule(state, "reveal", state.reveal_due_ms), (_build_force_commit(state),)


def on_transaction_refused(state: LeaseState, event: TransactionRefused, now: Millis) -> LeaseStep:
    """Decide what to post next, and when, after the ledger has refused a transaction with which this provider tried to
    get paid for a job.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    if state.commit is None:
        return state, ()
    if event.noun == "settle" and state.forced == "settle":
        return _force_round(state, now)
    if event.noun == "force_reveal" and event.status == "too_early":
        return _schedule(state, "reveal", now + RETRY_MS), ()
    if event.noun == "close_forced" and event.status == "too_early":
        return _schedule(state, "", max(compute_wait_deadline(state), now + RETRY_MS)), ()
    if event.noun == "force_round" and event.status == "already_committed":
        # The windows are over, and the ledger has everything that this member can show.
        return _schedule(state, "close", state.terms.settle_by_ms + MARGIN_MS), ()
    # A bad RoundClose from the requester's node must not cost this member its pay, so it commits without it.
    if event.noun == "force_commit" and event.status in CLOSE_ERRORS and state.close is not None:
        return state, (_build_force_commit(state, with_close=False),)
    if event.noun != "force_round" or state.forced in REVEALING:
        return state, ()
    if event.status == "window_open":
        return _schedule(state, "reveal", now + RETRY_MS), (_build_force_commit(state),)
    if state.forced == "asked" and state.close is not None:
        # The ledger refused the RoundClose, so the member forces the round without it.
        return _schedule(state, "plain", now + RETRY_MS), (_build_force_round(state, with_close=False),)
    return _schedule(state, state.forced, now + FORCE_AFTER_MS), ()


def repost_transactions(state: LeaseState) -> tuple[Effect, ...]:
    """Return the transactions of a forced round that a provider must post again, because a restart may have lost them.

    There are none unless the provider has already posted its commitment.
    """
    if state.commit is None or state.forced not in REVEALING:
        return ()
    return (
        (_build_force_commit(state), *_build_proof_check(state), _build_force_reveal(state))
        if state.forced == "close"
        else (_build_force_commit(state),)
    )


def _force_round(state: LeaseState, now: Millis) -> LeaseStep:
    """Ask the ledger to hold the vote on a job's result itself (ForceRound), so that this provider gets paid, and
    schedule a retry.

    Omit the requester's list of commitments (RoundClose) if the ledger has refused it before.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    plain = state.forced == "plain"
    return _schedule(state, "plain" if plain else "asked", now + RETRY_MS), (
        _build_force_round(state, with_close=not plain),
    )


def _schedule(state: LeaseState, forced: str, due_ms: int, **changes: Millis) -> LeaseState:
    """Return the provider's state with its next step towards payment through the ledger scheduled.

    `forced` names the step, such as "reveal", or is empty for none. `due_ms` is its time in Unix milliseconds, or 0 for
    the usual wait. `changes` sets further time fields of the state.
    """
    return msgspec.structs.replace(state, forced=forced, force_due_ms=Millis(due_ms), **changes)


def _list_own_evidence(state: LeaseState) -> tuple[Signed, ...]:
    """Return the signed assignment and commitment (the hash of its result), which prove that this provider took part in
    the job.
    """
    assert state.commit is not None
    return state.assignment, state.commit


def _collect_evidence(state: LeaseState, with_close: bool) -> tuple[Signed, ...]:
    """Return the signed statements that prove this provider's part in a job to the ledger: its assignment and
    commitment.

    With `with_close`, add the requester's list of commitments (RoundClose) and acknowledgement of delivery, if it has
    them.
    """
    from_requester = (state.close, state.delivery_ack) if with_close else ()
    return (*_list_own_evidence(state), *(signed for signed in from_requester if signed is not None))


def _build_force_round(state: LeaseState, with_close: bool) -> Post:
    """Return the transaction with which a provider has the ledger hold the vote on a job's result, to get paid.

    `with_close` includes the requester's list of commitments (RoundClose) and acknowledgement of delivery as evidence.
    """
    return _build_with_evidence(ForceRound, state, with_close)


def _build_force_commit(state: LeaseState, with_close: bool = True) -> Post:
    """Return the transaction that posts this provider's commitment (the hash of its result) to the ledger.

    `with_close` includes the requester's RoundClose, which fixes whose results count, and its acknowledgement of
    delivery.
    """
    return _build_with_evidence(ForceCommit, state, with_close)


def _build_with_evidence(kind: type[ForceRound | ForceCommit], state: LeaseState, with_close: bool) -> Post:
    """Return a ledger transaction of this `kind` with the signed evidence of the provider's part in a job.

    `with_close` includes the requester's list of commitments (RoundClose) and acknowledgement of delivery. The node
    adds an encrypted copy of the reveal.
    """
    order = state.order
    evidence = _collect_evidence(state, with_close)
    return Post(
        kind(
            network=order.network,
            agreement=state.agreement_id,
            round=order.round,
            sealed_opening=b"",
            evidence=evidence,
        )
    )


def _build_force_reveal(state: LeaseState) -> Post:
    """Return the transaction that reveals to the ledger which result this provider has committed to.

    It contains the digest of the result. The node adds a small result itself.
    """
    order = state.order
    return Post(
        ForceReveal(
            network=order.network,
            agreement=state.agreement_id,
            round=order.round,
            opening=build_own_claim(state).opening,
            result=b"",
        )
    )


def _build_proof_check(state: LeaseState) -> tuple[Post, ...]:
    """Return the transaction that has the ledger verify the proof of this provider's result, if the result needs one.

    The node fills in the proof's files.
    """
    opening = build_own_claim(state).opening
    if state.commit is None or not needs_check(opening.body, state.terms):
        return ()
    files = ProofFiles(job=b"", program=b"", input=b"", proof=b"")
    return (
        Post(
            CheckProof(
                network=opening.network, agreement=opening.agreement, commit=state.commit, opening=opening, files=files
            )
        ),
    )


def _can_settle_alone(state: LeaseState) -> bool:
    """Return whether this provider can have the ledger pay it without a vote on the ledger.

    It must be the sole provider of the first round, and have the requester's acknowledgement of delivery. The ledger
    requires the signed commitment behind each reveal, and a provider has only its own. A forced round gives the others
    the chance to post theirs.
    """
    if state.delivery_ack is None or state.close is None or state.order.round > 1:
        return False
    return (
        decode_round_close(state.close.body).members == (state.order.member,) and len(collect_valid_reveals(state)) == 1
    )


def _build_settle(state: LeaseState) -> Post:
    """Return the transaction with which a job's only provider has the ledger pay it for the delivered result."""
    evidence = tuple(signed for signed in (*_list_own_evidence(state), state.close, state.delivery_ack) if signed)
    openings = tuple(collect_valid_reveals(state).values())
    return Post(
        Settle(
            network=state.order.network, agreement=state.agreement_id, evidence=evidence, openings=openings, outcome=b""
        )
    )
