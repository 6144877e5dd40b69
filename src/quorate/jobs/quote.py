"""Quotes a job before anything is spent: its cost, who would see what, and how it could go wrong.

The quote runs the real matching step, so its numbers are those of the providers that the job would get now (its
roster). It lists every privacy tier with its price, and every proof method. The sentences for users are constants here,
or come from the receipt's wording (`SHOWN`, `OPERATORS`, `TLS`). A `way` is a purchase mode (`--buy`).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from quorate.cohort.check_evidence import CheckTerms
from quorate.errors import UserError
from quorate.execute.kinds import kind_of
from quorate.jobs.admission import require_compatible_options
from quorate.jobs.preemption import list_preemptible_prices
from quorate.jobs.risk import estimate_risk
from quorate.ledger.penalties.jury import find_jury_obstacle
from quorate.market.bonds import BOND_PER_PAY, fees_micro, surety_micro
from quorate.market.juries import jury_proof
from quorate.market.matching import Match, MatchRequest, NoMatch
from quorate.market.offer_fit import misfit
from quorate.market.pricing import (
    NO_METER,
    Meter,
    count_affordable_places,
    escrow_micro,
    meter_of,
    price,
    price_at_most,
    priced,
    prices_for,
    spend_at_most,
)
from quorate.model.agreement import RosterEntry
from quorate.model.buying import ANSWER_MS, FIRM, NOW
from quorate.model.demands import THIN_POOL, Proof, ProofMethod
from quorate.model.job import JobCore
from quorate.model.job_parts.model_split import SplitTerms, split_lines
from quorate.model.offer import Offer, Prices
from quorate.model.protocols import rules_among
from quorate.model.responses.views import OfferLine, Quote, Setting, TierLine, WayLine
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.sentences.sentence_wording import SHOWN
from quorate.model.serialization.codec import encode
from quorate.model.units import NodeId
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import COMPARED, tier_of
from quorate.receipt.mpc_session import estimate_collusion
from quorate.receipt.trust_assumptions import (
    OPERATORS,
    TLS,
    describe_data_sets,
    describe_ray_trust,
    describe_resource_trust,
    list_kind_caveats,
)
from quorate.verify import methods
from quorate.verify.check.requirements import FURTHER_READERS
from quorate.verify.methods import method_of, uses_check

PROGRAM_SEEN = "Program and arguments are not sealed: the requester's node and every assigned provider can read them."
PLAN_SEEN = "The plan is not sealed: the requester's node and every assigned provider can read its public numbers."
SEEN_HERE = "Your own node runs the job and reads it. Nothing is sent to others."
HERE = WayLine(
    way="here",
    least_micro=0,
    most_micro=0,
    is_estimate=False,
    starts_in_ms=0,
    note="on your own node; nobody checks the result",
)
CHECK_COSTS = "a check is free if your machine can run the job; if not, it costs one or two more jobs"
PRICE_CHOOSES = "In an auction the price decides: anyone who wants to be a provider of your job only has to bid lowest."
NAMED_FILES_ONLY = "only the exit code and the named files are voted on; all other output is unchecked"
SPLIT_IS_PAID = (
    "If the providers disagree, you pay for the commonest results of one round, and learn where they differ."
)
WHEELS_SEEN = (
    "The list of packages is public. The script runs natively, so the provider's kernel is the security boundary."
)
SCRIPT_IS_INPUT = "Script, arguments and files are part of the input. This job's runtime or module is not sealed."
ARGUMENTS_SEEN = "The arguments are not sealed."
AUCTION_NOTE = "the lowest sealed bids win; never more than now"
_ANY_CUT = SplitTerms(
    mode="obfuscate",
    first=0,
    second=0,
    layers=0,
    samples=0,
    recovered_percent=0,
    epsilon_milli=0,
    delta_ppb=0,
    follows=b"",
)
"""Placeholder terms for pricing the split tier, which cuts a model into parts. The cut does not affect the price."""


def build_quote(
    request: MatchRequest,
    found: Match | NoMatch,
    offers: Mapping[NodeId, Offer],
    colluders_per_mille: int,
    program: bytes = b"",
) -> Quote:
    """Return the quote for the requested job: its cost, who could see its data, and the odds of a wrong result.

    `found` is the result of looking for providers; if there are none, the quote has an error and no prices. `offers`
    contains at least the offers of those providers. `colluders_per_mille` is the share of operators that are assumed to
    collude, in thousandths. `program` is the encoded computation of a job on secret shares.
    """
    core = request.job.core
    proof = method_of(request.job.core.proof).agreed(request.genesis)
    meter = meter_of(request.job)
    session = tier_of(core).public.session(core, program)
    entries = [] if isinstance(found, NoMatch) else [entry for entry in found.roster.entries if entry.can_be_asked]
    listed = [offers[entry.provider] for entry in entries]
    common: dict[str, Any] = {
        "session": session,
        "seals_program": bool(core.sealed_modules),
        "budget_micro": core.budget_micro,
        "replicas": core.proof.replicas,
        "elements": core.elements,
        "needed": method_of(proof).least,
        "who_sees": (*tier_of(core).public.owners(core, program), *_describe_visibility(core)),
        "privacy": list_tier_prices(core, proof, listed, meter),
        "proof": list_proof_methods(core, proof),
        "sentences": tuple(line for line in _list_caveats(core) if line),
        "checks": _describe_checks(core),
        "removed": tuple(removal.line for removal in found.removed),
    }
    if isinstance(found, NoMatch):
        return _build_unpriced_quote(found, common)
    terms = found.agreement
    if uses_check(terms.proof) and tier_of(core).wraps_keys:
        first, *others = common["who_sees"]
        readers = _describe_check_readers(core, len({entry.operator for entry in entries}))
        common["who_sees"] = (first, readers, *others)
    if on_ray := describe_ray_trust(listed):
        common["who_sees"] += (on_ray,)
    if terms.pays_split_vote:
        common["sentences"] += (SPLIT_IS_PAID,)
    common["sentences"] += _describe_price_bond(request, terms.proof)
    if session:
        odds_ppb, sentence = estimate_collusion(found.roster, terms, core.demands, colluders_per_mille)
        common["session"] = replace(session, odds_ppb=odds_ppb, sentence=sentence)
    least, most = compute_price_range(core, terms.proof, listed, meter)
    run_least, run_most = compute_price_range(core, terms.proof, listed, replace(meter, is_proved=False))
    spend = spend_at_most(terms)
    places = method_of(terms.proof).places
    most = min(most, places * terms.price_max_micro)
    if uses_check(terms.proof):  # a dispute pays a majority
        agreeing = min(count_affordable_places(terms, core.budget_micro), CheckTerms.of(core, found.roster).enough)
        most = run_most = most + (agreeing - places) * terms.price_max_micro
    return Quote(
        error="",
        detail="",
        needed_micro=0,
        least_micro=min(least, method_of(terms.proof).least * terms.price_max_micro),
        most_micro=most,
        proving_least_micro=least - run_least,
        proving_most_micro=max(0, most - run_most),
        attempts_micro=spend - places * terms.price_max_micro,
        bond_micro=terms.bond_micro,
        surety_micro=surety_micro(core, request.genesis),
        bond_fees_micro=fees_micro(core, request.genesis, terms),
        escrow_micro=escrow_micro(terms),
        rounds=terms.rounds,
        reserves=terms.reserves,
        engine=terms.engine,
        offers=tuple(_describe_offer(core, entry, priced(core, offers[entry.provider]), meter) for entry in entries),
        risk=estimate_risk(core, found, colluders_per_mille),
        **common,
    )


def build_local_quote(core: JobCore) -> Quote:
    """Return the quote for a job that the requester's own node runs, which is free."""
    common = {"budget_micro": core.budget_micro, "replicas": 1, "elements": core.elements, "needed": 1}
    lists = {"who_sees": (SEEN_HERE,), "privacy": (), "proof": list_proof_methods(core, core.proof), "sentences": ()}
    return _build_unpriced_quote(
        NoMatch(error="", detail="", removed=()), {**common, **lists, "removed": (), "is_here": True, "ways": (HERE,)}
    )


