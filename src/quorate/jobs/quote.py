"""Quotes a job before anything is spent: its cost, who would see what, and how it could go wrong.

The quote uses the match that the job would get now, so its numbers are those of the real roster. It lists every privacy
tier with its price, and every proof method.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from quorate.cohort.selection import operators
from quorate.errors import UserError
from quorate.execute.kinds import kind_of
from quorate.jobs.admission import require_honoured
from quorate.jobs.preemption import held_lines
from quorate.jobs.prices import price_least, price_range, tier_lines
from quorate.market.bonds import fees_micro, surety_micro
from quorate.market.matching import Match, MatchRequest, NoMatch
from quorate.market.pricing import Meter, escrow_micro, meter_of, price_at_most, priced, spend_at_most
from quorate.model.agreement import RosterEntry
from quorate.model.buying import ANSWER_MS, FIRM, NOW
from quorate.model.demands import Proof, ProofMethod
from quorate.model.job import JobCore
from quorate.model.model_split import split_lines
from quorate.model.offer import Offer
from quorate.model.units import NodeId
from quorate.model.views import OfferLine, Quote, Risk, Setting, WayLine
from quorate.model.workspace import RUN_INPUT
from quorate.privacy.tiers import tier_of
from quorate.receipt.mpc_session import collusion
from quorate.receipt.trust_assumptions import OPERATORS, TLS, clusters, data_sets, machine
from quorate.verify import methods
from quorate.verify.collusion_odds import panel_odds
from quorate.verify.methods import method_of

PROGRAM_SEEN = "Program and arguments are not sealed: the requester's node and everyone who is asked may read them."
PLAN_SEEN = "The plan is not sealed: the requester's node and everyone who is asked may read its public numbers."
SEEN_HERE = "Your own node runs the job and reads it. Nothing is sent to others."
HERE = WayLine("here", 0, 0, is_estimate=False, starts_in_ms=0, note="on your own node; nobody checks the result")
CHECK_COSTS = "a check is free if your machine can run the job; if not, it costs one or two more jobs"
PRICE_CHOOSES = "In an auction the price chooses: whoever wants to be a provider of your job only has to bid least."
SPLIT_IS_PAID = (
    "If the providers disagree, you pay for the commonest results of one round, and learn where they differ."
)
WHEELS_SEEN = "The list of packages is public. The script runs natively, so the provider's kernel is the wall."
SCRIPT_IS_INPUT = "Script, arguments and files are part of the input. A compiled program or an image is never sealed."
AUCTION_NOTE = "the lowest sealed bids win; never more than now"


def quoted(
    asked: MatchRequest,
    found: Match | NoMatch,
    offers: Mapping[NodeId, Offer],
    colluders_per_mille: int,
    program: bytes = b"",
) -> Quote:
    """The quote for the job of `asked`, which was matched as `found`. `offers` has at least the offers of the roster,
    by provider. `colluders_per_mille` is the share of operators that may collude. `program` is a plan."""
    core, proof = asked.job.core, method_of(asked.job.core.proof).agreed(asked.genesis)
    meter = meter_of(asked.job)
    session = tier_of(core).public.session(core, program)
    listed = [] if isinstance(found, NoMatch) else [offers[entry.provider] for entry in found.roster.entries]
    common: dict[str, Any] = {
        "session": session,
        "budget_micro": core.budget_micro,
        "replicas": core.proof.replicas,
        "elements": core.elements,
        "needed": method_of(proof).least,
        "who_sees": (*tier_of(core).public.owners(core, program), *_who_sees(core)),
        "privacy": tier_lines(core, proof, listed, meter),
        "proof": proof_dial(core, proof),
        "sentences": tuple(line for line in _sentences(core) if line),
        "checks": _checks(core),
        "removed": tuple(removal.line for removal in found.removed),
    }
    if isinstance(found, NoMatch):
        return _unmatched(found, common)
    terms = found.agreement
    if on_ray := clusters(listed):
        common["who_sees"] += (on_ray,)
    if terms.pays_split_vote:
        common["sentences"] += (SPLIT_IS_PAID,)
    if session:
        odds_ppb, sentence = collusion(found.roster, terms, core.demands, colluders_per_mille)
        common["session"] = msgspec.structs.replace(session, odds_ppb=odds_ppb, sentence=sentence)
    least, most = price_range(core, terms.proof, listed, meter)
    run_least, run_most = price_range(core, terms.proof, listed, msgspec.structs.replace(meter, is_proved=False))
    spend = spend_at_most(terms)
    return Quote(
        error="",
        detail="",
        needed_micro=0,
        least_micro=min(least, method_of(terms.proof).least * terms.price_max_micro),
        most_micro=min(most, method_of(terms.proof).places * terms.price_max_micro),
        proving_least_micro=least - run_least,
        proving_most_micro=most - run_most,
        attempts_micro=spend - method_of(terms.proof).places * terms.price_max_micro,
        bond_micro=terms.bond_micro,
        surety_micro=surety_micro(core, asked.genesis),
        bond_fees_micro=fees_micro(core, asked.genesis, terms),
        escrow_micro=escrow_micro(terms),
        rounds=terms.rounds,
        reserves=terms.reserves,
        engine=terms.engine,
        offers=tuple(_line(core, entry, priced(core, offers[entry.provider]), meter) for entry in found.roster.entries),
        risk=_risk(core, terms.proof, operators(found.roster), colluders_per_mille, terms.rounds),
        **common,
    )


def quoted_here(core: JobCore) -> Quote:
    """The quote for a job that the requester's own node runs."""
    common = {"budget_micro": core.budget_micro, "replicas": 1, "elements": core.elements, "needed": 1}
    lists = {"who_sees": (SEEN_HERE,), "privacy": (), "proof": proof_dial(core, core.proof), "sentences": ()}
    return _unmatched(NoMatch("", "", ()), {**common, **lists, "removed": (), "is_here": True, "ways": (HERE,)})


