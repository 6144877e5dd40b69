"""Selects the jury that reruns a disputed job, and its terms (docs/adr/evidence.md). See `refutations` for penalties.

    settled job ──within a day──▶ a copy with `disputes` ──▶ the ledger draws 2K+1 members ──▶ one round

Anybody may open and pay for the escrow of such a copy; for a sealed job, only its owner may. The jury has at most one
member of each operator, and excludes the operators that took part in the first job.

The ledger draws the order of the jurors once for each job. A later dispute gets the same jurors, so nobody can retry
until accomplices are drawn. Disputing one job after another is unprofitable too: each draw costs a deposit (the
*pledge*), which is returned only if the jury overturns the result.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.cohort.selection import panel_order
from quorate.crypto.digests import digest, value_digest
from quorate.errors import InvalidField
from quorate.execute.kinds import agreed_engine, kind_of
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.contract_panels import is_absent
from quorate.ledger.rule import BlockContext
from quorate.ledger.state import RETAIN_MS, CaseRecord, Escrow, State, Undrawn, credit_account, replace
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.juries import find_copy_mismatch, jury_proof, pledge_micro, without_demands
from quorate.market.offer_fit import misfit
from quorate.market.outlier_filter import dear_above
from quorate.market.pricing import price_at_most
from quorate.model.agreement import Agreement, PanelMembers, Roster
from quorate.model.buying import FIRM
from quorate.model.dispute import JOB_BYTES_MAX, Case, CaseNews, Dispute
from quorate.model.job import Job, JobCore
from quorate.model.network import Genesis
from quorate.model.offer import Offer
from quorate.model.protocols import NEWEST, RULES, Rules
from quorate.model.serialization.codec import decode
from quorate.model.units import COHORT_MAX, JobId, Millis, NodeId
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_named

# Why no jury can judge a job. These words are stored in escrows and sent in the ledger's responses.
PRIVATE = "private"
INEXACT = "inexact"  # a jury cannot judge this kind of program
STOPPABLE = "stoppable"  # its provider may stop it early
LONG = "long"  # the encoded job is too large to keep
PROVED = "proved"  # its result has a cryptographic proof


class JuryCase(NamedTuple):
    """The terms of a dispute, the disputed job, and one offer of each operator that may be drawn for the jury."""

    case: Case
    job: Job
    offers: list[Offer]


def find_jury_obstacle(core: JobCore, body: bytes, rules: Rules = RULES[NEWEST]) -> str:
    """Return the reason, such as "private", why no jury could ever rerun this job, or "". `body` is the encoded job.

    The jury of a sealed job is final. Only the owner could appeal, and one side alone must not get a second attempt.
    """
    is_disclosable = rules.judges_sealed_jobs and not core.privacy and not core.disputes
    if tier_of(core).wraps_keys and not is_disclosable:
        return PRIVATE
    if method_named(core.proof.method).is_proved:
        return PROVED
    # a reserved job, too, can save its state and see a stop notice, so a rerun may differ
    if core.buy and core.buy.hold.kind != FIRM.kind:
        return STOPPABLE
    try:
        is_exact = kind_of(core.program).is_judged
    except InvalidField:
        is_exact = False
    if not is_exact:
        return INEXACT
    return LONG if len(body) > JOB_BYTES_MAX else ""


def disputable_until_ms(genesis: Genesis, agreement: Agreement) -> int:
    """Return the Unix time until which a result could be disputed: a day after its latest possible settlement."""
    windows = genesis.windows
    return agreement.settle_by_ms + windows.cancel_ms + windows.commit_ms + windows.reveal_ms + RETAIN_MS


def preview_dispute(state: State, now: int, job: JobId, asker: NodeId | None = None) -> CaseNews:
    """Return how the ledger would respond to a dispute of `job` at the Unix time `now`: the jury's terms, or the reason
    for refusing. `asker` is the requesting node; an encrypted job is shown only to the job's own node."""
    try:
        escrow = _require_disputable(state, max(now, state.time_ms), job)
        refuse_if(asker != escrow.agreement.node and decode(escrow.job, Job).private, Status.NOT_DISPUTABLE, PRIVATE)
        return CaseNews(
            network=state.network,
            job=job,
            status=Status.OK.value,
            detail="",
            case=build_case(state, max(now, state.time_ms), job).case,
        )
    except Refusal as refusal:
        return CaseNews(network=state.network, job=job, status=refusal.status.value, detail=refusal.detail, case=None)


