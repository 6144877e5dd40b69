"""Step 12 for a receipt of release 0.1.0: the settlement is in the log, and is what the ledger should have ruled.

Where the ledger may have seen more than the receipt shows, its payments are only held to the bounds of the agreement.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from quorate.crypto.sealing import public_result_tag
from quorate.errors import PeerError
from quorate.legacy.ballots import (
    NOTHING,
    Ballot,
    Ballots,
    Seat,
    short,
)
from quorate.legacy.job_values import (
    ID_BYTES,
    ContractCall,
    Output,
)
from quorate.legacy.parsed_receipt import Case
from quorate.legacy.rules import (
    attempt_pay,
    require,
    spend_at_most,
    vote_of,
)
from quorate.legacy.settle import judged, payments, settlement_value
from quorate.legacy.terms import (
    checkpoint_of,
)
from quorate.legacy.values import (
    CallSettled,
    Checkpoint,
    Payment,
    Settlement,
)
from quorate.model.codec import decode
from quorate.model.contract_call import CallOutcome, ContractTransfer
from quorate.model.units import (
    NodeId,
)

PENDING = "not settled yet: the ledger has not confirmed who was paid"


def check_settlement(case: Case, pinned: Checkpoint | None) -> str:
    check_outcome(case)
    settlement, proven = case.settlement, case.receipt.settlement
    if settlement is None or proven is None:
        return PENDING
    checkpoint = checkpoint_of(case, proven, pinned)
    _check_one_log(case, checkpoint)
    named = (settlement.network, settlement.agreement, settlement.job)
    require(named == (case.network, case.agreement_id, case.job_id), "the settlement is of another agreement")
    after = settlement.height >= case.opened.height and settlement.time_ms >= case.opened.time_ms
    require(after, "the settlement is dated before the escrow")
    within = settlement.height <= checkpoint.height and settlement.time_ms <= checkpoint.time_ms
    require(within, "the settlement is dated after its checkpoint")
    paid = sum(item.amount_micro for item in settlement.payments if item.reason in ("price", "attempt"))
    effect = effect_of(case, settlement)
    how = _how(case, settlement, effect)
    called = f"; the call is {effect.settled.result}" if effect.settled else ""
    return f"{settlement.cause}: {paid} micro-credits paid, {how}, as of checkpoint {checkpoint.height}{called}"


def _check_one_log(case: Case, checkpoint: Checkpoint) -> None:
    """Both checkpoints of the receipt are of one history, as far as sizes alone can tell."""
    first = checkpoint_of(case, case.receipt.escrow, None)
    require(first.size != checkpoint.size or first.root == checkpoint.root, "the ledger has shown two logs of one size")
    ordered = (first.size <= checkpoint.size) == (first.height <= checkpoint.height)
    require(ordered or first.size == checkpoint.size, "the ledger's log shrank")


def _how(case: Case, settlement: Settlement, effect: CallEffect) -> str:
    if any(settlement == expected for expected in _rulings(case, settlement, effect)):
        return "recomputed to the unit"
    open_to_others = settlement.cause == "force" or (
        settlement.cause in ("cancel", "settle") and not settlement.accepted and not case.receipt.verdict.accepted
    )
    require(open_to_others, "the settlement is not what the evidence says")
    _check_bounds(case, settlement)
    return "within the agreement, on evidence that others posted"


def _rulings(case: Case, settlement: Settlement, effect: CallEffect) -> Iterator[Settlement]:
    """What the ledger may have ruled from this receipt's evidence. The requester's bond is gone when its node signed
    two closings."""
    terms = case.terms
    for ballots in _postings(case, settlement):
        ruling = judged(terms, ballots, pay_commits=settlement.cause == "cancel")
        for bond in (terms.agreement.bond_micro, 0):
            back = bond + effect.refund_micro
            transfers = payments(terms, ruling.dues, spend_at_most(terms.agreement), back)
            all_paid = (*transfers, *effect.payments)
            yield settlement_value(terms, ruling, all_paid, settlement, effect.settled)


def _postings(case: Case, settlement: Settlement) -> Iterator[Ballots]:
    if settlement.cause == "expire":
        yield NOTHING
    elif settlement.cause == "cancel":
        yield _only(case.ballots, frozenset())
    else:
        yield case.ballots
        for ballot in case.ballots.rounds:
            yield from _postings_of_member(case, ballot, settlement)


def _postings_of_member(case: Case, ballot: Ballot, settlement: Settlement) -> Iterator[Ballots]:
    """A member shows its own round alone, with the openings that had reached it: those the settlement speaks of, and
    perhaps those that claimed a failure, of which it does not speak."""
    if ballot.close is None:
        return
    spoken_of = frozenset(event.account for event in settlement.reputation)
    failed = frozenset(seat.member for seat in ballot.seats if seat.opening and vote_of(seat.opening) is None)
    for members in (spoken_of | failed, spoken_of - failed):
        yield _only(msgspec.structs.replace(case.ballots, rounds=(ballot,)), members)


def _only(ballots: Ballots, members: frozenset[NodeId]) -> Ballots:
    """Without the openings of others than `members`."""

    def kept(seat: Seat) -> Seat:
        return seat if seat.member in members else msgspec.structs.replace(seat, opening=None)

    rounds = tuple(
        msgspec.structs.replace(ballot, seats=tuple(kept(seat) for seat in ballot.seats)) for ballot in ballots.rounds
    )
    return msgspec.structs.replace(ballots, rounds=rounds)


def _check_bounds(case: Case, settlement: Settlement) -> None:
    """No more than the escrow, to nobody but drawn members and the requester, nothing twice, none above its offer."""
    terms = case.agreement
    out = sum(item.amount_micro for item in settlement.payments if item.reason not in ("slash", "transfer"))
    whole = spend_at_most(terms) + (case.job.core.call.deposit_micro if case.job.core.call else 0)
    require(out in (whole, whole + terms.bond_micro), "the settlement does not empty the escrow")
    for item in settlement.payments:
        _check_payment(case, item)
    paid = [item.account for item in settlement.payments if item.reason in ("price", "attempt")]
    require(len(set(paid)) == len(paid), "the settlement pays a member twice")
    members = set(case.terms.members)
    strangers = {event.account for event in settlement.reputation} - members
    require(not strangers, "the settlement moves the reputation of someone who was not drawn")


def _check_payment(case: Case, item: Payment) -> None:
    terms, requester = case.agreement, case.agreement.requester
    if item.reason in ("deposit", "transfer"):
        return  # held to the outcome of the call before
    if item.reason == "refund":
        require((item.source, item.account) == (requester, requester), "a refund to somebody else")
        return
    if item.reason == "slash":
        fair = item.source in case.offers and item.account == requester and item.amount_micro <= terms.bond_micro
        require(fair, "a bond is lost that is not at stake")
        return
    offer = case.offers.get(item.account)
    require(offer is not None and item.source == requester, f"{short(item.account)} is paid and was not drawn")
    assert offer is not None
    attempt = item.reason == "attempt"
    most = attempt_pay(offer.prices, terms.attempt_max_micro) if attempt else terms.price_max_micro
    require(item.amount_micro <= most, f"{short(item.account)} is paid more than was agreed")


NOT_OURS = ("conflict", "unpayable")


class CallEffect(NamedTuple):
    """What a settlement says of its call, with the payments that follow from it. `refund_micro` of the deposit went
    back."""

    settled: CallSettled | None
    payments: tuple[Payment, ...]
    refund_micro: int


def effect_of(case: Case, settlement: Settlement) -> CallEffect:
    """The effect, as far as the receipt can tell that it is right. Raises Fault."""
    call, settled = case.job.core.call, settlement.call
    if call is None:
        require(settled is None, "the settlement is of a call, and the job is none")
        return CallEffect(None, (), 0)
    if settled is None:
        require(False, "the settlement says nothing of the call")
        return CallEffect(None, (), 0)
    require(settled.contract == call.contract, "the settlement is of a call of another contract")
    allowed = _possible(case, call, settlement)
    require(settled.result in allowed, f"the call was settled as {settled.result}, not as {' or '.join(allowed)}")
    if settled.result == "conflict":
        head = (settled.state, settled.version)
        require(head != (call.state, call.version), "the head is the one of the call, and there is no conflict")
    if settled.result != "applied":
        return CallEffect(settled, (), call.deposit_micro)
    outcome = _outcome(case)
    assert outcome is not None
    after = (outcome.state, call.version + 1)
    require((settled.state, settled.version) == after, "the head is not the one that the outcome leads to")
    return CallEffect(settled, _payments(case, call, outcome, settlement), 0)


def _possible(case: Case, call: ContractCall, settlement: Settlement) -> tuple[str, ...]:
    if not settlement.accepted:
        return ("void",)
    if settlement.cause != "settle" and not case.receipt.outcome:
        return ("unseen", "failed", "read", "conflict", "unpayable")
    outcome = _outcome(case)
    if outcome is None:
        return ("failed", "unseen") if settlement.cause != "settle" else ("failed",)
    found = ("read",) if changes_nothing(call, outcome) else ("applied", *NOT_OURS)
    return found if settlement.cause == "settle" else (*found, "unseen")


def _outcome(case: Case) -> CallOutcome | None:
    """The outcome that was voted on, if the call succeeded. Raises Fault when it is another one."""
    check_outcome(case)
    return succeeded(case.receipt.outcome) if case.receipt.outcome else None


def check_outcome(case: Case) -> None:
    """The outcome in the receipt is the one that the members agreed on."""
    vote, outcome = case.receipt.verdict.vote, case.receipt.outcome
    if case.job.core.call is None:
        require(not outcome, "an outcome of a call, and the job is none")
    elif outcome:
        require(vote is not None and public_result_tag(outcome) == vote.tag, "the outcome is not the one agreed on")


def _payments(case: Case, call: ContractCall, outcome: CallOutcome, settlement: Settlement) -> tuple[Payment, ...]:
    """The deposit and the transfers as the settlement has them, each to an account of the id that the contract
    named."""
    account = NodeId(call.contract)
    paid_in = tuple(payment for payment in settlement.payments if payment.reason == "deposit")
    expected = Payment(case.job.core.requester, account, call.deposit_micro, "deposit")
    require(paid_in == ((expected,) if call.deposit_micro else ()), "the deposit is not as the call says")
    out = tuple(payment for payment in settlement.payments if payment.reason == "transfer")
    wanted = tuple(transfer for transfer in outcome.transfers if transfer.amount_micro)
    named = len(out) == len(wanted) and all(
        _is_of(payment, transfer, account) for payment, transfer in zip(out, wanted, strict=True)
    )
    require(named, "the transfers are not those of the outcome")
    return (*paid_in, *out)


def _is_of(payment: Payment, transfer: ContractTransfer, contract: NodeId) -> bool:
    return (payment.source, payment.account[:ID_BYTES], payment.amount_micro) == (
        contract,
        transfer.to,
        transfer.amount_micro,
    )


def succeeded(output: bytes) -> CallOutcome | None:
    """The outcome in the output of a call that succeeded; None for any other output, agreed on or not."""
    try:
        ended = decode(output, Output)
        outcome = decode(ended.stdout, CallOutcome) if ended.status == "success" else None
    except PeerError:
        return None
    return outcome if outcome and outcome.status == "ok" else None


def changes_nothing(call: ContractCall, outcome: CallOutcome) -> bool:
    return outcome.state == call.state and not outcome.transfers and not call.deposit_micro
