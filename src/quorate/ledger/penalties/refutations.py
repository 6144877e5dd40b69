"""Refutations: the penalties when a jury gets another result than the job that it reran (docs/adr/evidence.md).

The members that had agreed on the first result lose their bonds, and their operators lose their scores. This happens
once for a job. A jury that confirms the result, or reaches no quorum, changes nothing. If the disputed job was itself a
jury, this is an appeal: the members that it had refuted are cleared, but only if the appeal confirms their result.

If the accuser is the job's requester, the bond grows with the job's price (`sureties.burn_price_bond`). A *surety* is
an additional bond that the job demanded, and a *pledge* is the accuser's deposit for the draw of the jury.

A contract keeps its state. Money may have left it, and later calls have built on it, so nothing could be reverted
without harming others. Its *panel*, the providers that run its calls, is drawn anew.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.contract_panels import mark_panel_divided
from quorate.ledger.penalties import sureties
from quorate.ledger.reputation import apply_refutation, get_score, undo_refutation, withdraw_unbacked_offers
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import CaseRecord, Escrow, KeptEvent, State, credit_account, replace, with_escrow
from quorate.market.juries import repayments, with_first_requester_harmed
from quorate.model.claim import Vote
from quorate.model.dispute import Refuted, RestoredScore
from quorate.model.serialization.codec import encode
from quorate.model.settlement import ReputationEvent, Settlement
from quorate.model.units import MicroCredits, NodeId


class Ruled(NamedTuple):
    """The new state, the settlement including the lost bonds, and the `Refuted` event if there is one."""

    state: State
    settlement: Settlement
    refuted: tuple[Refuted, ...] = ()


def enforce_jury_verdict(state: State, escrow: Escrow, vote: Vote | None, settlement: Settlement) -> Ruled:
    """Punish the providers of a disputed job if its jury, which ran it again, has agreed on and delivered a different
    result (`vote`). `escrow` and `settlement` are those of the jury's run. Return the new state, the settlement with
    the penalties, and the event that announces them.

    For any other job or outcome, return the state and the settlement unchanged.
    """
    dispute = escrow.dispute
    record = state.cases.get(dispute.job) if dispute else None
    if dispute is None or record is None or record.refuted or vote is None or not dispute.is_refuted_by(vote):
        return Ruled(state, settlement)
    disputed = state.escrows.get(dispute.agreement)
    jurors = escrow.agreement.proof.replicas
    lost: dict[NodeId, int] = {}
    burnt: dict[NodeId, int] = {}
    for member in dispute.members:
        state, lost[member], burnt_micro = _take_bonds(state, member, escrow, disputed, record)
        if burnt_micro or record.surety is not msgspec.UNSET:
            burnt[member] = burnt_micro
        amount = lost[member] + burnt_micro
        moved = msgspec.structs.replace(build_movement(state, -amount, "refuted", job=dispute.job), count=jurors)
        state = withdraw_unbacked_offers(
            apply_refutation(record_movement(state, member, moved), member, dispute.job), member
        )
    cleared: tuple[NodeId, ...] = ()
    # In an appeal, the members that the first jury refuted are cleared only if this jury found their result.
    if record.overturned and record.overturned.is_refuted_by(vote):
        dispute = with_first_requester_harmed(dispute)
    elif record.overturned:
        cleared = record.overturned.members
        state = sureties.refund_sureties(state, record.burnt or (), record.overturned.job)
        for member in cleared:
            state = undo_refutation(state, member, record.overturned.job)
    # The accusation was right, so the pledge that discourages repeated draws goes back.
    state = credit_account(state, record.accuser, record.pledge_micro)
    state = record_movement(
        state, record.accuser, build_movement(state, record.pledge_micro, "pledge back", job=dispute.job)
    )
    payments = repayments(dispute, accuser=escrow.agreement.requester, jury_micro=settlement.paid_micro, lost=lost)
    for paid in payments:
        state = credit_account(state, paid.account, paid.amount_micro)
        state = record_movement(
            state, paid.account, build_movement(state, paid.amount_micro, "bond", job=dispute.job, other=paid.source)
        )
    scores = tuple(ReputationEvent(member, "refuted") for member in dispute.members)
    scores += tuple(ReputationEvent(member, "cleared") for member in cleared)
    restored = tuple(RestoredScore(member, get_score(state, member)) for member in cleared)
    if disputed:
        slashed = tuple(dict.fromkeys((*disputed.slashed, *dispute.members)))
        state = mark_panel_divided(with_escrow(state, msgspec.structs.replace(disputed, slashed=slashed)), disputed)
    total = MicroCredits(sum(lost.values()) + sum(burnt.values()))
    event = Refuted(
        network=state.network,
        job=dispute.job,
        jury=settlement.job,
        jurors=jurors,
        members=dispute.members,
        lost_micro=total,
        restored=restored,
        height=settlement.height,
        time_ms=settlement.time_ms,
    )
    record = msgspec.structs.replace(record, pledge_micro=0, refuted=KeptEvent(encode(event), state.events + 1))
    record = msgspec.structs.replace(record, burnt=tuple(burnt.items()) or msgspec.UNSET)
    settlement = msgspec.structs.replace(
        settlement, payments=(*settlement.payments, *payments), reputation=(*settlement.reputation, *scores)
    )
    return Ruled(replace(state, cases=state.cases.put(dispute.job, record)), settlement, (event,))


def _take_bonds(
    state: State, member: NodeId, jury: Escrow, disputed: Escrow | None, record: CaseRecord
) -> tuple[State, int, int]:
    """Take the bonds of a refuted member. Return the new state, the micro-credits to pay out, and those that are burnt.

    `jury` is the escrow of the jury, and `disputed` that of the refuted job, if the ledger still has it.
    """
    # A member loses only one bond per agreement, even if it was already slashed there for another offence.
    bond_micro = 0 if disputed and member in disputed.slashed else jury.agreement.bond_micro
    state, lost = confiscate_stake(state, member, most_micro=bond_micro)
    burnt = 0
    if record.surety is not msgspec.UNSET:
        state, burnt = sureties.burn_surety(state, member, record.surety)
    if not state.rules.bonds_follow_price or disputed is None or disputed.settlement is None:
        return state, lost, burnt
    # Anybody can dispute a public job for a small pledge, and try job after job until its accomplices are the jury.
    # Only the requester also pays the member's price for each such attempt, so only its dispute burns more.
    if disputed.agreement.requester not in (record.accuser, jury.agreement.requester):
        return state, lost, burnt
    state, more = sureties.burn_price_bond(state, member, disputed.settlement, jury.agreement.bond_micro + burnt)
    return state, lost, burnt + more