def build_case(state: State, now: int, key: JobId) -> JuryCase:
    """Return the terms and the possible jurors for a dispute of job `key` at the Unix time `now`. Raises Refusal."""
    escrow = _require_disputable(state, now, key)
    job = decode(escrow.job, Job)
    dispute = _build_dispute(escrow, job)
    assert escrow.settlement is not None
    replicas = len(dispute.members) if escrow.terms.check else escrow.agreement.proof.replicas
    proof = jury_proof(state.genesis, replicas=replicas, agreed=len(dispute.members))
    limit = min(COHORT_MAX, state.genesis.caps.replicas)
    if proof is None:
        raise Refusal(Status.JURY_TOO_SMALL, f"a jury has {limit} members at most, and would not outnumber the cohort")
    worked = tuple(dict.fromkeys(event.account for event in escrow.settlement.reputation))
    offers = _list_possible_jurors(state, now, escrow, _core_for_jurors(state, job.core), worked)
    few = f"a jury of {proof.replicas} needs as many operators that had no part in the job, {len(offers)} offer this"
    refuse_if(len(offers) < proof.replicas, Status.JURY_TOO_SMALL, few)
    case = Case(
        job=escrow.job,
        dispute=dispute,
        proof=proof,
        engine=escrow.agreement.engine,
        price_max_micro=max(price_at_most(offer.prices, job.core.fuel_most) for offer in offers),
        attempt_max_micro=max(offer.prices.attempt_micro for offer in offers),
        holders=tuple(dict.fromkeys((escrow.agreement.node, *worked)))[:COHORT_MAX],
        until_ms=Millis(escrow.until_ms),
    )
    return JuryCase(case, job, offers)


def _require_disputable(state: State, now: int, key: JobId) -> Escrow:
    """Return the escrow of job `key`. Raise Refusal unless its result was paid for and can still be disputed."""
    taken = state.jobs.get(key)
    escrow = state.escrows.get(taken.agreement) if taken else None
    if taken and escrow is None and taken.agreement not in state.undrawn:
        raise Refusal(Status.TOO_LATE)
    if escrow is None:
        raise Refusal(Status.NEVER_SETTLED, "open" if taken else "unknown")
    refuse_if(now > escrow.until_ms, Status.TOO_LATE)
    refuse_if(escrow.settlement is None, Status.NEVER_SETTLED, "open")
    refuse_if(escrow.vote is None, Status.NEVER_SETTLED, "no result")
    refuse_if(bool(escrow.beyond_juries), Status.NOT_DISPUTABLE, escrow.beyond_juries)
    record = state.cases.get(key)
    refuse_if(record is not None and record.refuted is not None, Status.ALREADY_REFUTED)
    return escrow


def _build_dispute(escrow: Escrow, job: Job) -> Dispute:
    """Return the description of the settled result that a jury is to check.

    A jury can be disputed too. The members that it refuted are then the harmed parties.
    """
    settlement = escrow.settlement
    vote = escrow.vote
    requester = escrow.agreement.requester
    assert settlement is not None
    assert vote is not None
    refuted = tuple(event.account for event in settlement.reputation if event.kind == "refuted")
    return Dispute(
        job=settlement.job,
        agreement=settlement.agreement,
        sender=escrow.dispute.sender if escrow.dispute else requester,
        status=vote.status,
        tag=vote.tag,
        members=tuple(event.account for event in settlement.reputation if event.kind == "agreed"),
        harmed=refuted or (requester,),
        surety_micro=0 if escrow.surety is msgspec.UNSET else escrow.surety.amount_micro,
        core=value_digest(job.core) if tier_of(job.core).wraps_keys else b"",
    )