def _checks(core: JobCore) -> tuple[str, ...]:
    method, compared = method_of(core.proof), kind_of(core.program).compared(core.program)
    return (method.meaning, f"compared: {compared}", CHECK_COSTS) if method.is_checked_by_owner else ()


def _unmatched(found: NoMatch, common: Mapping[str, Any]) -> Quote:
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


def _line(core: JobCore, entry: RosterEntry, offer: Offer, meter: Meter) -> OfferLine:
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
        least_micro=price_least(offer.prices, core, meter),
        most_micro=price_at_most(offer.prices, core.fuel_most, meter),
        attempt_micro=offer.prices.attempt_micro,
        memory_bytes_max=offer.memory_bytes_max,
        fuel_max=offer.fuel_max,
        storage_bytes=offer.storage_bytes,
        simulated=(*offer.simulated, *tier_of(core).simulated),
    )


# Odds
# ----------------------------------------------------------------------------------------------------------------------


def _risk(core: JobCore, proof: Proof, pool: int, colluders_per_mille: int, rounds: int) -> Risk:
    colluders = min(pool, -(-pool * colluders_per_mille // 1000))
    if core.call:
        least = method_of(proof).least
        colluders = max(colluders, least)  # fewer colluders never control a call
        found = panel_odds(pool, colluders, proof.replicas, least)
        sentence = (
            f"If {colluders} of the {pool} operators here work together, they control the contract's calls on "
            f"{found.wrong_ppb} of 10^9 days, and they can hold them up on {found.stall_ppb}."
        )
        return Risk(pool, colluders, colluders_per_mille, found.wrong_ppb, found.stall_ppb, sentence)
    if core.buy and core.buy.is_auction:
        method = method_of(proof)
        found = method.odds(max(colluders, method.places), colluders, 1)
        if colluders < rounds * (method.places - method.least + 1):  # too few to spoil every round
            found = found._replace(stall_ppb=0)
        sentence = (
            f"If {colluders} of the {pool} operators here collude and bid least: a wrong result is accepted in "
            f"{found.wrong_ppb} of 10^9 jobs, no result is reached in {found.stall_ppb}."
        )
        return Risk(pool, colluders, colluders_per_mille, found.wrong_ppb, found.stall_ppb, sentence, by_price=True)
    found = method_of(proof).odds(pool, colluders, rounds)
    sentence = (
        f"If {colluders} of the {pool} operators here collude: a wrong result is accepted in {found.wrong_ppb} of 10^9 "
        f"jobs, no result is reached in {found.stall_ppb} of 10^9; weights of the draw are taken as equal."
    )
    return Risk(pool, colluders, colluders_per_mille, found.wrong_ppb, found.stall_ppb, sentence)


# Words
# ----------------------------------------------------------------------------------------------------------------------


def _who_sees(core: JobCore) -> tuple[str, ...]:
    words = tier_of(core).words
    unsealed = PLAN_SEEN if tier_of(core).is_joint else PROGRAM_SEEN
    program = SCRIPT_IS_INPUT if core.input_media == RUN_INPUT else unsealed
    # The job on shares has no id yet when both are quoted.
    split = [line.replace(f"ran on shares, in job {'0' * 64}", "run on shares") for line in split_lines(core.split)]
    bidders = PRICE_CHOOSES if core.buy and core.buy.is_auction else ""
    wheels = WHEELS_SEEN if kind_of(core.program).has_wheels else ""
    # Large inputs have no digest yet when they are quoted.
    sets = data_sets(core).replace(f"{'0' * 16} (", "your large files (")
    return tuple(filter(None, (words.who_sees, *split, *words.others_see, program, wheels, sets, bidders)))


def _sentences(core: JobCore) -> tuple[str, ...]:
    tier = tier_of(core)
    readers = method_of(core.proof).further_readers if tier.wraps_keys else ""
    return (
        method_of(core.proof).penalty or tier.words.dispute,
        readers,
        machine(core),
        OPERATORS,
        TLS,
        *tier.words.caveats,
        *kind_of(core.program).caveats,
    )


def proof_dial(core: JobCore, proof: Proof) -> tuple[Setting, ...]:
    """Every proof method, for a proof as the agreement states it."""
    chosen = method_of(proof)
    return tuple(
        Setting(name, "chosen", chosen.meaning) if method is type(chosen) else _instead(core, name)
        for name, method in methods.METHODS.items()
        if method.is_bought or method is type(chosen)
    )


def _instead(core: JobCore, name: ProofMethod) -> Setting:
    """A method is available only if the job would be admitted with it."""
    method = methods.METHODS[name]
    proof = methods.chosen(name, 3 if "replication" in method.options else None)
    try:
        require_honoured(msgspec.structs.replace(core, proof=proof))
    except UserError as fault:
        return Setting(name, "not for this job", fault.message)
    return Setting(name, "available", method.summary)


def way_lines(core: JobCore, quote: Quote, auction_per_mille: int) -> tuple[WayLine, ...]:
    """The ways in which a job can be bought now, each with its price. A way that nobody sells has no line.
    `auction_per_mille` is what the winners of this node's last auction have bid, compared with standing prices."""
    if quote.error or core.call or core.disputes or quote.session or not method_of(core.proof).is_bought:
        return ()
    if core.buy and (core.buy.hold != FIRM or core.buy.way == "friend"):
        return ()  # this quote has the prices of its own way
    prices = (quote.least_micro, quote.most_micro)
    least, most = (-(-amount * auction_per_mille // 1000) for amount in prices)
    wait_ms = core.buy.answer_ms if core.buy else ANSWER_MS
    return (
        WayLine(NOW, *prices, is_estimate=False, starts_in_ms=0, note="runs to the end"),
        WayLine("auction", least, most, is_estimate=True, starts_in_ms=wait_ms, note=AUCTION_NOTE),
        *held_lines(core, quote.offers),
    )
