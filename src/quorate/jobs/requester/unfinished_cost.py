"""Estimates the cost of a job without a result from the resource use that its providers reported (docs/adr/jobs.md)."""

from __future__ import annotations

from collections.abc import Callable, Collection

from quorate.jobs.requester.state import JobState, Slot
from quorate.market.pricing import billed_fuel, meter_of, prices_for, spend_at_most
from quorate.market.unfinished_runs import NO_USE, fuel_per_ms_max, is_paid_by_use, use_pay, within_others, within_time
from quorate.model.assignment import CancelAck
from quorate.model.offer import Offer
from quorate.model.runs.run_use import RunUse
from quorate.model.runs.trap import FAILURES
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId


def compute_reported_use(state: JobState, slot: Slot) -> RunUse:
    """Return the computation and running time that the provider in `slot` reports for an unfinished job, capped by the
    time that this node has measured.
    """
    elapsed_ms = (slot.committed_ms or state.ended_ms) - slot.asked_ms
    use = next((ack.use for ack in _decode_cancel_acks(state) if ack.member == slot.member), None)
    if slot.opening and slot.opening.body.cpu_bucket_ms:
        use = RunUse(fuel=billed_fuel([slot.opening.body]), run_ms=elapsed_ms)
    return within_time(use or NO_USE, state.value.core, elapsed_ms)


def estimate_cancelled_cost(state: JobState, offer_of: Callable[[Digest], Signed]) -> int:
    """Return what the ledger will pay for a cancelled job, in micro-credits, if the members report the same use to it.

    `offer_of` returns the signed offer with a given digest.
    """
    started = {ack.member for ack in _decode_cancel_acks(state) if ack.started}
    reporting = {ack.member for ack in _decode_cancel_acks(state) if ack.use}
    return _estimate_cost(state, started, reporting, offer_of)


def estimate_failed_cost(state: JobState, offer_of: Callable[[Digest], Signed]) -> int:
    """Return about what the ledger will pay, in micro-credits, for a job whose members have all revealed a failure,
    such as a timeout. It is 0 for any other job.

    `offer_of` returns the signed offer with a given digest.
    """
    slots = state.current.slots if state.rounds else ()
    statuses = {slot.member: slot.opening.body.vote.status for slot in slots if slot.opening}
    if not FAILURES.issuperset(statuses.values()):
        return 0
    reporting = statuses if is_paid_by_use(state.value.core) else ()
    return _estimate_cost(state, statuses, reporting, offer_of)


def _estimate_cost(
    state: JobState, started: Collection[NodeId], reporting: Collection[NodeId], offer_of: Callable[[Digest], Signed]
) -> int:
    """Return the total pay of the `started` members. Those in `reporting` are paid for the use that they report, capped
    by that of the others (`within_others`). The rest get the attempt fee, the minimum pay for a started run."""
    if not started or state.roster is None:
        return 0
    core = state.value.core
    slots = [slot for slot in state.current.slots if slot.member in started]
    reported: dict[NodeId, RunUse] = {
        slot.member: compute_reported_use(state, slot) for slot in slots if slot.member in reporting
    }
    uses = within_others(
        reported, [slot.member for slot in slots if slot.commit], fuel_per_ms_max(core), state.terms.proof
    )
    offers = (decode(offer_of(entry.offer).body, Offer) for entry in state.roster.entries if entry.provider in started)
    total = sum(
        use_pay(prices_for(core, offer), uses.get(offer.provider, NO_USE), state.terms, meter_of(state.value))
        for offer in offers
    )
    # The ledger never pays more than the agreement allows.
    return min(total, spend_at_most(state.terms))


def _decode_cancel_acks(state: JobState) -> list[CancelAck]:
    """Return the providers' decoded confirmations that they have stopped the cancelled job."""
    return [decode(signed.body, CancelAck) for signed in state.cancel_acks]
