"""Step 12 of checking a receipt: the settlement is in the ledger's log, and the ledger decided correctly.

Usually the settlement can be recomputed exactly. But the ledger may have seen other evidence than the receipt shows: a
member can settle with the revealed votes that it has, and members can post evidence directly to the ledger. In these
cases the step checks only that the payments stay within the bounds of the agreement.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from quorate.ledger.ballots import NOTHING, Ballot, Ballots, Seat
from quorate.ledger.payouts import build_settlement, compute_payments, judge_ballots
from quorate.ledger.rule import BlockContext
from quorate.market.pricing import attempt_pay, place_micro, spend_at_most
from quorate.model.network import Checkpoint
from quorate.model.payments.channel import ChannelOpened
from quorate.model.settlement import Payment, Settlement
from quorate.model.units import NodeId
from quorate.receipt.channel import check_voucher
from quorate.receipt.contract_call import CallEffect, check_call_effect, check_outcome
from quorate.receipt.job_and_agreement import verify_inclusion
from quorate.receipt.jury import check_and_remove_refutation
from quorate.receipt.parsed_receipt import ParsedReceipt, require, short
from quorate.verify.verdicts import vote_of

PENDING = "not settled yet: the ledger has not confirmed who was paid"


def check_settlement(parsed: ParsedReceipt, pinned: Checkpoint | None) -> str:
    """Check that the ledger recorded a job's settlement, and paid what the receipt's evidence requires (step 12).

    If a payment channel pays, its voucher is checked instead. `pinned` is a ledger checkpoint that the reader already
    trusts, if any. Returns a summary sentence for the verification report, which is `PENDING` if the job is not settled
    yet. Raises StepFailed or PeerError.
    """
    check_outcome(parsed)
    if isinstance(parsed.opened, ChannelOpened):
        return check_voucher(parsed, parsed.opened)
    require(parsed.receipt.voucher is None, "the receipt has a voucher, although an escrow pays for the job")
    settlement = parsed.settlement
    proven = parsed.receipt.settlement
    if settlement is None or proven is None:
        return PENDING
    checkpoint = verify_inclusion(parsed, proven, pinned)
    _check_one_log(parsed, checkpoint)
    named = (settlement.network, settlement.agreement, settlement.job)
    require(
        named == (parsed.network, parsed.agreement_id, parsed.job_id), "the settlement belongs to another agreement"
    )
    after = settlement.height >= parsed.opened.height and settlement.time_ms >= parsed.opened.time_ms
    require(after, "the settlement is dated before the escrow")
    within = settlement.height <= checkpoint.height and settlement.time_ms <= checkpoint.time_ms
    require(within, "the settlement is dated after its checkpoint")
    effect = check_call_effect(parsed, settlement)
    how = _check_payments(parsed, check_and_remove_refutation(parsed, settlement), effect)
    called = f"; the call is {effect.settled.result}" if effect.settled else ""
    paid = f"{settlement.cause}: {settlement.paid_micro} micro-credits paid"
    return f"{paid}, {how}, as of checkpoint {checkpoint.height}{called}"


def _check_one_log(parsed: ParsedReceipt, checkpoint: Checkpoint) -> None:
    """Raise StepFailed if the ledger's checkpoints for a job's escrow and its settlement cannot belong to one history.

    `checkpoint` is that of the settlement. Only the sizes, heights and roots of the log are compared.
    """
    first = verify_inclusion(parsed, parsed.receipt.escrow, pinned=None)
    require(
        first.size != checkpoint.size or first.root == checkpoint.root,
        "the ledger has signed two different logs of the same size",
    )
    ordered = (first.size <= checkpoint.size) == (first.height <= checkpoint.height)
    require(ordered or first.size == checkpoint.size, "the ledger's log shrank")


def _check_payments(parsed: ParsedReceipt, settlement: Settlement, effect: CallEffect) -> str:
    """Check the payments in a job's settlement, by recomputing them or else against the limits of the agreement.

    `effect` has the payments of a contract call, which are already checked. Returns a phrase for the report that says
    which check applied. Raises StepFailed.
    """
    if any(settlement == expected for expected in _recompute_settlements(parsed, settlement, effect)):
        return "recomputed to the unit"
    # An exact match cannot be required where the ledger may have seen evidence that is not in the receipt: in a forced
    # settlement, or when no result was accepted. Any other mismatch is a wrong payment.
    open_to_others = settlement.cause == "force" or (
        settlement.cause in ("cancel", "settle") and not settlement.accepted and not parsed.receipt.verdict.accepted
    )
    require(open_to_others, "the settlement does not follow from the evidence")
    of_call = [item for item in settlement.payments if item.reason in ("deposit", "transfer")]
    require(
        len(of_call) == len(effect.payments), "the settlement has a deposit or a transfer that no contract call made"
    )
    _check_bounds(parsed, settlement)
    _check_one_result(parsed, settlement)
    return "within the agreement, on evidence that others posted"


def _recompute_settlements(parsed: ParsedReceipt, settlement: Settlement, effect: CallEffect) -> Iterator[Settlement]:
    """Yield each settlement that the ledger could have made from the evidence in this receipt.

    The actual `settlement` supplies only time, cause and the providers involved. `effect` has the payments and the
    refund of a contract call.
    """
    block = BlockContext(settlement.height, settlement.time_ms, b"")
    terms = parsed.terms
    for ballots in _list_possible_evidence(parsed, settlement):
        ruling = judge_ballots(terms, ballots, pay_commits=settlement.cause == "cancel")
        # The requester gets its bond back, unless its node signed two closings of one round.
        for bond in (terms.agreement.bond_micro, 0):
            back = bond + effect.refund_micro
            transfers = compute_payments(terms, ruling.dues, _find_held_micro(parsed, settlement, bond), back)
            all_paid = (*transfers, *effect.payments)
            yield build_settlement(terms, ruling, all_paid, settlement.cause, block, effect.settled)


def _sum_paid_out(settlement: Settlement) -> int:
    """Penalties come out of a member's stake and transfers out of a contract, so neither is paid from the escrow."""
    return sum(item.amount_micro for item in settlement.payments if item.reason not in ("slash", "transfer"))


