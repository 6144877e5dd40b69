"""How a member turns to the ledger if the requester's side stalls or cheats after the member has committed (protocol
R7).

    patience ends ──▶ asked ──windows open──▶ reveal ──commit window over──▶ close ──▶ (Settlement)
                       │ alone in its round and with a DeliveryAck in hand it settles by itself first
                       └ its RoundClose is refused ──▶ plain: the same without it

The member waits as long as the clocks of the job allow, but never beyond `settle_by_ms`. So it does not end a job that
others still run or that has a round left. It repeats its transactions until it knows the settlement. Otherwise it could
lose its bond: a commitment that is posted here must be opened before the windows end. The node adds a sealed copy of
the opening, in case the member loses its store.

Another member may force a round that it has lost, while the job goes on. The ledger then does not close the agreement
after the windows, and this member waits for the requester's side as before.
"""

from __future__ import annotations

import msgspec

from quorate.jobs.events import TransactionRefused
from quorate.jobs.member.state import LeaseState, LeaseStep, LeaseTick, close_of
from quorate.jobs.member.statements import cancel_ack, claim, valid_openings
from quorate.model.effects import Effect, Post, Send
from quorate.model.ledger_events import WindowsOpened
from quorate.model.signed_statements import Signed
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
"""How much longer than the clocks of the job a member waits for the next message of the requester's side."""
REVEALING = ("reveal", "close")
CLOSE_FAULTS = ("close_malformed", "close_conflict", "audit_seed_wrong", "commit_mismatch", "bad_signature")
"""Refusals that are the fault of the requester's node: it gave this member a bad RoundClose."""


def due(state: LeaseState) -> Millis:
    """When `tick` has to run next for a member that has committed."""
    return state.force_due_ms or patience_ends(state)


def patience_ends(state: LeaseState) -> Millis:
    """When the member stops waiting. If it has computed that its result is accepted, it waits only for the requester's
    answer. If it has opened, it waits for further rounds. If it has only committed, it waits for the others of its
    round."""
    clocks, terms = state.terms.timeouts, state.terms
    wait = FORCE_AFTER_MS
    if state.stage == "committed":
        wait += clocks.until_commit_ms
    elif state.stage == "opened":
        left = terms.rounds - state.order.round
        wait += clocks.verify_ms + left * (clocks.until_commit_ms + clocks.verify_ms)
    return Millis(min(state.since_ms + wait, terms.settle_by_ms - FORCE_AFTER_MS))


def tick(state: LeaseState, event: LeaseTick, now: Millis) -> LeaseStep:
    if now < due(state):
        return state, ()
    if state.commit is None:
        # The signature of the commitment is not saved, so the commitment is signed again first.
        return _next(state, state.forced, now + RETRY_MS), (Send(state.node, claim(state).commit),)
    if state.forced == "window":
        return show_commitment(state)
    if not state.forced and _can_settle(state):
        return _next(state, "settle", now + FORCE_AFTER_MS), (_settle(state),)
    if state.forced == "reveal":
        return _next(state, "close", state.close_due_ms or now + RETRY_MS), (*_proof(state), _reveal(state))
    if state.forced == "close":
        close = CloseForced(network=state.order.network, agreement=state.agreement_id)
        return _next(state, "close", now + RETRY_MS), (_reveal(state), Post(close))
    return _ask(state, now)


