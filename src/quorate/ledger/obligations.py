"""Tells a node what it is still bound to. A node that leaves, or has forgotten a part of its past, cannot know that."""

from __future__ import annotations

from quorate.ledger.stakes import seats_of
from quorate.ledger.state import Escrow, State, Undrawn
from quorate.model.node_departure import OBLIGATIONS_MAX, AskObligations, Obligation, Obligations
from quorate.model.units import NodeId


def obligations_of(state: State, node: NodeId, ask: AskObligations) -> Obligations:
    """The answer depends on no clock, so all replicas of one state give the same bytes. Bonds at stake come first."""
    account = state.accounts.get(node)
    found = [
        _obligation(escrow, node, state.time_ms)
        for escrow in state.escrows.values()
        if escrow.settlement is None and (node == escrow.agreement.node or node in escrow.terms.members)
    ]
    due = [one for one in found if one.may_cancel or one.sealed_opening]
    channels = (key for key, one in state.channels.items() if node in (one.opened.node, one.opened.payee))
    return Obligations(
        network=state.network,
        nonce=ask.nonce,
        offered_ms=max((state.offers[key].issued_ms for key in account.offers), default=0) if account else 0,
        agreements=len(found) + sum(_may_concern(undrawn, node) for undrawn in state.undrawn.values()),
        channels=tuple(sorted(channels)[:OBLIGATIONS_MAX]),
        seats=tuple(seats_of(state, node)[:OBLIGATIONS_MAX]),
        due=tuple(sorted(due, key=lambda one: (not one.sealed_opening, one.agreement))[:OBLIGATIONS_MAX]),
    )


def _may_concern(undrawn: Undrawn, node: NodeId) -> bool:
    return node == undrawn.agreement.node or node in undrawn.record.prices


def _obligation(escrow: Escrow, node: NodeId, time_ms: int) -> Obligation:
    windows = escrow.pending if escrow.pending and time_ms <= escrow.pending.reveal_by_ms else None
    seats = (ballot.seat(node) for ballot in windows.ballots.rounds) if windows else ()
    # The time of a quiet ledger stands still, so the windows of a forced round may be over already.
    is_ending = escrow.pending is not None and escrow.pending.cause != "force"
    return Obligation(
        agreement=escrow.terms.agreement_id,
        may_cancel=node == escrow.agreement.node and not is_ending,
        sealed_opening=next((seat.sealed_opening for seat in seats if seat and not seat.opening), b""),
        commit_by_ms=windows.commit_by_ms if windows else 0,
    )
