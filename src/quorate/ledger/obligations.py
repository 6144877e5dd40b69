"""Lists a node's open obligations. A node that is leaving, or has lost part of its data, needs the ledger for this."""

from __future__ import annotations

from quorate.ledger.stakes import list_hosted_services
from quorate.ledger.state import Escrow, State, Undrawn
from quorate.model.networks.node_departure import OBLIGATIONS_MAX, AskObligations, Obligation, Obligations
from quorate.model.units import NodeId


def list_obligations(state: State, node: NodeId, request: AskObligations) -> Obligations:
    """Return the open jobs, payment channels and services to which `node` is bound, with bonds at stake first.

    `request` supplies the nonce. The response depends on no clock, so all replicas of one state give the same bytes.
    """
    account = state.accounts.get(node)
    obligations = [
        _describe_obligation(escrow, node, state.time_ms)
        for escrow in state.escrows.values()
        if escrow.settlement is None and (node == escrow.agreement.node or _binds_member(escrow, node))
    ]
    due = [item for item in obligations if item.may_cancel or item.sealed_opening]
    channels = (key for key, item in state.channels.items() if node in (item.opened.node, item.opened.payee))
    return Obligations(
        network=state.network,
        nonce=request.nonce,
        offered_ms=max((state.offers[key].issued_ms for key in account.offers), default=0) if account else 0,
        agreements=len(obligations) + sum(_may_concern(undrawn, node) for undrawn in state.undrawn.values()),
        channels=tuple(sorted(channels)[:OBLIGATIONS_MAX]),
        seats=tuple(list_hosted_services(state, node)[:OBLIGATIONS_MAX]),
        due=tuple(sorted(due, key=lambda item: (not item.sealed_opening, item.agreement))[:OBLIGATIONS_MAX]),
    )


def _binds_member(escrow: Escrow, node: NodeId) -> bool:
    """A check binds no member on the ledger. Its pool also has providers that have stopped serving."""
    return node in escrow.terms.members and not escrow.terms.check


def _may_concern(undrawn: Undrawn, node: NodeId) -> bool:
    """Return whether `node` requested this job, whose providers are not yet drawn, or is one of the candidates."""
    return node == undrawn.agreement.node or (node in undrawn.record.prices and not undrawn.check)


def _describe_obligation(escrow: Escrow, node: NodeId, time_ms: int) -> Obligation:
    """Return what `node` may still have to do for an unsettled job: cancel it as its requester, or reveal the result
    that it committed to as a provider.

    `time_ms` is in Unix milliseconds.
    """
    windows = escrow.pending if escrow.pending and time_ms <= escrow.pending.reveal_by_ms else None
    seats = (ballot.seat(node) for ballot in windows.ballots.rounds) if windows else ()
    # A forced round does not rule out a Cancel: ledger time stops without blocks, so its windows may be over.
    is_ending = escrow.pending is not None and escrow.pending.cause != "force"
    return Obligation(
        agreement=escrow.terms.agreement_id,
        may_cancel=node == escrow.agreement.node and not is_ending,
        sealed_opening=next((seat.sealed_opening for seat in seats if seat and not seat.opening), b""),
        commit_by_ms=windows.commit_by_ms if windows else 0,
    )
