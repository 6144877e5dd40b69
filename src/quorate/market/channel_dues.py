"""Which jobs a channel can pay for, and how much. No ledger judges that, so client, node, payee and the reader of a
receipt all use these functions."""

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

SLICE_FUEL, SLICE_S = 10**9, 60


def check_channel(job: Job, terms: Agreement, roster: Roster, opened: ChannelOpened) -> None:
    """Raises BadCommitment unless the requester opened this channel for this node and the one provider of the job."""
    parties = (opened.payer, opened.node, [opened.payee])
    is_alone = method_of(terms.proof).places == method_of(job.core.proof).places == 1 and job.core.call is None
    for holds, fault in (
        (
            (opened.network, opened.channel) == (terms.network, terms.channel),
            "the payment channel is not the one that the agreement specifies",
        ),
        (
            parties == (terms.requester, terms.node, [one.provider for one in roster.entries]),
            "the payment channel is between other parties than those of the job",
        ),
        (is_alone, "a payment channel can pay only for a job with one provider"),
        (spend_at_most(terms) <= opened.amount_micro, "the payment channel holds less than the job may cost"),
    ):
        if not holds:
            raise BadCommitment(fault, field="channel")


def needs_proven_operator(core: JobCore) -> bool:
    """Whether the user has said which operators may read the input. Only the ledger checks the operators in a roster,
    so with a channel the node could give its payee any name."""
    return bool(core.result_key and (core.demands.operators or core.demands.shunned))


def due_micro(job: Job, terms: Agreement, offer: Offer, result: ClaimBody | None, use: RunUse = NO_USE) -> int:
    """The price of the claim of a delivered `result`. Without one, that of the `use`, or the fee for an attempt."""
    prices = prices_for(job.core, offer)
    if result is None:
        is_paid = rules_among([offer.protocol]).pays_unfinished_runs and is_paid_by_use(job.core)
        return use_pay(prices, use if is_paid else NO_USE, terms, meter_of(job))
    return member_pay(prices, billed([result], meter_of(job)), terms.price_max_micro)


def slice_micro(core: JobCore, offer: Offer) -> int:
    """The price of a slice of work. A payee hands out no more results while it is owed so much."""
    return price(prices_for(core, offer), SLICE_FUEL, SLICE_S)
