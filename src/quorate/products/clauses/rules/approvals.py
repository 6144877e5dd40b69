"""An approval is a witness's call of a cover. Its receipt proves it, so nobody needs the witness's word."""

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
    """`moved_micro` is 0 unless this approval was the one that paid. For a correction it is the difference."""

    witness: str
    job: str
    moved_micro: int


def approval_in(receipt: Receipt, asked: PaymentAsked, network: Digest) -> Approval:
    """The approval of exactly this payment, which the ledger has applied. Raises BadCommitment or InvalidField."""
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
    # A call that only reads has found the same vote there already.
    if settlement is None or settlement.call is None or settlement.call.result not in ("applied", "read"):
        raise BadCommitment(
            "the witness's approval call had no effect on the cover contract, so it does not count for the payment",
            field="approval",
        )
    moved = sum(payment.amount_micro for payment in settlement.payments if payment.reason == "transfer")
    return Approval(did_of(core.requester), report.job, moved)
