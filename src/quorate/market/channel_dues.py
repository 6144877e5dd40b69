"""Decides which jobs a payment channel can pay for, and how much. The ledger does not check this, so the client, its
node, the payee and the verifier of a receipt all use these functions."""

from __future__ import annotations

from quorate.errors import BadCommitment
from quorate.market.pricing import billed, member_pay, meter_of, price, prices_for, spend_at_most
from quorate.market.unfinished_runs import NO_USE, is_paid_by_use, use_pay
from quorate.model.agreement import Agreement, Roster
from quorate.model.claim import ClaimBody
from quorate.model.job import Job, JobCore
from quorate.model.offer import Offer
from quorate.model.payments.channel import ChannelOpened
from quorate.model.protocols import rules_among
from quorate.model.runs.run_use import RunUse
from quorate.verify.methods import method_of

SLICE_FUEL, SLICE_S = 10**9, 60  # the work in one slice: this much fuel, and this many seconds


def check_channel(job: Job, terms: Agreement, roster: Roster, opened: ChannelOpened) -> None:
    """Raise BadCommitment unless the channel is between the job's parties and can pay for its single provider."""
    parties = (opened.payer, opened.node, [opened.payee])
    is_alone = method_of(terms.proof).places == method_of(job.core.proof).places == 1 and job.core.call is None
    for holds, message in (
        (
            (opened.network, opened.channel) == (terms.network, terms.channel),
            "the payment channel is not the one that the agreement specifies",
        ),
        (
            parties == (terms.requester, terms.node, [entry.provider for entry in roster.entries]),
            "the payment channel is between other parties than those of the job",
        ),
        (is_alone, "a payment channel can pay only for a job with one provider"),
        (spend_at_most(terms) <= opened.amount_micro, "the payment channel holds less than the job may cost"),
    ):
        if not holds:
            raise BadCommitment(message, field="channel")


def needs_proven_operator(core: JobCore) -> bool:
    """Return whether the user has restricted which operators may read the input. Only the ledger verifies the operators
    of a job's providers, so with a channel the node could name any operator for its payee."""
    return bool(core.result_key and (core.demands.operators or core.demands.shunned))


def due_micro(job: Job, terms: Agreement, offer: Offer, result: ClaimBody | None, use: RunUse = NO_USE) -> int:
    """Return the price in micro-credits of a delivered `result`, or else that of the resource `use` or of an
    attempt."""
    prices = prices_for(job.core, offer)
    if result is None:
        is_paid = rules_among([offer.protocol]).pays_unfinished_runs and is_paid_by_use(job.core)
        return use_pay(prices, use if is_paid else NO_USE, terms, meter_of(job))
    return member_pay(prices, billed([result], meter_of(job)), terms.price_max_micro)


def slice_micro(core: JobCore, offer: Offer) -> int:
    """Return the price of a slice: the amount of unpaid work at which a payee stops delivering results."""
    return price(prices_for(core, offer), SLICE_FUEL, SLICE_S)