def _describe_checks(core: JobCore) -> tuple[str, ...]:
    """Return sentences on how the owner verifies the result by rerunning the job, and what that costs, if its proof
    method works that way. Add one if the job's vote is limited to named files.
    """
    method = method_of(core.proof)
    compared = kind_of(core.program).compared(core.program)
    by_owner = (method.meaning, f"compared: {compared}", CHECK_COSTS) if method.is_checked_by_owner else ()
    return (*by_owner, NAMED_FILES_ONLY) if core.votes_on_files else by_owner


def _build_unpriced_quote(found: NoMatch, common: Mapping[str, Any]) -> Quote:
    """Return a job's quote without prices, with the reason in `found` why no providers were chosen.

    `common` has the quote's fields that do not depend on the providers.
    """
    names = ("least_micro", "most_micro", "attempts_micro", "bond_micro", "escrow_micro", "rounds", "reserves")
    amounts: dict[str, Any] = dict.fromkeys(names, 0)
    return Quote(
        error=found.error,
        detail=found.detail,
        needed_micro=found.needed_micro,
        engine="",
        offers=(),
        risk=None,
        **amounts,
        **common,
    )


def _describe_offer(core: JobCore, entry: RosterEntry, offer: Offer, meter: Meter) -> OfferLine:
    """Return one provider's row in a quote: the prices and limits of its `offer`, and what the job would cost there.

    `entry` names its operator. `meter` has the time, bytes and proof that the job can be billed for.
    """
    called = offer.function_for(core.program)
    return OfferLine(
        provider=offer.provider.hex(),
        operator=entry.operator,
        device_class=offer.device_class,
        region=offer.region,
        base_micro=offer.prices.base_micro,
        per_mega_fuel_micro=offer.prices.per_mega_fuel_micro,
        per_minute_micro=offer.prices.per_minute_micro,
        per_mebibyte_micro=offer.prices.per_mebibyte_micro,
        is_exact=called is None or called.exact,
        least_micro=compute_minimum_price(offer.prices, core, meter),
        most_micro=price_at_most(offer.prices, core.fuel_most, meter),
        attempt_micro=offer.prices.attempt_micro,
        memory_bytes_max=offer.memory_bytes_max,
        fuel_max=offer.fuel_max,
        storage_bytes=offer.storage_bytes,
        keeps_files_on_disk=core.program.disk_capability in offer.capabilities,
        simulated=(*offer.simulated, *tier_of(core).simulated),
    )


