"""Takes bonds and lowers scores for proven equivocation (R8), and for openings withheld in a ledger window (R7).

Equivocation means that one signer has signed two different statements for the same step of the protocol:

    commit         one member, one assignment
    round end      RoundClose or RoundAbort of one round, by the requester's node
    delivery_ack   one round, by the requester's node; except in a job on shares, where members' results differ

Only the statements are compared, never their signatures. A member loses the agreement's bond, or its whole stake if
that is smaller; the requester gets it. The requester's side loses its bond from the escrow, or from the requester's
stake if the escrow is settled. The members that the closings name share it equally, and the first one gets the
remainder. If the closings name nobody, the account that posted the proof gets it. Each party loses at most one bond per
agreement. Dissent is never punished. Two different assignments or Acks are not equivocation: wrapped keys are random,
and a member may refuse later.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.ballots import check_signatures, read_statement
from quorate.ledger.reputation import update_scores, withdraw_unbacked_offers
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import Escrow, State, credit_account, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.claim import Commit, DeliveryAck, RoundAbort, RoundClose
from quorate.model.history.ledger_events import Slashed
from quorate.model.settlement import Payment, ReputationEvent
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Equivocation
from quorate.model.units import MicroCredits, Millis, NodeId

Contradictable = Commit | RoundClose | RoundAbort | DeliveryAck
KINDS: dict[str, type[Contradictable]] = {
    "commit": Commit,
    "round_close": RoundClose,
    "round_abort": RoundAbort,
    "delivery_ack": DeliveryAck,
}


class _SignedStatement(NamedTuple):
    """A statement, its signer, and the step of the protocol (`place`) for which only one may be signed."""

    value: Contradictable
    signer: NodeId
    place: tuple[str | bytes | int, ...]


def _read_contradictable(signed: Signed) -> _SignedStatement:
    """Decode a statement for a check of double signing. Raise Refusal for a type that cannot be contradicted."""
    value = read_statement(signed, KINDS)
    if isinstance(value, Commit):
        return _SignedStatement(
            value, signed.signer, ("commit", value.agreement, value.member, value.round, value.assignment)
        )
    phase = "delivery" if isinstance(value, DeliveryAck) else "round end"
    return _SignedStatement(value, signed.signer, (phase, value.agreement, value.round))


def punish_equivocation(state: State, call: Incoming[Equivocation]) -> Done:
    """Take the bond of an account that signed two contradicting statements. Raises Refusal."""
    first = _read_contradictable(call.value.first)
    second = _read_contradictable(call.value.second)
    escrow = state.escrows.get(first.value.agreement)
    if escrow is None:
        raise Refusal(Status.UNKNOWN_AGREEMENT)
    agreement = escrow.agreement
    refuse_if(first.value.network != state.network or second.value.network != state.network, Status.WRONG_AGREEMENT)
    of_member = isinstance(first.value, Commit)
    expected = first.value.member if isinstance(first.value, Commit) else agreement.node
    refuse_if(first.signer != expected or second.signer != expected, Status.WRONG_SIGNER)
    refuse_if(of_member and expected not in escrow.terms.members, Status.NOT_DRAWN)
    same_place = first.place == second.place
    refuse_if(not same_place or first.value == second.value, Status.NOT_EQUIVOCATION)
    refuse_if(agreement.is_joint and isinstance(first.value, DeliveryAck), Status.NOT_EQUIVOCATION)
    # The node signs for the requester's side, but the bond is the requester's.
    offender = expected if of_member else agreement.requester
    refuse_if(offender in escrow.slashed, Status.ALREADY_SLASHED)
    check_signatures((call.value.first, call.value.second), call.verify)
    if of_member:
        state, lost = slash_stake(state, escrow, offender)
    else:
        state, lost = _slash_requester(state, escrow, _list_named_members(escrow, first, second) or (call.signer,))
    state = with_escrow(
        state, msgspec.structs.replace(state.escrows[escrow.terms.agreement_id], slashed=(*escrow.slashed, offender))
    )
    reputation = (ReputationEvent(offender, "equivocated"),)
    state = record_lost_bonds(update_scores(state, reputation), escrow, lost, why="equivocated")
    event = Slashed(
        network=state.network,
        agreement=escrow.terms.agreement_id,
        offender=offender,
        payments=lost,
        reputation=reputation,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    return Done(state, (event,))


def _list_named_members(escrow: Escrow, *statements: _SignedStatement) -> tuple[NodeId, ...]:
    """Return the members that a closing (RoundClose) among `statements` lists. They share the requester's lost bond."""
    named = {member for item in statements if isinstance(item.value, RoundClose) for member in item.value.members}
    return tuple(member for member in escrow.terms.members if member in named)


def record_lost_bonds(state: State, escrow: Escrow, lost: tuple[Payment, ...], why: str) -> State:
    """Record lost bonds in the histories of both the offender and the recipient. This moves no money.

    `lost` has the payments, `escrow` names the job, and `why` is the offence, such as "withheld".
    """
    for paid in lost:
        state = record_movement(
            state, paid.source, build_movement(state, -paid.amount_micro, why, job=escrow.agreement.job)
        )
        gained = build_movement(state, paid.amount_micro, "bond", job=escrow.agreement.job, other=paid.source)
        state = record_movement(state, paid.account, gained)
    return state


def slash_stake(state: State, escrow: Escrow, offender: NodeId) -> tuple[State, tuple[Payment, ...]]:
    """Pay a member's bond from its stake to the requester. Return the new state and the payment, if there is one."""
    state, amount = confiscate_stake(state, offender, most_micro=escrow.agreement.bond_micro)
    if not amount:
        return state, ()
    requester = escrow.agreement.requester
    state = credit_account(state, requester, amount)
    return withdraw_unbacked_offers(state, offender), (
        Payment(source=offender, account=requester, amount_micro=MicroCredits(amount), reason="slash"),
    )


def _slash_requester(state: State, escrow: Escrow, harmed: tuple[NodeId, ...]) -> tuple[State, tuple[Payment, ...]]:
    """Take the bond of a job's requester as a penalty, and share it equally among the `harmed`; the first gets the
    remainder. Return the new state and the payments.

    The bond comes from the escrow while that is open, and from the requester's stake afterwards.
    """
    requester = escrow.agreement.requester
    bond = escrow.agreement.bond_micro
    if escrow.settlement is None:
        amount = escrow.bond_micro
        emptied = msgspec.structs.replace(escrow, balance_micro=escrow.balance_micro - amount, bond_micro=0)
        state = with_escrow(state, emptied)
    else:
        state, amount = confiscate_stake(state, requester, most_micro=bond)
        state = withdraw_unbacked_offers(state, requester)
    share, rest = divmod(amount, len(harmed))
    lost = []
    for place, member in enumerate(harmed):
        part = share + (rest if place == 0 else 0)
        if part:
            state = credit_account(state, member, part)
            lost.append(Payment(source=requester, account=member, amount_micro=MicroCredits(part), reason="slash"))
    return state, tuple(lost)
