"""Opens an escrow, after checking the agreement against the job, the valid offers, the network's caps and the
requester's balance (message 3 of the protocol).

The requester has signed the job with its budget, its node has signed the agreement, and each provider has signed its
offer. The ledger checks that they fit together, so nobody has to negotiate. A job has one escrow: a repeated agreement
gets the first event again, and a different one is refused. `ledger.escrows.cohort_draw` draws the members.

A *roster* lists the providers that may be drawn. The requester's node supplies none for a contract call, whose members
come from the contract's *panel* (providers that the ledger drew for it), or for a jury (`ledger.penalties.jury`).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

import msgspec

from quorate.cohort.check_evidence import CheckTerms
from quorate.cohort.selection import operators
from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import body_digest, remembered_digest, value_digest
from quorate.errors import PeerError, PolicyRefused
from quorate.execute.kinds import agreed_engine
from quorate.ledger.ballots import check_signatures, read_statement
from quorate.ledger.contract_panels import build_panel_evidence, get_quorum_size, select_panel_offers
from quorate.ledger.contracts import check_call
from quorate.ledger.escrows.cohort_draw import NEXT_BLOCK_DRAWS, draw_members
from quorate.ledger.penalties import jury
from quorate.ledger.penalties.sureties import find_uncovered_provider
from quorate.ledger.rate_limits import UNRUN_JOBS, consume_quota
from quorate.ledger.rule import Done, Incoming, require_proof_method
from quorate.ledger.sleepers import is_asleep
from quorate.ledger.state import (
    NEVER_MS,
    AskUse,
    Escrow,
    RosterRecord,
    State,
    Surety,
    Taken,
    Undrawn,
    credit_account,
    replace,
)
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.asks.buyer import wanted_of
from quorate.market.bonds import fees_micro, paid_days, surety_micro
from quorate.market.offer_fit import broken_terms, lacks_function
from quorate.market.pricing import escrow_micro, job_price_at_most, meter_of, priced, spend_at_most, term_ms_least
from quorate.model.agreement import Agreement, Roster, RosterEntry
from quorate.model.checks import SLEEP_MS_MAX
from quorate.model.contracts.contract_call import ContractCall
from quorate.model.demands import OWN_SEQUENCER
from quorate.model.job import Job, JobCore
from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import OpenEscrow
from quorate.model.units import DAY_MS, HOUR_MS, ROUNDS_MAX, Digest, JobId
from quorate.verify.methods import method_of, uses_check

HOLDS_MS_MAX = 31 * DAY_MS
"""The longest validity of the offers for an ask (a request for offers). The ledger counts their uses until then."""


class AlreadyOpen(Refusal):
    """A refusal because the escrow is already open. The response quotes the event that opened it."""

    def __init__(self, escrow: Escrow) -> None:
        super().__init__(Status.ALREADY_OPEN)
        self.escrow = escrow


class _Request(NamedTuple):
    """The decoded job and agreement of a request to open an escrow, with their ids."""

    job: Job
    job_id: JobId
    agreement: Agreement
    agreement_id: Digest


def open_escrow(state: State, call: Incoming[OpenEscrow]) -> Done:
    """Check a job's agreement, and move its highest possible cost from the requester's balance into an escrow.

    The providers are drawn at once or in the next block, and the response has the beacon of that draw. Raises Refusal.
    """
    request = _decode_request(state, call)
    _check_parties(state, call, request)
    _check_terms(state, call.block.time_ms, request)
    if uses_check(request.agreement.proof):
        answers = _read_sleepers_offers(state, call.block.time_ms, call.value)
    else:
        state, answers = use_ask_offers(state, call.block.time_ms, call.value, request.job.core)
    if request.job.core.disputes:
        jury_case = jury.check_dispute(state, call.block.time_ms, request.job, request.agreement, call.value.roster)
        record = _build_ledger_roster(state, jury_case.offers, request.agreement)
        _check_tier(record, request)
        _check_offers(record, request)
    elif request.job.core.call:
        check_call(state, call.block.time_ms, request.job.core)
        record = _build_panel_roster(state, call, request.job.core.call, request.agreement)
        _check_tier(record, request)
        _check_offers(record, request)
    else:
        state, record = _resolve_roster(state, call.block.time_ms, call.value.roster, request.agreement, answers)
        _check_tier(record, request)
        record = _apply_job_prices(state, record, request.job.core, answers)
        _check_offers(record, request)
        _check_rounds(record, request.agreement)
    _check_settlement_deadline(state, call.block.time_ms, request.agreement)
    check_signatures((call.value.job, *call.value.offers), call.verify)
    # The node wrote the agreement, but the money is the requester's: only the budget in the signed job authorises it.
    agreement = request.agreement
    undrawn = _build_undrawn(state, call, request, record)
    refuse_if(
        spend_at_most(agreement) > request.job.core.budget_micro, Status.BUDGET_TOO_LOW, str(spend_at_most(agreement))
    )
    undrawn = _add_surety(state, undrawn, request.job.core)
    price = undrawn.held_micro + undrawn.pledge_micro
    refuse_if(price > state.accounts[agreement.requester].balance_micro, Status.BALANCE_TOO_LOW, str(price))
    # This mark outlives the job, so that the node cannot charge the requester twice for one signature.
    taken = Taken(request.agreement_id, max(undrawn.job_expires_ms, jury.disputable_until_ms(state.genesis, agreement)))
    state = credit_account(consume_quota(state, UNRUN_JOBS, agreement.requester), agreement.requester, -price)
    state = replace(state, jobs=state.jobs.put(request.job_id, taken))
    if state.draws_in_next_block:
        return Done(replace(state, undrawn=state.undrawn.put(request.agreement_id, undrawn)))
    return draw_members(state, undrawn, call.block)


def _build_undrawn(state: State, call: Incoming[OpenEscrow], request: _Request, record: RosterRecord) -> Undrawn:
    """Return the record of a job's escrow before its providers are drawn from the candidates in `record`.
    `beyond_juries` says why no jury could rerun the job, if so. A pledge is the accuser's deposit for a dispute."""
    contract_call = request.job.core.effective_call
    obstacle = jury.find_jury_obstacle(request.job.core, call.value.job.body, state.rules)
    return Undrawn(
        agreement=request.agreement,
        agreement_id=request.agreement_id,
        record=record,
        panel=build_panel_evidence(state.contracts[contract_call.contract], record.roster) if contract_call else None,
        call=contract_call,
        price_micro=escrow_micro(request.agreement),
        job_expires_ms=request.job.core.expires_ms,
        key=call.signer + call.id,
        job=b"" if obstacle else call.value.job.body,
        beyond_juries=obstacle,
        dispute=request.job.core.disputes,
        meter=meter_of(request.job),
        pledge_micro=jury.pledge_due_micro(state, request.job.core),
        check=CheckTerms.of(request.job.core, record.roster) if uses_check(request.agreement.proof) else msgspec.UNSET,
    )


