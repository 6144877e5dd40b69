"""Verifies payment approvals. An approval is a witness's call to a cover, and is proven by the call's receipt."""

from __future__ import annotations

from typing import NamedTuple

from quorate.crypto.digests import blob_digest
from quorate.errors import BadCommitment
from quorate.execute.contracts.outcomes import arguments_value
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest
from quorate.model.users.grant import did_of
from quorate.products.clauses.rules.cover import payout_of
from quorate.products.clauses.rules.log_entries import PaymentAsked
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.verify import check

APPROVE = "approve"


class Approval(NamedTuple):
    """A verified approval. `moved_micro` is the amount that this call paid out: 0 unless it triggered the payment, and
    only the difference if it corrects an earlier payment."""

    witness: str
    job: str
    moved_micro: int


def approval_in(receipt: Receipt, asked: PaymentAsked, network: Digest) -> Approval:
    """Verify that the receipt proves an applied approval of this payment, or raise BadCommitment or InvalidField."""
    report = check(receipt, network=network)
    if report.outcome not in ("valid", "valid_simulated"):
        raise BadCommitment(report.line, field="approval")
    parsed = ParsedReceipt(receipt)
    core, settlement = parsed.job.core, parsed.settlement
    call = core.effective_call
    if call is None or (call.contract.hex(), core.program.entry) != (asked.contract, APPROVE):
        raise BadCommitment(
            "the witness's payment approval is invalid: the receipt is not of a call to this cover's approve function",
            field="approval",
        )
    if parsed.job.input_digest != blob_digest(encode(arguments_value(tuple(payout_of(asked))))):
        raise BadCommitment(
            "the witness's approval is for a different event, receiver, amount or trail than the requested payment",
            field="approval",
        )
    # The result "read" is a call that changed nothing, because the contract already had the same vote.
    if settlement is None or settlement.call is None or settlement.call.result not in ("applied", "read"):
        raise BadCommitment(
            "the witness's approval call had no effect on the cover contract, so it does not count for the payment",
            field="approval",
        )
    moved = sum(payment.amount_micro for payment in settlement.payments if payment.reason == "transfer")
    return Approval(did_of(core.requester), report.job, moved)