# Prices
# ----------------------------------------------------------------------------------------------------------------------


def compute_minimum_fuel(core: JobCore) -> int:
    """Return the least fuel (units of computation) that the job is billed for.

    Jobs on secret shares, and jobs that hide their resource use, pay for their whole limit.
    """
    tier = tier_of(core)
    return core.fuel_most if tier.is_joint or tier.step_ms else core.fuel_least


def compute_minimum_price(prices: Prices, core: JobCore, meter: Meter) -> int:
    """Return the least that one provider with these `prices` is paid for the job, in micro-credits.

    `meter` has the time, bytes and proof that the job can be billed for. A function that a provider sells is billed for
    its input and its first second.
    """
    return price(prices, compute_minimum_fuel(core), min(1, meter.seconds_max), meter.input_bytes, meter.is_proved)


def compute_price_range(core: JobCore, proof: Proof, offers: Sequence[Offer], meter: Meter) -> tuple[int, int]:
    """Return the minimum and maximum cost of an accepted result of the job at these `offers`, in micro-credits.

    The minimum assumes the cheapest providers, and only as many as must agree under `proof`. The maximum assumes a full
    cohort of the most expensive providers. `meter` has the time, bytes and proof that can be billed.
    """
    prices = [prices_for(core, offer) for offer in offers]
    method = method_of(proof)
    least = sorted(compute_minimum_price(tariff, core, meter) for tariff in prices)
    most = sorted(price_at_most(tariff, core.fuel_most, meter) for tariff in prices)
    return sum(least[: method.least]), sum(most[-method.places :])


