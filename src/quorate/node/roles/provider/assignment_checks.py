"""The checks that a provider makes on a job assignment (protocol message 6) before it spends any work on the job.

The *brief* holds the signed job, agreement and escrow proof, and the *roster*: the providers that may be drawn. A
contract's *panel* is the providers that run its next call. In a *split vote*, the members' results differ.
"""

from __future__ import annotations

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest, value_digest
from quorate.errors import QuorateError
from quorate.execute.kinds import agreed_engine
from quorate.jobs.large_files import require_returnable_output
from quorate.jobs.member.lease import LeaseState
from quorate.market.channel_dues import check_channel
from quorate.market.offer_fit import broken_terms, misfit
from quorate.market.pricing import job_price_at_most, pays_split_vote, prices_for
from quorate.messaging.envelopes import EnvelopeCodec
from quorate.model.agreement import EscrowOpened
from quorate.model.network import TERM_MS_MAX
from quorate.model.offer import Offer
from quorate.model.payments.channel import ChannelOpened
from quorate.model.serialization.codec import decode
from quorate.model.units import CLOCK_SKEW_MS_MAX, Millis
from quorate.model.users.grant import did_of
from quorate.node.node import Node
from quorate.policy.facts import Question, job_facts
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import uses_check


def refusal_of(
    state: LeaseState, offer: Offer, validator_history: ValidatorHistory, envelope_codec: EnvelopeCodec, now_ms: Millis
) -> str:
    """Run the checks in protocol order. Return a short reason for the first failure, or "" if all pass."""
    try:
        unfunded = (
            _check_signatures(state, envelope_codec)
            or _check_escrow(state, offer, validator_history, envelope_codec)
            or _check_channel_terms(state, now_ms)
        )
        return unfunded or _check_job(state, offer, now_ms)
    except QuorateError as error:
        return f"{type(error).__name__} {error.field}"[:120]


def policy_refusal(state: LeaseState, node: Node) -> str:
    """Return why the operator's own policy refuses the job, or "" if it allows the job."""
    if not node.policies.book:
        return ""
    member = node.members.get(state.node)
    buyer = {"node": did_of(state.node), "operator": member.operator if member else ""}
    decision = node.policies.asked(Question("provider", job_facts(state.job.core), buyer), state.terms.job)
    return "" if decision.allowed else f"its policy {decision.reason}".encode()[:120].decode(errors="ignore")


def _check_signatures(state: LeaseState, envelope_codec: EnvelopeCodec) -> str:
    brief, job, terms = state.context, state.job, state.terms
    envelope_codec.verify(brief.job)
    envelope_codec.verify(brief.agreement)
    if brief.job.noun != "job" or brief.agreement.noun != "agreement":
        return "wrong nouns"
    if brief.job.signer != job.core.requester:
        return "job not signed by its requester"
    if not (state.assignment.signer == brief.agreement.signer == job.core.node == terms.node):
        return "not the requester's node"
    if bytes(terms.job) != body_digest("job", brief.job.body) or terms.requester != job.core.requester:
        return "agreement for another job"
    return ""


def _check_escrow(
    state: LeaseState, offer: Offer, validator_history: ValidatorHistory, envelope_codec: EnvelopeCodec
) -> str:
    brief, terms = state.context, state.terms
    envelope_codec.check_proven(brief.escrow, validator_history)
    event = None if terms.channel else decode(brief.escrow.event, EscrowOpened)
    if event and event.agreement != state.agreement_id:
        return "escrow of another agreement"
    # Avoid `remembered_digest`, whose cache would keep a thousand large, unverified rosters.
    named = event.panel.roster == brief.roster if event and event.panel else value_digest(brief.roster) == terms.roster
    if not named:
        return "another roster"
    mine = next((entry for entry in brief.roster.entries if entry.provider == offer.provider), None)
    if mine is None:
        return "not in the roster"
    if found := broken_terms(state.job, terms, brief.roster):
        return found.sentence[:120]
    if offer.provider not in state.members:
        return "not drawn"
    return ""


def _check_channel_terms(state: LeaseState, now_ms: Millis) -> str:
    """Check the terms of a job that is paid through a channel. The ledger does not check these, so the payee must."""
    brief, terms, job = state.context, state.terms, state.job
    if not terms.channel:
        return ""
    check_channel(job, terms, brief.roster, decode(brief.escrow.event, ChannelOpened))
    if brief.offer is None or value_digest(brief.offer) != brief.roster.entries[0].offer:
        return "not the offer of the roster"
    if brief.offer.answers:  # a bid for specific jobs, which only the ledger can enforce
        return "a channel pays only standing prices"
    if brief.offer.expires_ms <= now_ms:
        return "offer expired"
    if terms.settle_by_ms > now_ms + TERM_MS_MAX or (terms.network, job.core.network) != (brief.offer.network,) * 2:
        return "agreement of another network, or for too long"
    prices = prices_for(job.core, brief.offer)
    if terms.price_max_micro < job_price_at_most(prices, job) or terms.attempt_max_micro < prices.attempt_micro:
        return "price below the offer"
    return f"it {found.sentence}"[:120] if (found := misfit(job.core, brief.offer)) else ""


def _check_job(state: LeaseState, offer: Offer, now_ms: Millis) -> str:
    job, terms = state.job, state.terms
    tier_of(job.core).public.verify(job)
    require_returnable_output(job.core)  # Any other result would have to fit into this node's memory.
    if terms.attested and not state.order.wrap:
        return "the client has no evidence of its enclave"
    if terms.engine != agreed_engine(job.core.program.kind, offer.engine_for(job.core.program)):
        return "another engine version"
    if pays_split_vote(job.core, [offer]) and not terms.pays_split_vote:
        return "the agreement does not pay for a split vote"
    if job.core.expires_ms + CLOCK_SKEW_MS_MAX < now_ms and not uses_check(terms.proof):  # a check may ask days later
        return "job expired"
    if terms.settle_by_ms + CLOCK_SKEW_MS_MAX < now_ms:
        return "agreement expired"  # the ledger bounds this date, but not the job's expiry
    found = misfit(job.core, offer)
    return f"it {found.sentence}"[:120] if found else ""
