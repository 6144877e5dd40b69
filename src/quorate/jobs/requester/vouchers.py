"""Pays for a job through a payment channel, with a voucher in place of an escrow and a settlement (docs/adr/market.md).

The job goes through the usual stages of `lifecycle.py`, but the event `Covered` (the channel has reserved the money)
ends the stage `escrow`, and `Paid` (the voucher is issued) ends `settling`. If the provider reveals no result, the job
can return to `matching` and exclude that provider's channel, which is added to `passed`.
"""

from __future__ import annotations

from quorate.jobs.requester.state import JobState, JobStep, Paid, note, replace
from quorate.jobs.requester.unfinished_cost import compute_reported_use
from quorate.market.amount_formatting import in_credits
from quorate.market.channel_dues import due_micro
from quorate.market.unfinished_runs import NO_USE
from quorate.model.assignment import CancelAck
from quorate.model.effects import FindOffers
from quorate.model.serialization.codec import decode
from quorate.model.units import Millis
from quorate.verify.verdicts import vote_of


def compute_owed_micro(state: JobState) -> int:
    """Return what the job's payment channel owes its provider, in micro-credits: the price of a delivered result, or of
    an unfinished run.
    """
    slot = state.current.slots[0] if state.rounds else None
    if slot is None or slot.gone or state.offer is None:
        return 0
    if state.acknowledged and slot.opening:
        return due_micro(state.value, state.terms, state.offer, slot.opening.body)
    has_run = bool(slot.started_ms) or any(decode(signed.body, CancelAck).started for signed in state.cancel_acks)
    # The ledger does not judge such a job, so this node decides: a provider that did not reveal its claim gets nothing.
    has_withheld = state.verdict is not None and slot.opening is None
    if not has_run or has_withheld:
        return 0
    # A provider that voted for a result but did not deliver it is not paid for its use, unless the user cancelled.
    is_undelivered = slot.opening is not None and vote_of(slot.opening) is not None and state.ending != "cancelled"
    return due_micro(
        state.value, state.terms, state.offer, None, NO_USE if is_undelivered else compute_reported_use(state, slot)
    )


def on_voucher_issued(state: JobState, event: object, now: Millis) -> JobStep:
    """Finish a job that a payment channel pays for, now that the channel's voucher (a signed running total) includes
    it.

    `event` is a Paid.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    assert isinstance(event, Paid)
    voucher = event.voucher
    state = replace(state, stage="done", voucher=voucher, settled_ms=now)
    message = f"paid {in_credits(voucher.part_micro)} by a voucher for a total of {in_credits(voucher.paid_micro)}"
    return note(state, now, message), ()


def may_move(state: JobState) -> bool:
    """Return whether a job that a payment channel pays for can move to another provider.

    It cannot after its provider has revealed a result, nor if the client would have to encrypt a key again, because the
    client may be offline.
    """
    return bool(state.terms.channel) and not state.wraps_keys and state.current.slots[0].opening is None


def move_to_another_provider(state: JobState, now: Millis) -> JobStep:
    """Look for another provider for a job, excluding the payment channel of the provider that failed.

    Nothing was paid under the old agreement, and nothing will be.

    `now` is the node's time in Unix milliseconds. Return the new state and the actions for the node to carry out.
    """
    channel = state.terms.channel
    why = state.current.slots[0].gone or "no claim was revealed"
    state = replace(state, stage="matching", stage_ms=now, moved_ms=now, passed=(*state.passed, channel))
    state = replace(state, agreement=b"", agreement_signed=None, roster=None, offer=None, escrow=None)
    state = replace(state, rounds=(), arrivals=())
    return note(state, now, f"channel {channel.hex()[:8]} is passed over ({why}); matching again"), (FindOffers(),)