def list_tier_prices(
    core: JobCore, proof: Proof, roster: Sequence[Offer], meter: Meter = NO_METER
) -> tuple[TierLine, ...]:
    """Return one row of a quote for each privacy tier, with the job's price in it or the reason why it is unavailable.

    `proof` is the agreed method of checking the result. `roster` has the offers of the providers that fit the job.
    `meter` has the time, bytes and proof that can be billed.
    """
    tiers = (*COMPARED, tier_of(core)) if core.demands.launch_measurements else COMPARED
    return tuple(_price_tier(core, tier, proof, roster, meter) for tier in tiers)


def _price_tier(core: JobCore, tier: Tier, proof: Proof, roster: Sequence[Offer], meter: Meter) -> TierLine:
    """Return the row of a quote for one privacy `tier`: the job's price range among the offers of `roster`, or why it
    has none.

    `proof` is the method of checking the result. `meter` has the time, bytes and proof that can be billed.
    """
    is_chosen = tier is tier_of(core)
    least = most = 0
    why_not = ""
    try:
        other = core if is_chosen else _convert_to_tier(core, tier, roster)
        require_compatible_options(other)
    except UserError as error:
        why_not = error.message
    else:
        fitting = [offer for offer in roster if not misfit(other, offer)]
        if tier.follows_shares:
            why_not = "this tier runs as two jobs, and each has its own quote"
        elif len(fitting) < method_of(proof).places:
            why_not = f"{len(fitting)} of the providers that fit this job offer this tier"
        else:
            least, most = compute_price_range(other, proof, fitting, meter)
    state = "chosen" if is_chosen else "not for this job" if why_not else "available"
    sees, one_dishonest, two_dishonest, hardware, extra_work = tier.words.compared
    return TierLine(
        name=tier.name,
        state=state,
        meaning=tier.words.summary,
        why_not=why_not,
        least_micro=least,
        most_micro=most,
        sees=sees,
        one_dishonest=one_dishonest,
        two_dishonest=two_dishonest,
        hardware=hardware,
        extra_work=extra_work,
    )


def _convert_to_tier(core: JobCore, tier: Tier, roster: Sequence[Offer]) -> JobCore:
    """Return the job as its user would request it in the privacy `tier`, so that a quote can price it there.

    The offers in `roster` supply the enclave code if the job names none. Raise InvalidField if that is impossible.
    """
    offered = next((offer.enclave.measurement for offer in roster if offer.enclave), b"none")
    demands = replace(
        core.demands,
        allow=(*core.demands.allow, *tier.simulated),
        enclave_code=(core.demands.enclave_code or offered) if tier.enclave else b"",
        launch_measurements=(),
    )
    return replace(
        core,
        privacy_level=tier.level,
        privacy=tier.privacy,
        split=(core.split or _ANY_CUT) if tier.is_split else None,
        demands=demands,
        **tier.owner.blank_keys._asdict(),
    )


# Descriptions
# ----------------------------------------------------------------------------------------------------------------------


def _describe_visibility(core: JobCore) -> tuple[str, ...]:
    """Return the sentences that say who can see the job's input, program and metadata."""
    words = tier_of(core).words
    unsealed = PLAN_SEEN if tier_of(core).is_joint else PROGRAM_SEEN
    program = SCRIPT_IS_INPUT if core.input_media == RUN_INPUT else unsealed
    if core.sealed_modules:
        program = SHOWN["sealed_program"] + (f" {ARGUMENTS_SEEN}" if core.arguments else "")
    # A split job is quoted with the job on secret shares that precedes it, whose id is still a placeholder of zeros.
    split = [line.replace(f"ran on shares, in job {'0' * 64}", "run on shares") for line in split_lines(core.split)]
    bidders = PRICE_CHOOSES if core.buy and core.buy.is_auction else ""
    wheels = WHEELS_SEEN if kind_of(core.program).has_wheels else ""
    # Large inputs have no digest yet when they are quoted.
    sets = describe_data_sets(core).replace(f"{'0' * 16} (", "your large files (")
    return tuple(filter(None, (words.who_sees, *split, *words.others_see, program, wheels, sets, bidders)))