def _core_for_jurors(state: State, core: JobCore) -> JobCore:
    """Return the job that a juror's offer must fit. Of the requester's demands, only a sealed job's `no_ray` stays,
    because its owner discloses it to the jurors, and not to the other users of their clusters."""
    plain = without_demands(core)
    if state.rules.keeps_juries_off_ray and core.demands.no_ray and tier_of(core).wraps_keys:
        return msgspec.structs.replace(plain, demands=msgspec.structs.replace(plain.demands, no_ray=True))
    return plain


def _list_possible_jurors(
    state: State, now: int, escrow: Escrow, core: JobCore, worked: tuple[NodeId, ...]
) -> list[Offer]:
    """Return the offers that may serve on the jury of `core`, without the operators of those who `worked` on it."""
    barred = {state.accounts[member].operator for member in worked}
    return _list_affordable_offers(state, now, core, escrow.agreement, barred=barred)


def _list_affordable_offers(state: State, now: int, core: JobCore, terms: Agreement, barred: set[str]) -> list[Offer]:
    """Return the offers that could serve on a jury for the job `core`: the newest fitting one of each operator that is
    not `barred`, without price outliers.

    After a job's first jury draw, only the providers in the order of that draw are considered.
    """
    record = state.cases.get(terms.job)
    providers = record.order if record else [key for key, account in state.accounts.items() if account.offers]
    fitting = (_find_fitting_offer(state, now, provider, core, terms.engine) for provider in providers)
    by_age = sorted(filter(None, fitting), key=lambda offer: (offer.issued_ms, offer.provider))
    newest = {state.accounts[offer.provider].operator: offer for offer in by_age}
    offers = [offer for operator, offer in newest.items() if operator not in barred]
    costs = [price_at_most(offer.prices, core.fuel_most) + offer.prices.attempt_micro for offer in offers]
    # A later draw keeps the first limit. Otherwise jurors could change their prices to push others out.
    if record:
        limit = record.cost_max_micro
    else:
        limit = dear_above(costs) if costs else 0
    cheap = (offer for offer, cost in zip(offers, costs, strict=True) if cost <= min(limit, state.supply_micro))
    return sorted(cheap, key=lambda offer: offer.provider)


def _find_fitting_offer(state: State, now: int, provider: NodeId, core: JobCore, engine: str) -> Offer | None:
    """Return the provider's newest valid offer for `engine` if it covers the job, and otherwise None."""
    account = state.accounts[provider]
    for offer in () if is_absent(account, now) else (state.offers[key] for key in reversed(account.offers)):
        if offer.expires_ms > now and agreed_engine(core.program.kind, offer.engine) == engine:
            return None if misfit(core, offer) else offer
    return None


def require_jurors(state: State, core: JobCore, terms: Agreement) -> None:
    """Raise Refusal unless enough operators offer to run this job, and enough others to form a jury for it."""
    replicas = terms.proof.replicas
    plain = _core_for_jurors(state, core)
    proof = jury_proof(state.genesis, replicas=replicas, agreed=replicas)
    fix = "; fix: fewer replicas, or no bond"
    if proof is None:
        raise Refusal(Status.JURY_TOO_SMALL, f"a bond needs a jury, and none is large enough{fix}")
    available = len(_list_affordable_offers(state, state.time_ms, plain, terms, barred=set()))
    needed = replicas + proof.replicas
    refuse_if(
        available < needed, Status.JURY_TOO_SMALL, f"job and jury need {needed} operators, {available} offer this{fix}"
    )