def windows(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Handles windows that the ledger has opened. In a forced round, the member commits in the first window, opens in
    the second, and then has the round closed. Before a cancellation, it shows its commitment to earn the attempt fee.
    If its round may have earned the price, it forces it."""
    if state.forced in REVEALING:
        return state, ()
    if event.cause == "force" and event.round < state.order.round and state.close is None:
        # This round still runs, and a vote that is shown now could be copied. If the job goes on, this member can force
        # its own round later.
        return state, ()
    if event.cause != "force":
        if state.commit is None:
            return cancelled(state, event, now)
        return _ask(state, now) if _may_earn_price(state) else (_next(state, "", 0, since_ms=now), (_commit(state),))
    window_ms = event.commit_by_ms - event.time_ms
    state = _next(
        state,
        "window",
        now + window_ms // 2,
        reveal_due_ms=Millis(now + window_ms + MARGIN_MS),
        close_due_ms=Millis(now + event.reveal_by_ms - event.time_ms + MARGIN_MS),
    )
    return show_if_closed(state)


def _may_earn_price(state: LeaseState) -> bool:
    """A member may not have heard the others, so it does not wait to see that the vote is split."""
    if state.stage == "opened" and state.terms.pays_split_vote:
        return vote_of(claim(state).opening) is not None
    return state.stage == "delivered"


def cancelled(state: LeaseState, event: WindowsOpened, now: Millis) -> LeaseStep:
    """Before a cancellation, a member that had started shows this to earn the attempt fee. A run that still goes on may
    yet commit."""
    unpaid = state.started and state.body is None and not state.refusal
    if event.cause != "cancel" or not unpaid:
        return state, ()
    shown = Cancel(network=state.order.network, agreement=state.agreement_id, evidence=(state.assignment,))
    return state, (Post(shown, own=(cancel_ack(state).value,)),)


def show_if_closed(state: LeaseState) -> LeaseStep:
    """Posts the commitment in an open window, together with the RoundClose, which fixes whose claims count. Without a
    RoundClose, or while the guest still runs, it waits for half of the window first."""
    ready = state.forced == "window" and state.commit is not None and state.close is not None
    return show_commitment(state) if ready else (state, ())


def show_commitment(state: LeaseState) -> LeaseStep:
    return _next(state, "reveal", state.reveal_due_ms), (_commit(state),)


def refused(state: LeaseState, event: TransactionRefused, now: Millis) -> LeaseStep:
    if state.commit is None:
        return state, ()
    if event.noun == "settle" and state.forced == "settle":
        return _ask(state, now)
    if event.noun == "force_reveal" and event.status == "too_early":
        return _next(state, "reveal", now + RETRY_MS), ()
    if event.noun == "close_forced" and event.status == "too_early":
        return _next(state, "", max(patience_ends(state), now + RETRY_MS)), ()
    if event.noun == "force_round" and event.status == "already_committed":
        # The windows are over, and the ledger has everything that this member can show.
        return _next(state, "close", state.terms.settle_by_ms + MARGIN_MS), ()
    if event.noun == "force_commit" and event.status in CLOSE_FAULTS and state.close is not None:
        return state, (_commit(state, with_close=False),)
    if event.noun != "force_round" or state.forced in REVEALING:
        return state, ()
    if event.status == "window_open":
        return _next(state, "reveal", now + RETRY_MS), (_commit(state),)
    if state.forced == "asked" and state.close is not None:
        # The ledger refused the RoundClose, so the member forces the round without it.
        return _next(state, "plain", now + RETRY_MS), (_force(state, with_close=False),)
    return _next(state, state.forced, now + FORCE_AFTER_MS), ()


def resume(state: LeaseState) -> tuple[Effect, ...]:
    """Posts again, after a restart, every transaction that may have been lost on its way to the ledger."""
    if state.commit is None or state.forced not in REVEALING:
        return ()
    return (_commit(state), *_proof(state), _reveal(state)) if state.forced == "close" else (_commit(state),)


def _ask(state: LeaseState, now: Millis) -> LeaseStep:
    plain = state.forced == "plain"
    return _next(state, "plain" if plain else "asked", now + RETRY_MS), (_force(state, with_close=not plain),)


def _next(state: LeaseState, forced: str, due_ms: int, **changes: Millis) -> LeaseState:
    return msgspec.structs.replace(state, forced=forced, force_due_ms=Millis(due_ms), **changes)


def _own(state: LeaseState) -> tuple[Signed, ...]:
    assert state.commit is not None
    return state.assignment, state.commit


def _evidence(state: LeaseState, with_close: bool) -> tuple[Signed, ...]:
    said = (state.close, state.delivery_ack) if with_close else ()
    return (*_own(state), *(signed for signed in said if signed is not None))


def _force(state: LeaseState, with_close: bool) -> Post:
    return _with_evidence(ForceRound, state, with_close)


def _commit(state: LeaseState, with_close: bool = True) -> Post:
    """Posts the commitment, with the RoundClose if there is one. It fixes whose claims count."""
    return _with_evidence(ForceCommit, state, with_close)


def _with_evidence(kind: type[ForceRound | ForceCommit], state: LeaseState, with_close: bool) -> Post:
    order, evidence = state.order, _evidence(state, with_close)
    return Post(
        kind(
            network=order.network,
            agreement=state.agreement_id,
            round=order.round,
            sealed_opening=b"",
            evidence=evidence,
        )
    )


def _reveal(state: LeaseState) -> Post:
    """Posts the opening, which names the result by its digest. The node adds the result itself if it is small."""
    order = state.order
    return Post(
        ForceReveal(
            network=order.network,
            agreement=state.agreement_id,
            round=order.round,
            opening=claim(state).opening,
            result=b"",
        )
    )


def _proof(state: LeaseState) -> tuple[Post, ...]:
    """Has the ledger check a claim that needs a proof. The node adds the files."""
    opening = claim(state).opening
    if state.commit is None or not needs_check(opening.body, state.terms):
        return ()
    files = ProofFiles(b"", b"", b"", b"")
    return (Post(CheckProof(opening.network, opening.agreement, state.commit, opening, files)),)


def _can_settle(state: LeaseState) -> bool:
    """Whether this member can settle alone: only if nobody else was in its round, and no round came before. The ledger
    wants the signed commitment behind each opening, and a member has its own alone. A forced round gives the others
    the chance to post theirs."""
    if state.delivery_ack is None or state.close is None or state.order.round > 1:
        return False
    return close_of(state.close.body).members == (state.order.member,) and len(valid_openings(state)) == 1


def _settle(state: LeaseState) -> Post:
    evidence = tuple(signed for signed in (*_own(state), state.close, state.delivery_ack) if signed)
    openings = tuple(valid_openings(state).values())
    return Post(
        Settle(
            network=state.order.network, agreement=state.agreement_id, evidence=evidence, openings=openings, outcome=b""
        )
    )