def _describe_check_readers(core: JobCore, pool: int) -> str:
    """Return how many of the `pool` operators that can be asked may come to read the input of a check."""
    if pool <= core.proof.replicas:
        return f"They belong to {pool} operators."
    limit = "" if core.demands.operators else "; --operators limits them"
    return f"They belong to {core.proof.replicas} operators, but up to all {pool} {FURTHER_READERS}{limit}."


def _describe_price_bond(request: MatchRequest, proof: Proof) -> tuple[str, ...]:
    """Return a sentence on how the providers' bond grows with their pay, or () if no jury could take that bond."""
    rules = rules_among([request.protocol])
    jury = jury_proof(request.genesis, replicas=proof.replicas, agreed=proof.replicas)
    if not rules.bonds_follow_price or jury is None or find_jury_obstacle(request.job.core, encode(request.job), rules):
        return ()
    return (
        f"If you dispute the result and a jury refutes it, the bond of each provider rises to {BOND_PER_PAY} times its "
        "pay, as far as it has free stake of its own. That costs no fee. A jury needs "
        f"{jury.replicas} operators that had no part in the job, and judges no job that a channel has paid.",
    )


def _list_caveats(core: JobCore) -> tuple[str, ...]:
    """Return the sentences of a quote about what the job's requester still has to trust. Some may be empty."""
    tier = tier_of(core)
    readers = method_of(core.proof).further_readers if tier.wraps_keys else ""
    return (
        method_of(core.proof).penalty or tier.words.dispute,
        readers,
        describe_resource_trust(core),
        OPERATORS,
        TLS,
        *tier.words.caveats,
        *list_kind_caveats(core, SHOWN),
        SHOWN["named_files"] if core.votes_on_files else "",
        SHOWN["thin_pool"] if THIN_POOL in core.demands.allow else "",
    )


def list_proof_methods(core: JobCore, proof: Proof) -> tuple[Setting, ...]:
    """Return a row of a quote for each way of checking the job's result, marked as chosen, available or unsuitable.

    `proof` is the chosen one, as the job's agreement specifies it.
    """
    chosen = method_of(proof)
    return tuple(
        Setting(name, "chosen", chosen.meaning) if method is type(chosen) else _describe_alternative(core, name)
        for name, method in methods.METHODS.items()
        if method.is_bought or method is type(chosen)
    )


def _describe_alternative(core: JobCore, name: ProofMethod) -> Setting:
    """Return the row of a quote for the proof method `name`, a way of checking the result that the job did not choose.

    It is available only if the job's other options allow it. Otherwise the row says why not.
    """
    method = methods.METHODS[name]
    proof = methods.choose_proof(name, 3 if "replication" in method.options else None)
    try:
        require_compatible_options(replace(core, proof=proof))
    except UserError as error:
        return Setting(name, "not for this job", error.message)
    return Setting(name, "available", method.summary)


def list_purchase_modes(core: JobCore, quote: Quote, auction_per_mille: int) -> tuple[WayLine, ...]:
    """Return the modes in which the job can be bought now, each with its price. A mode that nobody sells has no row.

    `auction_per_mille` is what the winners of this node's last auction bid, in thousandths of the listed prices.
    """
    if quote.error or core.call or core.disputes or quote.session or not method_of(core.proof).is_bought:
        return ()
    if core.buy and (core.buy.hold != FIRM or core.buy.way == "friend"):
        return ()  # this quote's prices are specific to the chosen mode, so the other modes cannot be priced from them
    prices = (quote.least_micro, quote.most_micro)
    least, most = (-(-amount * auction_per_mille // 1000) for amount in prices)
    wait_ms = core.buy.answer_ms if core.buy else ANSWER_MS
    return (
        WayLine(
            way=NOW,
            least_micro=quote.least_micro,
            most_micro=quote.most_micro,
            is_estimate=False,
            starts_in_ms=0,
            note="runs to the end",
        ),
        WayLine(
            way="auction", least_micro=least, most_micro=most, is_estimate=True, starts_in_ms=wait_ms, note=AUCTION_NOTE
        ),
        *list_preemptible_prices(core, quote.offers),
    )