def check_dispute(state: State, now: int, job: Job, agreement: Agreement, roster: Roster | None) -> JuryCase:
    """Check a request to run a disputed job again before a jury, and return the jury's terms and candidates.

    Raise Refusal unless `job` is a true copy of the disputed job and `agreement` has those terms. `roster`, the
    requester's own list of providers, must be None. `now` is in Unix milliseconds.
    """
    dispute = job.core.disputes
    assert dispute is not None
    jury_case = build_case(state, now, dispute.job)
    refuse_if(dispute != jury_case.case.dispute, Status.DISPUTE_MISMATCH, "disputes")
    refuse_if(agreement.proof != jury_case.case.proof, Status.DISPUTE_MISMATCH, "proof")
    mismatch = find_copy_mismatch(job, jury_case.job)
    refuse_if(bool(mismatch), Status.DISPUTE_MISMATCH, mismatch)
    named = agreement.roster != dispute.agreement or roster is not None
    refuse_if(named, Status.ROSTER_MISMATCH, "the ledger draws a jury")
    refuse_if((agreement.rounds, agreement.reserves) != (1, 0), Status.ROUNDS_OUT_OF_RANGE, "a jury has one round")
    return jury_case


def pledge_due_micro(state: State, core: JobCore) -> int:
    """Return the deposit for disputing a job with `core`: 0 for an ordinary job, or if a jury was drawn before."""
    return pledge_micro(state.genesis, core.disputes) if core.disputes and core.disputes.job not in state.cases else 0


def seat_jury(state: State, undrawn: Undrawn, block: BlockContext) -> tuple[State, PanelMembers]:
    """Choose the jurors from the candidates in the waiting escrow `undrawn`. Return the new state and the jurors.

    The first dispute of a job fixes the order of the jurors.
    """
    assert undrawn.dispute is not None
    key = undrawn.dispute.job
    entries = undrawn.record.roster.entries
    accuser = undrawn.agreement.requester
    record = state.cases.get(key)
    if record:  # another escrow in the same block may have triggered the draw
        state = credit_account(state, accuser, undrawn.pledge_micro)
    else:
        record = _draw_case_record(state, undrawn, block)
        state = record_movement(state, accuser, build_movement(state, -record.pledge_micro, "pledge", job=key))
    until_ms = max(record.until_ms, disputable_until_ms(state.genesis, undrawn.agreement))
    state = replace(state, cases=state.cases.put(key, msgspec.structs.replace(record, until_ms=until_ms)))
    available = {entry.provider for entry in entries}
    jurors = [provider for provider in record.order if provider in available][: undrawn.agreement.proof.replicas]
    last = record.order.index(jurors[-1]) if jurors else 0
    return state, PanelMembers(
        roster=Roster(network=state.network, entries=tuple(entry for entry in entries if entry.provider in jurors)),
        passed_over=tuple(provider for provider in record.order[:last] if provider not in available),
        beacon=record.beacon,
        operators=record.operators,
        drawn_ms=Millis(record.time_ms),
    )


def _draw_case_record(state: State, undrawn: Undrawn, block: BlockContext) -> CaseRecord:
    """Return the record of a job's first dispute: a random order of the candidate jurors in `undrawn`, from the entropy
    of `block`, and their price limit.
    """
    assert undrawn.dispute is not None
    terms = undrawn.agreement
    beacon = digest("jury", block.entropy32, undrawn.dispute.job)
    disputed = state.escrows.get(undrawn.dispute.agreement)
    fuel = decode(disputed.job, Job).core.fuel_most if disputed else 0
    costs = [price_at_most(prices, fuel) + prices.attempt_micro for prices in undrawn.record.prices.values()]
    events = disputed.settlement.reputation if disputed and disputed.settlement else ()
    overturned = disputed.dispute if disputed and any(event.kind == "refuted" for event in events) else None
    earlier = state.cases.get(overturned.job) if overturned else None
    return CaseRecord(
        order=panel_order(undrawn.record.prices, beacon)[:COHORT_MAX],
        beacon=beacon,
        operators=len(undrawn.record.prices),
        cost_max_micro=min(max(dear_above(costs), *costs), state.supply_micro),
        node=disputed.agreement.node if disputed else terms.node,
        time_ms=block.time_ms,
        until_ms=0,
        accuser=terms.requester,
        pledge_micro=undrawn.pledge_micro,
        overturned=overturned,
        surety=disputed.surety if disputed else msgspec.UNSET,
        burnt=earlier.burnt if earlier else msgspec.UNSET,
    )
