"""Quotes a job before anything is spent: its cost, who would see what, and how it could go wrong (design 4.2, 4.4).

The quote uses the match that the job would get now, so its numbers are those of the real roster. It lists every privacy
tier and proof method, also those that are not built.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fractions import Fraction
from math import ceil
from typing import Any

from quorate.cohort.selection import operators
from quorate.market.matching import Match, MatchRequest, NoMatch
from quorate.market.pricing import escrow_micro, places, price, price_at_most, spend_at_most
from quorate.model.agreement import RosterEntry
from quorate.model.demands import Proof
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.offer import Offer
from quorate.model.units import NodeId
from quorate.model.views import OfferLine, Quote, Risk, Setting
from quorate.receipt.trust import CLASSICAL_COMMITMENTS, OPERATORS, TLS, dispute, machine, rerun_shows, who_sees
from quorate.verify.quorum import Odds, odds, panel_odds
from quorate.verify.verdicts import needed

PARTS = 10**9
OTHERS_SEE_PRIVATE = "Network, ledger and the requester's node see ciphertext, commitments, sizes and timing."
PROGRAM_SEEN = "Program and arguments are not sealed: the requester's node and everyone who is asked may read them."


def quoted(
    asked: MatchRequest, found: Match | NoMatch, offers: Mapping[NodeId, Offer], colluders_per_mille: int
) -> Quote:
    """The quote for the job of `asked`, which was matched as `found`. `offers` has at least the offers of the roster,
    by provider. `colluders_per_mille` is the share of operators that may collude."""
    core, proof = asked.job.core, asked.genesis.agreed(asked.job.core.proof)
    common: dict[str, Any] = {
        "budget_micro": core.budget_micro,
        "replicas": core.proof.replicas,
        "elements": core.elements,
        "needed": needed(proof, proof.replicas),
        "who_sees": _who_sees(core),
        "privacy": privacy_dial(core),
        "proof": proof_dial(proof, asked.genesis),
        "sentences": tuple(line for line in _sentences(core) if line),
        "removed": tuple(removal.line for removal in found.removed),
    }
    if isinstance(found, NoMatch):
        return _unmatched(found, common)
    terms, listed = found.agreement, [offers[entry.provider] for entry in found.roster.entries]
    least, most = _prices(core, terms.proof, listed)
    spend = spend_at_most(terms)
    return Quote(
        error="",
        detail="",
        needed_micro=0,
        least_micro=least,
        most_micro=min(most, places(terms.proof) * terms.price_max_micro),
        attempts_micro=spend - places(terms.proof) * terms.price_max_micro,
        bond_micro=terms.bond_micro,
        escrow_micro=escrow_micro(terms),
        rounds=terms.rounds,
        reserves=terms.reserves,
        engine=terms.engine,
        offers=tuple(_line(core, entry, offers[entry.provider]) for entry in found.roster.entries),
        risk=_risk(terms.proof, operators(found.roster), colluders_per_mille, terms.rounds, bool(core.call)),
        **common,
    )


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


def _line(core: JobCore, entry: RosterEntry, offer: Offer) -> OfferLine:
    return OfferLine(
        provider=offer.provider.hex(),
        operator=entry.operator,
        device_class=offer.device_class,
        region=offer.region,
        base_micro=offer.prices.base_micro,
        per_mega_fuel_micro=offer.prices.per_mega_fuel_micro,
        least_micro=price(offer.prices, core.fuel_least),
        most_micro=price_at_most(offer.prices, core.fuel_most),
        attempt_micro=offer.prices.attempt_micro,
        simulated=offer.simulated,
    )


def _prices(core: JobCore, proof: Proof, offers: Sequence[Offer]) -> tuple[int, int]:
    """The least and the most that an accepted result costs. Least: only as many members as must agree are paid, and
    they are the cheapest. Most: every place is paid at the highest price."""
    least = sorted(price(offer.prices, core.fuel_least) for offer in offers)
    most = sorted(price_at_most(offer.prices, core.fuel_most) for offer in offers)
    return sum(least[: needed(proof, proof.replicas)]), sum(most[-places(proof) :])


# Odds
# ----------------------------------------------------------------------------------------------------------------------


def odds_of(proof: Proof, pool: int, colluders: int, rounds: int) -> Odds:
    """The odds that a wrong result is accepted, and that there is no result, if colluders vote together.

    trust: a wrong result is accepted if the one executor colludes. rerun: it is accepted if the executor colludes, and
    its claim is either not re-executed or re-executed by another colluder; if two claims disagree, rounds of two
    follow. quorum: see `verify.quorum.odds`.
    """
    if proof.method == "quorum":
        return odds(pool, colluders, proof.replicas, needed(proof, proof.replicas), rounds)
    alone = Fraction(colluders, pool) * PARTS
    if proof.method == "trust":
        return Odds(ceil(alone), 0)
    pair = odds(pool, colluders, 2, 2, rounds)
    wrong = (alone * (proof.one_in - 1) + pair.wrong_ppb) / proof.one_in
    return Odds(ceil(wrong), ceil(Fraction(pair.stall_ppb, proof.one_in)))


def _risk(proof: Proof, pool: int, colluders_per_mille: int, rounds: int, call: bool) -> Risk:
    colluders = min(pool, -(-pool * colluders_per_mille // 1000))
    if call:
        least = needed(proof, proof.replicas)
        colluders = max(colluders, least)  # fewer colluders never control a call
        found = panel_odds(pool, colluders, proof.replicas, least)
        sentence = (
            f"If {colluders} of the {pool} operators here work together, they control the contract's calls on "
            f"{found.wrong_ppb} of 10^9 days, and they can hold them up on {found.stall_ppb}."
        )
        return Risk(pool, colluders, colluders_per_mille, found.wrong_ppb, found.stall_ppb, sentence)
    found = odds_of(proof, pool, colluders, rounds)
    sentence = (
        f"If {colluders} of the {pool} operators here collude: a wrong result is accepted in {found.wrong_ppb} of 10^9 "
        f"jobs, no result is reached in {found.stall_ppb} of 10^9; weights of the draw are taken as equal."
    )
    return Risk(pool, colluders, colluders_per_mille, found.wrong_ppb, found.stall_ppb, sentence)


# Words
# ----------------------------------------------------------------------------------------------------------------------


def _who_sees(core: JobCore) -> tuple[str, ...]:
    private = core.privacy_level == "private"
    return (who_sees(core), *([OTHERS_SEE_PRIVATE] if private else []), PROGRAM_SEEN)


def _sentences(core: JobCore) -> tuple[str, ...]:
    classical = CLASSICAL_COMMITMENTS if core.privacy_level == "private" else ""
    return dispute(core), rerun_shows(core), machine(core), OPERATORS, TLS, classical


def privacy_dial(core: JobCore) -> tuple[Setting, ...]:
    """Every privacy tier. Tiers that are not built here are refused at admission."""
    level = core.privacy_level
    return (
        Setting("none", _state(level == "public"), "provider sees input and output"),
        Setting("sealed", _state(level == "private"), "the selected executors see input and output, nobody else does"),
        Setting("split", "not built", "the provider would see activations of a part of a model"),
        Setting("shares", "not built", "no single provider would see the data"),
        Setting("enclave", "not built", "the data would be open inside attested hardware only"),
    )


def proof_dial(proof: Proof, genesis: Genesis) -> tuple[Setting, ...]:
    """Every proof method, for a proof as the agreement states it."""
    method, width = proof.method, proof.replicas
    part, whole = genesis.threshold
    rule = f"{needed(proof, width)} of {width}" if method == "quorum" else f"{part} in {whole}"
    one_in = f"1 in {proof.one_in}" if method == "rerun" else "1 in N"
    return (
        Setting("trust", _state(method == "trust"), "one signed result: nobody checks it"),
        Setting("spot", "not built", "known-answer jobs mixed in: statistical"),
        Setting("rerun", _state(method == "rerun"), f"{one_in} re-executed by another provider: statistical"),
        Setting("quorum", _state(method == "quorum"), f"{rule} equal claims, committed before revealed"),
        Setting("stark", "not built", "a succinct proof of the run"),
        Setting("attestation", "not built", "a vendor's report binds code and nonce"),
    )


def _state(chosen: bool) -> str:
    return "chosen" if chosen else "available"