def _find_held_micro(parsed: ParsedReceipt, settlement: Settlement, bond_micro: int) -> int:
    """Return what the escrow held for the members, if `bond_micro` went back to the requester. A check may have added
    whole positions within its budget, which only the sum of the payments shows."""
    terms = parsed.agreement
    held_micro = _sum_paid_out(settlement) - bond_micro
    is_extended = parsed.check and spend_at_most(terms) < held_micro <= parsed.job.core.budget_micro
    return (
        held_micro
        if is_extended and place_micro(terms) and not held_micro % place_micro(terms)
        else spend_at_most(terms)
    )


def _list_possible_evidence(parsed: ParsedReceipt, settlement: Settlement) -> Iterator[Ballots]:
    """Yield each selection of the receipt's votes that the ledger may have seen when it settled the job.

    It depends on the cause: no votes after an expiry, only commitments after a cancellation, and otherwise all votes or
    those that one provider could post.
    """
    if settlement.cause == "expire":
        yield NOTHING
    elif settlement.cause == "cancel":
        yield _keep_openings(parsed.ballots, frozenset())
    else:
        yield parsed.ballots
        for ballot in parsed.ballots.rounds:
            yield from _list_member_evidence(parsed, ballot, settlement)


def _list_member_evidence(parsed: ParsedReceipt, ballot: Ballot, settlement: Settlement) -> Iterator[Ballots]:
    """Yield the votes that a provider may have posted to settle a job itself: those of its own round, `ballot`.

    Each selection has the reveals of the providers that `settlement` names. A settlement does not name providers that
    reported a failure, so yield one selection with them and one without. Yield nothing for an unclosed round.
    """
    if ballot.close is None:
        return
    named = frozenset(event.account for event in settlement.reputation)
    failed = frozenset(seat.member for seat in ballot.seats if seat.opening and vote_of(seat.opening) is None)
    for members in (named | failed, named - failed):
        yield _keep_openings(msgspec.structs.replace(parsed.ballots, rounds=(ballot,)), members)


