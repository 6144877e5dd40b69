"""The transactions that end an agreement: Settle, Cancel, Expire and CloseForced. The first to close the escrow is
final. Each rule returns the new state with the events to log, or raises Refusal.

The escrow closes at once if the evidence proves the end: an accepted and delivered outcome, a split vote in all rounds,
or, in protocol 9, a Cancel after every drawn member has declared that it never started.

Any other end that the requester or its node requests waits for `windows.cancel_ms`, because only they have reported who
was assigned and who responded. In that window, a member may earn the attempt fee by posting its commitment
(ForceCommit), or by declaring that it had started (Cancel). It may also force its round (see `forced_rounds`) for the
full price, and anyone with a DeliveryAck may still settle. Afterwards, anyone may end the agreement with CloseForced or
Expire; the sequencer does so if nobody else does. So a requester cannot take the result and then cancel (R6).

A forced round ends the agreement early only if the ledger then pays for a result. Otherwise the job may continue,
because the ledger cannot see whether the requester's node has begun another round. It keeps the evidence until
`settle_by_ms`, when every round is over. Before that, the requester's side may end the agreement, and other members may
force their rounds.
"""

from __future__ import annotations

import msgspec

from quorate.ledger.account_history import record_settlement
from quorate.ledger.ballots import NOTHING, Ballots, JudgedTerms, gather_ballots, merge_ballots
from quorate.ledger.contract_panels import mark_panel_divided
from quorate.ledger.contracts import apply_call_effect, compute_call_effect, find_agreed_output
from quorate.ledger.escrows.cohort_draw import NEXT_BLOCK_DRAWS
from quorate.ledger.escrows.deposits import settle_deposits
from quorate.ledger.escrows.result_parts import drop_result_parts, is_awaited, is_uploaded
from quorate.ledger.escrows.use_reports import add_use_report, awaits_reports, pay_reported_use, stop_use_clock
from quorate.ledger.payouts import (
    Judgement,
    SettleCause,
    build_settlement,
    compute_payments,
    examine_evidence,
    judge_ballots,
)
from quorate.ledger.penalties.refutations import enforce_jury_verdict
from quorate.ledger.penalties.slashing import record_lost_bonds, slash_stake
from quorate.ledger.penalties.sureties import release_sureties
from quorate.ledger.reputation import update_scores
from quorate.ledger.rewards import collect_fee
from quorate.ledger.rule import BlockContext, Done, Incoming
from quorate.ledger.state import Escrow, OpenWindows, State, credit_account, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.runs.run_use import ReportUse
from quorate.model.settlement import Payment, ReputationEvent
from quorate.model.transaction import Cancel, CloseForced, Expire, Settle
from quorate.model.units import Digest, Millis
from quorate.verify.methods import method_of


class AlreadySettled(Refusal):
    """A refusal because the agreement is already settled. The response quotes the settlement."""

    def __init__(self, escrow: Escrow) -> None:
        super().__init__(Status.ALREADY_SETTLED)
        self.escrow = escrow


def require_open_escrow(state: State, agreement: Digest) -> Escrow:
    """Return the escrow of an agreement. Raise Refusal if it is unknown, not yet drawn, or already settled."""
    escrow = state.escrows.get(agreement)
    if escrow is None:
        refuse_if(agreement in state.undrawn, Status.TOO_EARLY, NEXT_BLOCK_DRAWS)
        raise Refusal(Status.UNKNOWN_AGREEMENT)
    if escrow.settlement is not None:
        raise AlreadySettled(escrow)
    return escrow


def settle_agreement(state: State, call: Incoming[Settle]) -> Done:
    """Pay out a job's escrow if the posted evidence proves the job's outcome.

    Otherwise only the requester's side may post it, and it opens a window after which the ledger decides.
    """
    escrow = require_open_escrow(state, call.value.agreement)
    value = call.value
    own_side = call.signer in (escrow.agreement.node, escrow.agreement.requester)
    refuse_if(bool(escrow.terms.check) and not own_side, Status.NOT_AUTHORISED, "only its requester settles a check")
    ballots, ruling = examine_evidence(escrow.terms, value.evidence, value.openings, call.verify)
    if ruling.paid or (ruling.conclusive and not awaits_reports(escrow, ruling)):
        ruling = pay_reported_use(escrow, ballots, ruling)
        _require_outcome(escrow, ruling, value.outcome)
        return _close_escrow(state, escrow, ruling, "settle", call.block, (value.outcome,))
    refuse_if(not own_side, Status.UNDECIDED)
    refuse_if(escrow.pending is not None and not may_continue(escrow, call.block), Status.WINDOW_OPEN)
    return _open_window(state, escrow, ballots, cause="settle", block=call.block)


def _require_outcome(escrow: Escrow, ruling: Judgement, outcome: bytes) -> None:
    """Raise Refusal unless `outcome` is the output that the providers agreed on in `ruling`. This applies to a contract
    call that is paid for; for any other job, `outcome` must be empty.
    """
    expected = escrow.call is not None and ruling.paid
    refuse_if(bool(outcome) != expected, Status.OUTCOME_MISMATCH, "missing" if expected else "not a call")
    refuse_if(expected and not find_agreed_output(ruling, (outcome,)), Status.OUTCOME_MISMATCH, "not the agreed one")


