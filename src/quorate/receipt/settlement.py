"""Step 12 of checking a receipt: the settlement is in the ledger's log, and the ledger decided correctly.

Usually the settlement can be recomputed exactly. But the ledger may have seen more evidence than the receipt shows: a
member can settle with the openings that it has, and members can post evidence in windows of the ledger. In these cases
the step checks only that the payments stay within the bounds of the agreement.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from quorate.ledger.ballots import NOTHING, Ballot, Ballots, Seat
from quorate.ledger.payouts import judged, payments, settlement_value
from quorate.ledger.rule import BlockContext
from quorate.market.pricing import attempt_pay, spend_at_most
from quorate.model.channel import ChannelOpened
from quorate.model.network import Checkpoint
from quorate.model.settlement import Payment, Settlement
from quorate.model.units import NodeId
from quorate.receipt.channel import check_voucher
from quorate.receipt.contract_call import CallEffect, check_outcome, effect_of
from quorate.receipt.job_and_agreement import checkpoint_of
from quorate.receipt.jury import without_refutation
from quorate.receipt.parsed_receipt import ParsedReceipt, require, short
from quorate.verify.verdicts import vote_of

PENDING = "not settled yet: the ledger has not confirmed who was paid"


def check_settlement(parsed: ParsedReceipt, pinned: Checkpoint | None) -> str:
    check_outcome(parsed)
    if isinstance(parsed.opened, ChannelOpened):
        return check_voucher(parsed, parsed.opened)
    require(parsed.receipt.voucher is None, "a voucher, although an escrow pays")
    settlement, proven = parsed.settlement, parsed.receipt.settlement
    if settlement is None or proven is None:
        return PENDING
    checkpoint = checkpoint_of(parsed, proven, pinned)
    _check_one_log(parsed, checkpoint)
    named = (settlement.network, settlement.agreement, settlement.job)
    require(named == (parsed.network, parsed.agreement_id, parsed.job_id), "the settlement is of another agreement")
    after = settlement.height >= parsed.opened.height and settlement.time_ms >= parsed.opened.time_ms
    require(after, "the settlement is dated before the escrow")
    within = settlement.height <= checkpoint.height and settlement.time_ms <= checkpoint.time_ms
    require(within, "the settlement is dated after its checkpoint")
    effect = effect_of(parsed, settlement)
    how = _how(parsed, without_refutation(parsed, settlement), effect)
    called = f"; the call is {effect.settled.result}" if effect.settled else ""
    paid = f"{settlement.cause}: {settlement.paid_micro} micro-credits paid"
    return f"{paid}, {how}, as of checkpoint {checkpoint.height}{called}"


def _check_one_log(parsed: ParsedReceipt, checkpoint: Checkpoint) -> None:
    """Checks that both checkpoints belong to one history, as far as their sizes and roots show it."""
    first = checkpoint_of(parsed, parsed.receipt.escrow, None)
    require(first.size != checkpoint.size or first.root == checkpoint.root, "the ledger has shown two logs of one size")
    ordered = (first.size <= checkpoint.size) == (first.height <= checkpoint.height)
    require(ordered or first.size == checkpoint.size, "the ledger's log shrank")


def _how(parsed: ParsedReceipt, settlement: Settlement, effect: CallEffect) -> str:
    if any(settlement == expected for expected in _rulings(parsed, settlement, effect)):
        return "recomputed to the unit"
    open_to_others = settlement.cause == "force" or (
        settlement.cause in ("cancel", "settle") and not settlement.accepted and not parsed.receipt.verdict.accepted
    )
    require(open_to_others, "the settlement is not what the evidence says")
    of_call = [item for item in settlement.payments if item.reason in ("deposit", "transfer")]
    require(len(of_call) == len(effect.payments), "a deposit or a transfer that no call has made")
    _check_bounds(parsed, settlement)
    _check_one_result(parsed, settlement)
    return "within the agreement, on evidence that others posted"


def _rulings(parsed: ParsedReceipt, settlement: Settlement, effect: CallEffect) -> Iterator[Settlement]:
    """The settlements that the ledger may have made from the evidence in this receipt. The requester loses its bond if
    its node signed two closings."""
    block, terms = BlockContext(settlement.height, settlement.time_ms, b""), parsed.terms
    for ballots in _postings(parsed, settlement):
        ruling = judged(terms, ballots, pay_commits=settlement.cause == "cancel")
        for bond in (terms.agreement.bond_micro, 0):
            back = bond + effect.refund_micro
            transfers = payments(terms, ruling.dues, spend_at_most(terms.agreement), back)
            all_paid = (*transfers, *effect.payments)
            yield settlement_value(terms, ruling, all_paid, settlement.cause, block, effect.settled)


def _postings(parsed: ParsedReceipt, settlement: Settlement) -> Iterator[Ballots]:
    if settlement.cause == "expire":
        yield NOTHING
    elif settlement.cause == "cancel":
        yield _only(parsed.ballots, frozenset())
    else:
        yield parsed.ballots
        for ballot in parsed.ballots.rounds:
            yield from _postings_of_member(parsed, ballot, settlement)


def _postings_of_member(parsed: ParsedReceipt, ballot: Ballot, settlement: Settlement) -> Iterator[Ballots]:
    """The evidence that a member may have posted: only its own round, with the openings that it had received. These are
    the openings that the settlement names, and perhaps openings with a failure, which it does not name."""
    if ballot.close is None:
        return
    spoken_of = frozenset(event.account for event in settlement.reputation)
    failed = frozenset(seat.member for seat in ballot.seats if seat.opening and vote_of(seat.opening) is None)
    for members in (spoken_of | failed, spoken_of - failed):
        yield _only(msgspec.structs.replace(parsed.ballots, rounds=(ballot,)), members)


def _only(ballots: Ballots, members: frozenset[NodeId]) -> Ballots:
    """The ballots with the openings of `members` only."""

    def kept(seat: Seat) -> Seat:
        return seat if seat.member in members else msgspec.structs.replace(seat, opening=None)

    rounds = tuple(
        msgspec.structs.replace(ballot, seats=tuple(kept(seat) for seat in ballot.seats)) for ballot in ballots.rounds
    )
    return msgspec.structs.replace(ballots, rounds=rounds)


def _check_bounds(parsed: ParsedReceipt, settlement: Settlement) -> None:
    """Checks the bounds of the payments: they use up exactly the escrow, go only to drawn members and the requester,
    pay nobody twice, and never exceed an offer."""
    terms = parsed.agreement
    out = sum(item.amount_micro for item in settlement.payments if item.reason not in ("slash", "transfer"))
    whole = spend_at_most(terms) + (call.deposit_micro if (call := parsed.job.core.effective_call) else 0)
    require(out in (whole, whole + terms.bond_micro), "the settlement does not empty the escrow")
    for item in settlement.payments:
        _check_payment(parsed, item)
    paid = [item.account for item in settlement.payments if item.reason in ("price", "attempt")]
    require(len(set(paid)) == len(paid), "the settlement pays a member twice")
    members = set(parsed.terms.members)
    strangers = {event.account for event in settlement.reputation} - members
    require(not strangers, "the settlement moves the reputation of someone who was not drawn")


def _check_one_result(parsed: ParsedReceipt, settlement: Settlement) -> None:
    """Checks that the ledger did not accept another result than the receipt shows. Each member commits to one result.
    So two accepted results are the same if one member agreed with both."""
    verdict = parsed.receipt.verdict
    if settlement.accepted and verdict.accepted:
        paid = {event.account for event in settlement.reputation if event.kind == "agreed"}
        require(not paid.isdisjoint(verdict.rounds[-1].agreed), "the ledger accepted the result of other members")


def _check_payment(parsed: ParsedReceipt, item: Payment) -> None:
    terms, requester = parsed.agreement, parsed.agreement.requester
    if item.reason in ("deposit", "transfer"):
        return  # checked with the outcome of the call
    if item.reason == "refund":
        require((item.source, item.account) == (requester, requester), "a refund to somebody else")
        return
    if item.reason == "slash":
        fair = item.source in parsed.offers and item.account == requester and item.amount_micro <= terms.bond_micro
        require(fair, "a bond is lost that is not at stake")
        return
    prices = parsed.terms.prices.get(item.account)
    require(prices is not None and item.source == requester, f"{short(item.account)} is paid and was not drawn")
    assert prices is not None
    attempt = item.reason == "attempt"
    most = attempt_pay(prices, terms.attempt_max_micro) if attempt else terms.price_max_micro
    require(item.amount_micro <= most, f"{short(item.account)} is paid more than was agreed")