def _keep_openings(ballots: Ballots, members: frozenset[NodeId]) -> Ballots:
    """Return a copy of a job's votes in which only the providers in `members` have revealed their results."""

    def filter_seat(seat: Seat) -> Seat:
        """Return one provider's vote, without its revealed result unless the provider is in `members`."""
        return seat if seat.member in members else msgspec.structs.replace(seat, opening=None)

    rounds = tuple(
        msgspec.structs.replace(ballot, seats=tuple(filter_seat(seat) for seat in ballot.seats))
        for ballot in ballots.rounds
    )
    return msgspec.structs.replace(ballots, rounds=rounds)


def _check_bounds(parsed: ParsedReceipt, settlement: Settlement) -> None:
    """Raise StepFailed if a job's settlement breaks a limit that applies whatever evidence the ledger saw.

    The payments use up exactly the escrow, go only to drawn members and the requester, pay nobody twice, and never
    exceed the agreed prices.
    """
    terms = parsed.agreement
    call = parsed.job.core.effective_call
    paid_out_micro = _sum_paid_out(settlement) - (call.deposit_micro if call else 0)
    is_empty = any(
        paid_out_micro == _find_held_micro(parsed, settlement, bond) + bond for bond in (0, terms.bond_micro)
    )
    require(is_empty, "the settlement does not empty the escrow")
    for item in settlement.payments:
        _check_payment(parsed, item)
    paid = [item.account for item in settlement.payments if item.reason in ("price", "attempt")]
    require(len(set(paid)) == len(paid), "the settlement pays a member twice")
    members = set(parsed.terms.members)
    not_drawn = {event.account for event in settlement.reputation} - members
    require(not not_drawn, "the settlement changes the reputation of someone who was not drawn")


def _check_one_result(parsed: ParsedReceipt, settlement: Settlement) -> None:
    """Raise StepFailed if the ledger's settlement accepted a different result than the job's receipt shows.

    Each member commits to one result. So two accepted results are the same if one member agreed with both.
    """
    verdict = parsed.receipt.verdict
    if settlement.accepted and verdict.accepted:
        paid = {event.account for event in settlement.reputation if event.kind == "agreed"}
        require(not paid.isdisjoint(verdict.rounds[-1].agreed), "the ledger accepted the result of other members")


def _check_payment(parsed: ParsedReceipt, payment: Payment) -> None:
    """Raise StepFailed unless a settlement's payment has an allowed payer and payee, and is within the agreement."""
    terms = parsed.agreement
    requester = parsed.agreement.requester
    if payment.reason in ("deposit", "transfer"):
        return  # checked with the outcome of the call
    if payment.reason == "refund":
        require(
            (payment.source, payment.account) == (requester, requester),
            "the settlement pays a refund to somebody other than the requester",
        )
        return
    if payment.reason == "slash":
        is_allowed = (
            payment.source in parsed.offers
            and payment.account == requester
            and payment.amount_micro <= terms.bond_micro
        )
        require(is_allowed, "the settlement takes a bond that is not at stake")
        return
    prices = parsed.terms.prices.get(payment.account)
    require(prices is not None and payment.source == requester, f"{short(payment.account)} is paid, but was not drawn")
    assert prices is not None
    is_attempt_fee = payment.reason == "attempt"
    limit_micro = attempt_pay(prices, terms.attempt_max_micro) if is_attempt_fee else terms.price_max_micro
    require(payment.amount_micro <= limit_micro, f"{short(payment.account)} is paid more than was agreed")
