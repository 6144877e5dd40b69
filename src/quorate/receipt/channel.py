"""Steps 7 and 12 of checking a receipt, for a job that a payment channel paid for (docs/adr/market.md).

The ledger has recorded only the opening of the channel. The payer's node and the payee have signed all the rest.
"""

from __future__ import annotations

from quorate.market.channel_dues import check_channel, due_micro
from quorate.model.network import Checkpoint
from quorate.model.payments.channel import ChannelOpened
from quorate.model.protocols import rules_among
from quorate.receipt.parsed_receipt import ParsedReceipt, require, short

FINAL = "final when the channel ends"
CHOSE = f"the requester's node chose the provider; {FINAL}"  # for the receipt's summary line
UNPAID = "no voucher pays for this job in full"


def check_opening(parsed: ParsedReceipt, opened: ChannelOpened, checkpoint: Checkpoint) -> str:
    """Check that a job's payment channel was opened by its requester, for its only provider and its node (step 7).

    `opened` is the ledger event that opened the channel, and `checkpoint` is the one that proves this event. Returns a
    summary sentence for the verification report.
    """
    check_channel(parsed.job, parsed.agreement, parsed.receipt.roster, opened)
    held = f"{opened.amount_micro} micro-credits held in channel {short(opened.channel)}"
    return f"{held} at height {opened.height}, as of checkpoint {checkpoint.height}"


def check_voucher(parsed: ParsedReceipt, opened: ChannelOpened) -> str:
    """Check that a receipt's voucher, the signed payment on a channel, is for this job and not too high (step 12).

    `opened` is the ledger event that opened the channel. Returns a summary sentence for the verification report, which
    is `UNPAID` if the voucher is missing or pays too little. Raises StepFailed.
    """
    # The job would otherwise be paid twice.
    require(parsed.receipt.settlement is None, "a channel pays for the job, and the ledger has settled it too")
    voucher = parsed.voucher
    signed = parsed.receipt.voucher
    if voucher is None or signed is None:
        return UNPAID
    require(signed.signer == opened.node, "the voucher is not signed by the node that the channel names")
    named = (voucher.network, voucher.channel, voucher.agreement)
    require(
        named == (parsed.network, opened.channel, parsed.agreement_id), "the voucher belongs to another channel or job"
    )
    require(
        voucher.part_micro <= voucher.paid_micro <= opened.amount_micro, "the voucher pays more than its channel holds"
    )
    require(voucher.part_micro <= _compute_amount_due(parsed), "the voucher pays more than was agreed")
    return f"{voucher.part_micro} micro-credits paid by a voucher, {FINAL}" if is_paid(parsed) else UNPAID


def is_paid(parsed: ParsedReceipt) -> bool:
    """Return whether the receipt has a voucher, a signed payment on a payment channel, that pays for the job in full.

    The receipt shows the exact price only for a delivered result. Without one, any voucher counts.
    """
    return parsed.voucher is not None and (
        not parsed.receipt.deliveries or parsed.voucher.part_micro == _compute_amount_due(parsed)
    )


def _compute_amount_due(parsed: ParsedReceipt) -> int:
    """Return the maximum that a payment channel may pay the provider for the receipt's job, in micro-credits."""
    (offer,) = parsed.offers.values()
    result = parsed.receipt.rounds[-1].openings[0].body if parsed.receipt.deliveries else None
    amount = due_micro(parsed.job, parsed.agreement, offer, result)
    if result is None and rules_among([offer.protocol]).pays_unfinished_runs:  # the run's fuel is unknown
        return max(amount, parsed.agreement.price_max_micro)
    return amount