def _add_surety(state: State, undrawn: Undrawn, core: JobCore) -> Undrawn:
    """Return the waiting escrow `undrawn` with the additional bond that the job demands of each provider, and the
    requester's fees for it. Raise Refusal if the bond cannot be provided.

    A bond that no jury could take would only mislead, so the job must be disputable. Fees and pledges must fit the
    signed budget.
    """
    terms = undrawn.agreement
    genesis = state.genesis
    if amount := surety_micro(core, genesis):
        refuse_if(bool(undrawn.beyond_juries) or core.is_drawn_by_ledger, Status.NOT_DISPUTABLE, undrawn.beyond_juries)
        jury.require_jurors(state, core, terms)
        longest = paid_days(core) * DAY_MS + HOUR_MS
        refuse_if(terms.settle_by_ms > state.time_ms + longest, Status.TERM_TOO_LONG, f"{longest} ms")
        surety = Surety(
            amount_micro=amount, until_ms=(jury.disputable_until_ms(genesis, terms) // HOUR_MS + 1) * HOUR_MS
        )
        undrawn = msgspec.structs.replace(undrawn, surety=surety, pledge_micro=fees_micro(core, genesis, terms))
        if lacking := find_uncovered_provider(state, undrawn):
            raise Refusal(Status.BOND_UNCOVERED, lacking.hex()[:16])
    if amount or (core.disputes and core.disputes.surety_micro):
        total = spend_at_most(terms) + undrawn.pledge_micro
        refuse_if(total > core.budget_micro, Status.BUDGET_TOO_LOW, str(total))
    return undrawn


def _decode_request(state: State, call: Incoming[OpenEscrow]) -> _Request:
    """Decode a request to open an escrow. Raise Refusal if it is malformed or for another network."""
    value = call.value
    job = read_statement(value.job, {"job": Job})
    agreement = value.agreement
    networks = {job.core.network, agreement.network, value.roster.network if value.roster else state.network}
    refuse_if(networks != {state.network}, Status.OTHER_NETWORK)
    job_id = JobId(body_digest("job", value.job.body))
    return _Request(job=job, job_id=job_id, agreement=agreement, agreement_id=value_digest(agreement))


def _check_parties(state: State, call: Incoming[OpenEscrow], request: _Request) -> None:
    """Raise Refusal unless a registered requester signed the job, its node posts it, and it has had no escrow."""
    core = request.job.core
    agreement = request.agreement
    node_signed = call.signer == core.node == agreement.node
    owner_signed = call.value.job.signer == core.requester == agreement.requester
    refuse_if(not node_signed or not owner_signed, Status.NOT_AUTHORISED)
    refuse_if(agreement.job != request.job_id, Status.JOB_MISMATCH)
    refuse_if(core.requester not in state.accounts, Status.REQUESTER_UNREGISTERED)
    taken = request.job_id in state.jobs
    if taken or core.expires_ms <= call.block.time_ms:  # a job that had an escrow is marked as taken until it expires
        known = state.escrows.get(request.agreement_id)
        if known is not None:
            raise AlreadyOpen(known)
        refuse_if(request.agreement_id in state.undrawn, Status.ALREADY_OPEN, NEXT_BLOCK_DRAWS)
    refuse_if(taken, Status.JOB_TAKEN)
    refuse_if(state.accounts[core.requester].removed, Status.REMOVED, "the requester")


def _check_terms(state: State, now: int, request: _Request) -> None:
    """Raise Refusal unless the agreement fits its job and the network's rules at the Unix time `now`: expiry, trusted
    ledger, caps, proof method, timeouts and bond."""
    core = request.job.core
    agreement = request.agreement
    genesis = state.genesis
    refuse_if(core.expires_ms <= now, Status.JOB_EXPIRED)
    refuse_if(agreement.settle_by_ms <= now, Status.AGREEMENT_EXPIRED)
    trust = agreement.ledger_trust
    # A requester or node that also orders the ledger could influence its own draw, so the job must allow that.
    own = not {agreement.requester, agreement.node}.isdisjoint(trust.signers)
    refuse_if(trust != trust_of(genesis), Status.LEDGER_TRUST_REFUSED)
    refuse_if(own and OWN_SEQUENCER not in core.demands.allow, Status.LEDGER_TRUST_REFUSED)
    for name in core.limits.__struct_fields__:
        above = getattr(core.limits, name) > getattr(genesis.caps.limits, name)
        refuse_if(above, Status.ABOVE_CAP, f"{name} {getattr(genesis.caps.limits, name)}")
    for name, value in (
        ("input_bytes", request.job.input_bytes),
        ("program_bytes", core.program.size_bytes),
        ("replicas", core.proof.replicas),
    ):
        refuse_if(value > getattr(genesis.caps, name), Status.ABOVE_CAP, f"{name} {getattr(genesis.caps, name)}")
    refuse_if(agreement.proof != require_proof_method(core.proof).agreed(genesis), Status.TERMS_MISMATCH, "proof")
    is_uncheckable = method_of(core.proof).is_proved and genesis.verifier is None
    refuse_if(is_uncheckable, Status.TERMS_MISMATCH, "the genesis names no verifier")
    refuse_if(bool(agreement.channel), Status.TERMS_MISMATCH, "a channel pays for it")
    refuse_if(agreement.timeouts != core.timeouts, Status.TERMS_MISMATCH, "timeouts")
    refuse_if(agreement.bond_micro != genesis.bond_micro, Status.TERMS_MISMATCH, f"bond_micro {genesis.bond_micro}")


def _resolve_roster(
    state: State, now: int, given: Roster | None, agreement: Agreement, answers: Mapping[Digest, Offer]
) -> tuple[State, RosterRecord]:
    """Return the state and the verified roster. Raise Refusal if the roster is unknown or invalid.

    `given` is the roster in the transaction, or None to use a cached one. `answers` has the offers made only for this
    buyer's ask, by digest. A roster of such offers is not cached, because another job could then refer to it.
    """
    record = None if answers else state.rosters.get(agreement.roster)
    if record and record.version == state.offers_version and now < record.expires_ms:
        refuse_if(given not in (None, record.roster), Status.ROSTER_MISMATCH, "the agreement names another one")
        return state, record
    roster = given or (record.roster if record else None)
    if roster is None:
        raise Refusal(Status.ROSTER_UNKNOWN)
    refuse_if(value_digest(roster) != agreement.roster, Status.ROSTER_MISMATCH)
    record = _check_roster(state, now, roster, agreement, answers)
    return state if answers or not all(entry.can_be_asked for entry in roster.entries) else replace(
        state, rosters=state.rosters.put(agreement.roster, record)
    ), record


def _check_roster(
    state: State, now: int, roster: Roster, agreement: Agreement, answers: Mapping[Digest, Offer]
) -> RosterRecord:
    """Verify the roster of an agreement, and return it with its prices and limits.

    Raise Refusal unless it is sorted, names valid offers and states the true operators. `answers` has the offers that
    came with the transaction, by digest.
    """
    entries = roster.entries
    names = [entry.provider for entry in entries]
    ordered = bool(names) and all(low < high for low, high in pairwise(names))
    refuse_if(not ordered, Status.ROSTER_UNSORTED)
    is_check = uses_check(agreement.proof)
    offers: list[Offer] = []
    for entry in entries:
        if is_check and not entry.can_be_asked and entry.provider in state.accounts:
            continue
        offer = answers.get(entry.offer) or state.offers.get(entry.offer)
        if offer is None or offer.provider != entry.provider:
            raise Refusal(Status.OFFER_NOT_STANDING, entry.provider.hex()[:16])
        offers.append(offer)
    refuse_if(not offers, Status.COHORT_TOO_LARGE, "0 operators")
    sleepers = {offer.provider for offer in answers.values()} if is_check else set()
    late = [offer for offer in offers if offer.expires_ms <= now and offer.provider not in sleepers]
    refuse_if(bool(late), Status.OFFER_EXPIRED, late[0].provider.hex()[:16] if late else "")
    for entry in entries:
        # The draw takes one member per operator, so a false operator name could give one party several votes.
        admitted = state.accounts[entry.provider]
        renamed = (entry.operator, entry.neighbourhood) != (admitted.operator, admitted.neighbourhood)
        refuse_if(renamed, Status.OPERATOR_MISMATCH, entry.provider.hex()[:16])
    return _summarise_roster(state, roster, agreement.roster, offers)


def _build_panel_roster(
    state: State, call: Incoming[OpenEscrow], wanted: ContractCall, agreement: Agreement
) -> RosterRecord:
    """Return the providers, with prices and limits, that run the contract call `wanted`: those that the ledger has
    drawn for the contract.

    All members run in one round. Raise Refusal for an agreement that specifies otherwise.
    """
    named = agreement.roster != wanted.contract or call.value.roster is not None
    refuse_if(named, Status.ROSTER_MISMATCH, "the ledger draws who runs a call")
    refuse_if((agreement.rounds, agreement.reserves) != (1, 0), Status.ROUNDS_OUT_OF_RANGE, "a call has one round")
    record = state.contracts[wanted.contract]
    offers = sorted(select_panel_offers(state, call.block.time_ms, record), key=lambda offer: offer.provider)
    least = get_quorum_size(record)
    refuse_if(len(offers) < least, Status.PANEL_TOO_SMALL, f"{len(offers)} members stand, {least} must agree")
    return _build_ledger_roster(state, offers, agreement)


def _build_ledger_roster(state: State, offers: Sequence[Offer], agreement: Agreement) -> RosterRecord:
    """Return the roster record for a contract call or a jury, whose `offers` the ledger itself has chosen."""
    entries = tuple(
        RosterEntry(
            offer=remembered_digest(offer),
            provider=provider,
            operator=account.operator,
            neighbourhood=account.neighbourhood,
            weight=1,
        )
        for offer, provider, account in ((offer, offer.provider, state.accounts[offer.provider]) for offer in offers)
    )
    return _summarise_roster(state, Roster(network=state.network, entries=entries), agreement.roster, offers)


def _summarise_roster(state: State, roster: Roster, key: Digest, offers: Sequence[Offer]) -> RosterRecord:
    """Return the roster with the prices, engines and limits of its `offers`. Agreements refer to it as `key`."""
    return RosterRecord(
        roster=roster,
        digest=key,
        version=state.offers_version,
        expires_ms=min((offer.expires_ms for offer in offers if offer.expires_ms > state.time_ms), default=NEVER_MS),
        operators=operators(roster),
        engines=frozenset(offer.engine for offer in offers),
        prices={offer.provider: offer.prices for offer in offers},
        tariffs=frozenset(offer.prices for offer in offers),
        fuel_max=min(offer.fuel_max for offer in offers),
        memory_bytes_max=min(offer.memory_bytes_max for offer in offers),
    )


def _apply_job_prices(
    state: State, record: RosterRecord, core: JobCore, answers: Mapping[Digest, Offer]
) -> RosterRecord:
    """Return the candidate providers in `record` with their prices for the job's function and privacy tiers, in place
    of their base prices. Raise Refusal if one does not offer these.

    `answers` has offers made for this buyer's request only, by digest.
    """
    if not core.privacy and not core.program.function:
        return record
    offers = [
        answers.get(entry.offer) or state.offers[entry.offer] for entry in record.roster.entries if entry.can_be_asked
    ]
    served = all({tier.name for tier in offer.tiers}.issuperset(core.privacy) for offer in offers)
    refuse_if(not served, Status.DEMANDS_UNMET, "an offer lacks the privacy tier")
    refuse_if(any(lacks_function(core, offer) for offer in offers), Status.DEMANDS_UNMET, "an offer lacks the function")
    return _summarise_roster(state, record.roster, record.digest, [priced(core, offer) for offer in offers])


def _check_tier(record: RosterRecord, request: _Request) -> None:
    """Raise Refusal if the agreement or the roster violates the job's privacy tier or its other demands."""
    try:
        violation = broken_terms(request.job, request.agreement, record.roster)
    except PolicyRefused:
        raise Refusal(Status.DEMANDS_UNMET, "privacy") from None
    refuse_if(violation is not None, Status.DEMANDS_UNMET, violation.field if violation else "")


def _check_offers(record: RosterRecord, request: _Request) -> None:
    """Raise Refusal unless every provider in the roster offers the engine, fuel and memory that the job needs, within
    the agreement's price caps."""
    agreement = request.agreement
    limits = request.job.core.limits
    engines = {agreed_engine(request.job.core.program.kind, engine) for engine in record.engines}
    refuse_if(engines != {agreement.engine}, Status.ENGINE_MISMATCH)
    refuse_if(limits.fuel > record.fuel_max, Status.OFFER_TOO_SMALL, f"fuel {record.fuel_max}")
    refuse_if(
        limits.memory_bytes > record.memory_bytes_max, Status.OFFER_TOO_SMALL, f"memory {record.memory_bytes_max}"
    )
    is_lacking = method_of(agreement.proof).is_proved and not all(prices.prove_micro for prices in record.tariffs)
    refuse_if(is_lacking, Status.DEMANDS_UNMET, "an offer lacks the proof")
    # Pay is capped by the agreement, and any provider may be drawn. So the caps must cover the most expensive offer.
    highest_price = max(job_price_at_most(prices, request.job) for prices in record.tariffs)
    refuse_if(agreement.price_max_micro < highest_price, Status.PRICE_BELOW_OFFER, f"price {highest_price}")
    attempt = max(prices.attempt_micro for prices in record.tariffs)
    refuse_if(agreement.attempt_max_micro < attempt, Status.PRICE_BELOW_OFFER, f"attempt {attempt}")


def _check_rounds(record: RosterRecord, agreement: Agreement) -> None:
    """Raise Refusal unless the roster has enough different operators for all rounds and reserves of the job."""
    replicas = agreement.proof.replicas
    refuse_if(replicas > record.operators, Status.COHORT_TOO_LARGE, f"{record.operators} operators")
    allowed = min(ROUNDS_MAX, record.operators // replicas)
    refuse_if(agreement.rounds > allowed, Status.ROUNDS_OUT_OF_RANGE, f"rounds {allowed}")
    spare = record.operators - agreement.rounds * replicas
    refuse_if(agreement.reserves > spare, Status.ROUNDS_OUT_OF_RANGE, f"reserves {spare}")


def _check_settlement_deadline(state: State, now: int, agreement: Agreement) -> None:
    """Raise Refusal unless the job's settlement deadline leaves time for all rounds and for posting evidence, and is
    within the network's maximum. `now` is a Unix time."""
    runs = method_of(agreement.proof).runs_in_a_row(agreement.rounds)
    least = now + term_ms_least(agreement.timeouts, runs, state.genesis.windows)
    refuse_if(agreement.settle_by_ms < least, Status.TERM_TOO_SHORT, f"settle_by {least}")
    longest = state.genesis.term_ms_max
    refuse_if(agreement.settle_by_ms > now + longest, Status.TERM_TOO_LONG, f"{longest} ms")


# Offers that respond to an `Ask` are not stored on the ledger: they arrive with the agreement that uses them. Such an
# offer is valid only for the buyer and the kind and number of jobs in the ask. Its provider must also have a standing
# offer, so the rules for stake, score and withdrawals apply to both kinds.


def use_ask_offers(state: State, now: int, order: OpenEscrow, core: JobCore) -> tuple[State, dict[Digest, Offer]]:
    """Check the offers that providers made in response to a buyer's request for quotes (an ask), and count one more job
    against that request. `order` opens the escrow of the job `core`, and includes the offers.

    Return the new state and the offers by digest, which are empty if the order has no ask. Raise Refusal.

    `now` is in Unix milliseconds.
    """
    ask = order.ask
    buy = core.buy
    is_overpriced = bool(buy and 0 < buy.price_micro < order.agreement.price_max_micro)
    refuse_if(is_overpriced, Status.TERMS_MISMATCH, "price_max_micro is above the job's price")
    if ask is None:
        refuse_if(bool(order.offers), Status.OFFER_CHANGED, "offers without their ask")
        return state, {}
    # The purchase mode (`way`) must match too, or any job could use the credit that a provider gives only friends.
    asked = (ask.network, ask.node, ask.requester, ask.wanted, ask.way, ask.hold)
    expected = (state.network, core.node, core.requester, wanted_of(core), buy and buy.way, buy and buy.hold)
    refuse_if(asked != expected, Status.OFFER_CHANGED, "the ask is for another buyer or job")
    refuse_if(ask.holds_until_ms <= now, Status.OFFER_EXPIRED, f"the offers ended {now - ask.holds_until_ms} ms ago")
    refuse_if(ask.holds_until_ms > now + HOLDS_MS_MAX, Status.TERM_TOO_LONG, f"{HOLDS_MS_MAX} ms")
    key = value_digest(ask)
    offers = {body_digest("offer", signed.body): _decode_offer(signed) for signed in order.offers}
    named = [entry.offer for entry in order.roster.entries] if order.roster else []
    refuse_if(not offers or sorted(named) != sorted(offers), Status.OFFER_CHANGED, "the roster names other offers")
    refuse_if(len(offers) < len(order.offers), Status.OFFER_CHANGED, "an offer comes twice")
    for offer in offers.values():
        name = offer.provider.hex()[:16]
        account = state.accounts.get(offer.provider)
        terms = (offer.network, offer.answers, offer.hold, offer.expires_ms)
        refuse_if(terms != (state.network, key, ask.hold, ask.holds_until_ms), Status.OFFER_CHANGED, name)
        has_valid_offer = account is not None and any(
            state.offers[offer_id].expires_ms > now for offer_id in account.offers
        )
        refuse_if(
            not has_valid_offer or account is None or offer.issued_ms <= account.withdrawn_ms,
            Status.OFFER_NOT_STANDING,
            name,
        )
    # The providers priced a fixed number of jobs, so the buyer must not reuse their offers for more.
    jobs = state.asks[key].jobs if key in state.asks else 0
    refuse_if(jobs >= ask.jobs, Status.OFFER_USED, f"the offers were for {ask.jobs} job(s)")
    return replace(state, asks=state.asks.put(key, AskUse(jobs=jobs + 1, until_ms=ask.holds_until_ms))), offers


def _read_sleepers_offers(state: State, now: int, order: OpenEscrow) -> dict[Digest, Offer]:
    """Return the offers that come with a check, by digest, so that sleepers can be asked once they are back.

    Raise Refusal unless each is in the roster, and is a recent offer of a provider that has no valid one.
    """
    offers = {body_digest("offer", signed.body): _decode_offer(signed) for signed in order.offers}
    named = {entry.offer for entry in order.roster.entries} if order.roster else set()
    refuse_if(order.ask is not None or not named.issuperset(offers), Status.OFFER_CHANGED, "the roster names others")
    refuse_if(len(offers) < len(order.offers), Status.OFFER_CHANGED, "an offer comes twice")
    for offer in offers.values():
        name = offer.provider.hex()[:16]
        refuse_if(offer.network != state.network or bool(offer.answers), Status.OFFER_CHANGED, name)
        refuse_if(offer.expires_ms + SLEEP_MS_MAX <= now, Status.OFFER_EXPIRED, name)
        refuse_if(not is_asleep(state, offer.provider, now), Status.OFFER_NOT_STANDING, name)
    return offers


def _decode_offer(signed: Signed) -> Offer:
    """Decode an offer without verifying its signature. Raise Refusal if it is malformed or has another signer."""
    try:
        offer = decode(signed.body, Offer)
    except PeerError as error:
        raise Refusal(Status.MALFORMED, f"offer: {error.field}") from None
    refuse_if((signed.noun, signed.signer) != ("offer", offer.provider), Status.OFFER_CHANGED, "another signer")
    return offer
