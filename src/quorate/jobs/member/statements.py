"""Builds a provider's messages about its assignment. They depend only on its saved state, so that a repeated request
gets an identical response (rule R4 of docs/spec/protocol.md)."""

from __future__ import annotations

from quorate.jobs.member.state import LeaseState, decode_round_close
from quorate.model.assignment import Ack, CancelAck, CancelOrder, Started
from quorate.model.claim import Claim, Delivery, Opening
from quorate.model.effects import Post, Send
from quorate.model.runs.run_use import ReportUse
from quorate.model.units import NodeId
from quorate.verify.claims import build_claim, is_valid_opening
from quorate.verify.methods import method_of
from quorate.verify.verdicts import count_openings


def build_ack(state: LeaseState) -> Send:
    """Return the message with which a provider accepts an assigned job, or refuses it if the state has a refusal."""
    return Send(
        state.node,
        Ack(
            network=state.order.network,
            agreement=state.agreement_id,
            round=state.order.round,
            member=state.order.member,
            assignment=state.assignment_id,
            refusal=state.refusal,
        ),
    )


def build_started(state: LeaseState, *, is_repeating: bool = False) -> Send:
    """Return the message that the program has started, or (`is_repeating`) is rerun after a crash to measure fuel."""
    order = state.order
    value = Started(
        network=order.network,
        agreement=order.agreement,
        round=order.round,
        member=order.member,
        is_repeating=is_repeating,
    )
    return Send(state.node, value, after_save=False)


def build_own_claim(state: LeaseState) -> Claim:
    """Return this provider's claim about the job's result: the commitment (a hash) that it sends first, and the reveal
    that it sends later.

    Call this only after the run.
    """
    assert state.body is not None
    return build_claim(state.order, state.assignment_id, state.body, state.nonce)


def build_final_evidence(state: LeaseState) -> tuple[Send, ...]:
    """Return the message in which the provider's enclave attests to the result, or () for a job without an enclave.

    Send it just before the reveal, which does not count without it. Sending it earlier would disclose the vote.
    """
    return (Send(state.node, state.final, after_save=False),) if state.final else ()


def build_cancel_ack(state: LeaseState) -> Send:
    """Return the message with which a provider confirms that a job is cancelled, and says whether the run had started
    and what resources it used.
    """
    order = state.order
    ack = CancelAck(
        network=order.network,
        agreement=order.agreement,
        member=order.member,
        started=state.started or state.body is not None or bool(state.use),
        use=state.use or None,
    )
    return Send(state.node, ack)


def build_use_report(state: LeaseState) -> tuple[Post, ...]:
    """Return the transaction that reports a run's measured resource use to the ledger, which pays for that use.

    There is none if nothing was measured, or a payment channel pays.
    """
    if not state.use or state.terms.channel:
        return ()
    job = state.context.job.body
    return (
        Post(
            ReportUse(
                network=state.order.network,
                agreement=state.agreement_id,
                assignment=state.assignment,
                job=job,
                use=state.use,
            )
        ),
    )


def build_idle_cancel_ack(order: CancelOrder, member: NodeId) -> CancelAck:
    """Return the "not started" response of the provider `member` to the cancellation of a job that it has no record of.

    Either the assignment never arrived, or the provider died before it committed to a result.
    """
    return CancelAck(network=order.network, agreement=order.agreement, member=member, started=False)


def collect_valid_reveals(state: LeaseState) -> dict[NodeId, Opening]:
    """Return the revealed votes, by provider, that match the commitments (hashes) in the requester's list for this
    round.

    They are in the order of that list, and include this provider's own.
    """
    assert state.close is not None
    close = decode_round_close(state.close.body)
    known = {value.member: value for value in (*state.openings, build_own_claim(state).opening)}
    valid: dict[NodeId, Opening] = {}
    for member, commitment in zip(close.members, close.commits, strict=True):
        value = known.get(member)
        if value and value.network == close.network and is_valid_opening(value, commitment, state.terms):
            valid[member] = value
    return valid


def is_valid_peer_reveal(state: LeaseState, opening: Opening) -> bool:
    """Return whether `opening`, another provider's revealed vote, matches its commitment (hash) in the requester's list
    for this round.

    False until that list has arrived.
    """
    if state.close is None or opening.member == state.order.member:
        return False
    close = decode_round_close(state.close.body)
    commitment = dict(zip(close.members, close.commits, strict=True)).get(opening.member)
    return commitment is not None and is_valid_opening(opening, commitment, state.terms)


def is_vote_undecided(state: LeaseState) -> bool:
    """Return whether this provider has revealed its vote, and lacks reveals that could decide the round."""
    if state.close is None:
        return False
    close = decode_round_close(state.close.body)
    proof = state.terms.proof
    width = method_of(proof).width(close.round, close.audit_seed, close.commits[0])
    reveals = collect_valid_reveals(state)
    return len(reveals) < len(close.members) and count_openings(reveals, proof, width).outcome == "open"


def build_delivery(state: LeaseState) -> Delivery:
    """Return the message with which a provider delivers a job's result and log, identified by their hashes.

    The node adds small ones in full.
    """
    assert state.body is not None
    order = state.order
    return Delivery(
        network=order.network,
        agreement=order.agreement,
        round=order.round,
        member=order.member,
        result_digest=state.body.result_digest,
        log_digest=state.body.log_digest,
        result=b"",
        log=b"",
    )