def cancel_agreement(state: State, call: Incoming[Cancel]) -> Done:
    """Cancel a job for its requester, or accept a provider's statement that it had started the cancelled job.

    Members that had started get at least the attempt fee. They have a window to show that, or their commitments.
    """
    escrow = require_open_escrow(state, call.value.agreement)
    own_side = call.signer in (escrow.agreement.node, escrow.agreement.requester)
    is_cancelled = escrow.pending is not None and escrow.pending.cause == "cancel"
    # The caller's node may also run its own contract call. It counts as a member only once the job is cancelled.
    if call.signer in escrow.terms.members and (is_cancelled or not own_side):
        return _record_member_start(state, escrow, call)
    refuse_if(not own_side, Status.NOT_AUTHORISED)
    refuse_if(escrow.pending is not None and not may_continue(escrow, call.block), Status.WINDOW_OPEN)
    ballots = gather_ballots(escrow.terms, call.value.evidence, openings=(), verify=call.verify)
    committed = any(ballot.seats for ballot in ballots.rounds)
    # A Cancel that overtakes an assignment also gets "not started". So if use is paid, keep the window for reports.
    if not escrow.uses and not committed and ballots.excused.issuperset(escrow.terms.members):
        return _close_escrow(state, escrow, judge_ballots(escrow.terms, ballots), "cancel", call.block)
    return _open_window(state, escrow, ballots, cause="cancel", block=call.block)


def _record_member_start(state: State, escrow: Escrow, call: Incoming[Cancel]) -> Done:
    """Record that a provider had started a job before it was cancelled, which earns it the attempt fee. Raise Refusal
    without an open cancellation window or without evidence."""
    pending = escrow.pending
    if pending is None or pending.cause != "cancel":
        raise Refusal(Status.NO_WINDOW)
    refuse_if(call.block.time_ms > pending.reveal_by_ms, Status.TOO_LATE)
    own = gather_ballots(escrow.terms, call.value.evidence, openings=(), verify=call.verify)
    refuse_if(call.signer not in own.started, Status.NOT_STARTED)
    if call.signer in pending.ballots.started:
        return Done(state)
    ballots = msgspec.structs.replace(pending.ballots, started=pending.ballots.started | {call.signer})
    pending = msgspec.structs.replace(pending, ballots=ballots)
    return Done(with_escrow(state, msgspec.structs.replace(escrow, pending=pending)))


def report_use(state: State, call: Incoming[ReportUse]) -> Done:
    """Record, once, a provider's report of the resources that its run used, so that an unfinished run can be paid.

    This needs no open window, because the requester's side may never open one.
    """
    return Done(with_escrow(state, add_use_report(require_open_escrow(state, call.value.agreement), call)))


def _open_window(state: State, escrow: Escrow, ballots: Ballots, cause: SettleCause, block: BlockContext) -> Done:
    """Open a window in which providers may add evidence, before a job ends without a proven outcome. `ballots` is the
    evidence so far, and `cause` is "cancel" or "settle"."""
    assert cause in ("cancel", "settle")
    until = block.time_ms + state.genesis.windows.cancel_ms
    if escrow.pending is not None:
        ballots = _merge_with_forced(escrow.terms, escrow.pending.ballots, ballots)
    escrow = stop_use_clock(escrow, block.time_ms)
    pending = OpenWindows(cause=cause, forced=False, commit_by_ms=until, reveal_by_ms=until, ballots=ballots)
    event = WindowsOpened(
        network=state.network,
        agreement=escrow.terms.agreement_id,
        cause=cause,
        round=0,
        commit_by_ms=Millis(until),
        reveal_by_ms=Millis(until),
        height=block.height,
        time_ms=Millis(block.time_ms),
    )
    return Done(with_escrow(state, msgspec.structs.replace(escrow, pending=pending)), (event,))


def _merge_with_forced(terms: JudgedTerms, forced: Ballots, own: Ballots) -> Ballots:
    """Return the requester's evidence about a job (`own`) combined with what providers posted to the ledger themselves
    (`forced`).

    If the two conflict because a member has signed two commitments, only that of the forced rounds counts: such a
    member must not be able to keep the escrow open.
    """
    try:
        return merge_ballots(terms, forced, own)
    except Refusal:
        return forced


def close_forced(state: State, call: Incoming[CloseForced]) -> Done:
    """Pay out a job's escrow by the evidence on the ledger, once the windows for posting evidence are over."""
    escrow = require_open_escrow(state, call.value.agreement)
    refuse_if(escrow.pending is None, Status.NO_WINDOW)
    return _close_pending(state, escrow, call.block)


def expire_agreement(state: State, call: Incoming[Expire]) -> Done:
    """End a job whose settlement deadline has passed, and refund its escrow except for the reported usage.

    If a window for evidence was ever opened, the evidence on the ledger decides instead.
    """
    escrow = require_open_escrow(state, call.value.agreement)
    if escrow.pending is not None:
        return _close_pending(state, escrow, call.block)
    refuse_if(call.block.time_ms <= escrow.agreement.settle_by_ms, Status.TOO_EARLY)
    ruling = pay_reported_use(escrow, NOTHING, judge_ballots(escrow.terms, NOTHING))
    return _close_escrow(state, escrow, ruling, "force" if ruling.dues else "expire", call.block)


def _close_pending(state: State, escrow: Escrow, block: BlockContext) -> Done:
    """Pay out a job's escrow by the evidence on the ledger. Raise Refusal while providers may still add to it."""
    pending = escrow.pending
    assert pending is not None
    refuse_if(block.time_ms <= pending.reveal_by_ms or may_continue(escrow, block), Status.TOO_EARLY)
    refuse_if(is_awaited(state, escrow, block.time_ms), Status.TOO_EARLY, "a member is posting its result")
    is_forced = pending.forced or is_uploaded(state, pending)
    ruling = judge_ballots(escrow.terms, pending.ballots, pay_commits=pending.cause == "cancel")
    ruling = pay_reported_use(escrow, pending.ballots, ruling)
    return _close_escrow(state, escrow, ruling, "force" if is_forced else pending.cause, block, pending.outputs)


def may_continue(escrow: Escrow, block: BlockContext) -> bool:
    """Return whether a job may go on although a provider moved one of its rounds onto the ledger, and the periods for
    posting evidence are over.

    A result that is paid for ends it, unless it is a single claim that another member may still be re-executing. A call
    or a jury has only one round, so its windows always end it.
    """
    pending = escrow.pending
    agreement = escrow.agreement
    if pending is None or pending.cause != "force" or escrow.opened.panel is not None:
        return False
    if not pending.reveal_by_ms < block.time_ms <= agreement.settle_by_ms:
        return False
    ruling = judge_ballots(escrow.terms, pending.ballots)
    if not ruling.paid or not method_of(agreement.proof).may_reexecute:
        return not ruling.paid
    ballot = pending.ballots.round(ruling.verdict.rounds[-1].round)
    # Only the round's closing (RoundClose) shows whether the requester's node chose the claim to be re-executed.
    return not ruling.verdict.reexecuted and (ballot is None or ballot.close is None)


def _close_escrow(
    state: State,
    escrow: Escrow,
    ruling: Judgement,
    cause: SettleCause,
    block: BlockContext,
    outputs: tuple[bytes, ...] = (),
) -> Done:
    """Pay out a job's whole escrow according to `ruling`, and record the settlement. `cause` is how the job ended, and
    `outputs` are the posted outputs of a contract call.

    This also takes the bonds of members that withheld their reveals, updates scores, applies the effect of a contract
    call, and enforces a jury's verdict.
    """
    terms = escrow.terms
    effect = compute_call_effect(state, escrow, ruling, outputs)
    # The requester's bond and an unused deposit never pay members; they go back to the requester.
    refund_micro = escrow.bond_micro + effect.refund_micro
    transfers = compute_payments(
        terms, ruling.dues, spend_micro=escrow.balance_micro - escrow.bond_micro, bond_micro=refund_micro
    )
    for transfer in transfers:
        state = credit_account(state, transfer.account, transfer.amount_micro)
    # A member loses at most one bond for each agreement.
    withheld = tuple(member for member in ruling.unopened if member not in escrow.slashed)
    slashes: tuple[Payment, ...] = ()
    for member in withheld:
        state, lost = slash_stake(state, escrow, member)
        slashes += lost
    scores = (*ruling.reputation, *(ReputationEvent(member, "withheld") for member in withheld))
    state = update_scores(state, scores)
    state = drop_result_parts(state, escrow)
    state = apply_call_effect(state, effect)
    if ruling.divided:
        state = mark_panel_divided(state, escrow)
    final_ruling = ruling._replace(reputation=scores)
    settlement = build_settlement(
        terms, final_ruling, (*transfers, *effect.payments, *slashes), cause, block, effect.settled
    )
    state = record_settlement(state, terms.agreement.requester, settlement)
    state = record_lost_bonds(state, escrow, slashes, why="withheld")
    for paid in transfers:
        if paid.reason == "price":
            state = collect_fee(state, paid.account, paid.amount_micro, settlement.job)
    state = settle_deposits(state, escrow, settlement)
    # Only a result that was paid for can be disputed later, or can refute another job.
    vote = ruling.verdict.vote if ruling.paid else None
    state = release_sureties(state, escrow, settlement)
    state, settlement, refuted = enforce_jury_verdict(state, escrow, vote, settlement)
    escrow = msgspec.structs.replace(
        escrow,
        balance_micro=0,
        bond_micro=0,
        deposit_micro=0,
        pending=None,
        uses=msgspec.UNSET,
        deposits=msgspec.UNSET,
        settlement=settlement,
        vote=vote,
        slashed=(*escrow.slashed, *withheld),
    )
    return Done(with_escrow(state, escrow), (settlement, *refuted))
