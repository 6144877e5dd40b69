"""Lists what a reader of a receipt still has to trust, and which parts were simulated (protocol rules R11 to R15).

The lists follow from the signed parts. `receipt/verify.py` recomputes them, so that nobody can omit a sentence. A
receipt stores them in a wording that never changes (`CARRIED`); reports and quotes use the current wording (`SHOWN`).
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.cohort.check_evidence import CheckTerms
from quorate.crypto.checkpoints import last_era, tolerance, trust_of
from quorate.execute.kinds import kind_of
from quorate.model.demands import OWN_SEQUENCER
from quorate.model.job import JobCore
from quorate.model.job_parts.model_split import split_lines
from quorate.model.job_parts.resources import PLAIN
from quorate.model.offer import ON_RAY, Offer
from quorate.model.outcome import Receipt
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN, WITHOUT_ENGINE, Wording
from quorate.model.verdict import Verdict
from quorate.privacy.tiers import tier_of
from quorate.receipt.enclaves import describe_enclave_roots
from quorate.receipt.mpc_session import describe_session
from quorate.receipt.parsed_receipt import ParsedReceipt, short
from quorate.verify.check.odds import bound_win_ppb, count_colluders
from quorate.verify.methods import method_of

OPERATORS = SHOWN["operators"]
TLS = SHOWN["tls"]


def describe_resource_trust(core: JobCore, wording: Wording = SHOWN) -> str:
    """Return the caveat about requested cores, storage, bandwidth and GPUs. It is empty if the job requests none.

    The sentence is for a receipt or a quote. `wording` is the table of sentence templates to use.
    """
    return wording["resources"] if core.resources != PLAIN else ""


def describe_data_sets(core: JobCore, wording: Wording = SHOWN) -> str:
    """Return the sentence that names the job's data sets and who can read them. It is empty if there are none.

    `wording` is the table of sentence templates to use.
    """
    named = (wording.say("data_set", digest=short(use.digest), size=use.size_bytes) for use in core.data)
    return wording.say("data_sets", sets=", ".join(named)) if core.data else ""


def _describe_ledger_trust(parsed: ParsedReceipt, wording: Wording) -> str:
    """Return the sentence for a receipt about who orders the ledger, and what harm they could do.

    `wording` is the table of sentence templates to use.
    """
    genesis = parsed.receipt.genesis
    own = wording["own_ledger"] if OWN_SEQUENCER in parsed.job.core.demands.allow else ""
    network = genesis.name[:32]
    signer = short(trust_of(genesis).signers[0])
    if not (genesis.validators or parsed.receipt.handovers):
        return wording.say("sequencer", signer=signer, network=network) + own
    fault_tolerance = tolerance(parsed.history.of(last_era([parsed.receipt.escrow])), wording)
    if not genesis.validators:
        return wording.say("handed_over", signer=signer, network=network, tolerance=fault_tolerance) + own
    return wording.say("validators", network=network, tolerance=fault_tolerance, founders=len(genesis.ledger)) + own


def trust_list(receipt: Receipt) -> tuple[str, ...]:
    """Return the sentences that a receipt must contain about what its reader still has to trust.

    They have the fixed wording that all releases store and compare.
    """
    return list_trust_assumptions(ParsedReceipt(receipt), CARRIED)


def correct_engine(receipt: Receipt) -> tuple[str, ...]:
    """Return the trust assumptions stored in a receipt for display, without verifying it.

    The stored sentence about the execution engine is false for a native job, so it is replaced by a correct one.
    """
    if not isinstance(receipt, Receipt):  # release 0.1.0 had no native jobs
        return receipt.trust
    corrected = WITHOUT_ENGINE.get(ParsedReceipt(receipt).job.core.program.kind)
    start = CARRIED["engine"].partition("{")[0]
    return tuple(corrected if corrected and line.startswith(start) else line for line in receipt.trust)


def list_trust_assumptions(parsed: ParsedReceipt, wording: Wording) -> tuple[str, ...]:
    """Return sentences about everything that the reader of a job's receipt must still trust, in a fixed order.

    `wording` is `CARRIED` for the sentences that are stored and compared, or `SHOWN` for those that people read.
    """
    core = parsed.job.core
    terms = parsed.agreement
    tier = tier_of(core)
    kind = kind_of(core.program)
    method = method_of(terms.proof)
    choice = ("chosen", "vouched") if terms.channel else ("auction" if core.buy and core.buy.is_auction else "weights",)
    other_engines = wording.get(f"kind.{kind.word}.other_engines", kind.other_engines)
    engine = wording.get(f"kind.{kind.word}.engine") or wording.say("engine", engine=terms.engine)
    lines = [
        _describe_ledger_trust(parsed, wording),
        *describe_session(parsed, wording),
        wording.get(f"tier.{tier.name}.who_sees", tier.words.who_sees),
        *split_lines(core.split, wording),
        wording.get(f"tier.{tier.name}.asked", tier.words.asked).format(
            asked=len(parsed.asked), drawn=len(parsed.terms.members)
        ),
        _describe_check(parsed.check, parsed.receipt.verdict, wording)
        if parsed.check
        else method.trusted(parsed.receipt.verdict, wording),
        wording["thin_pool"] if parsed.check and parsed.check.allows_thin_pool else "",
        wording["named_files"] if core.votes_on_files else "",
        *describe_enclave_roots(parsed, wording),
        wording.get(f"proof.{terms.proof.method}.penalty", method.penalty)
        or wording.get(f"tier.{tier.name}.dispute", tier.words.dispute),
        wording["jury"] if core.disputes else "",
        wording["operators"],
        *(wording[name] for name in choice),
        engine if terms.engine else other_engines,
        _describe_jail_layers(parsed, wording),
        describe_ray_trust(parsed.offers.values(), wording),
        describe_resource_trust(core, wording),
        describe_data_sets(core, wording),
        core.cause.worded(wording) if core.cause else "",
        wording["usage"],
        _describe_signature_suites(parsed, wording),
        wording["tls"],
        *wording.lines(f"tier.{tier.name}.caveats", tier.words.caveats),
        *list_kind_caveats(core, wording),
        wording["sealed_program"] if core.sealed_modules else "",
        *kind.trusted(core.program, wording),
        wording["keeper"],
    ]
    return tuple(line for line in lines if line)


def _describe_check(check: CheckTerms, verdict: Verdict, wording: Wording) -> str:
    """Return the odds of a check. They are computed from the roster, because the requester's node chose its weights."""
    operators = len(check.weights)
    if not verdict.accepted or len(verdict.rounds[-1].agreed) >= check.enough:
        return wording.say("proof_confirm", enough=check.enough, operators=operators)
    colluders = count_colluders(operators)
    ppm = -(-bound_win_ppb(check.weights, colluders, check.copies) // 1000)
    return wording.say("proof_confirm_order", colluders=colluders, operators=operators, ppm=ppm)


def list_kind_caveats(core: JobCore, wording: Wording) -> tuple[str, ...]:
    """Return the caveats of the job's kind of program that are true of this job."""
    kind = kind_of(core.program)
    lines = wording.lines(f"kind.{kind.word}.caveats", kind.caveats)
    return tuple(line for line in lines if not (core.sealed_modules and line == wording["unsealed_model"]))


def simulated_list(receipt: Receipt) -> tuple[str, ...]:
    """Return the sorted names of the protections that were only simulated in a receipt's job, such as an enclave.

    They come from the job's privacy tier and from the offers of its assigned providers.
    """
    parsed = ParsedReceipt(receipt)
    assigned = set(parsed.asked)
    offered = {word for member, offer in parsed.offers.items() if member in assigned for word in offer.simulated}
    return tuple(sorted({*offered, *tier_of(parsed.job.core).simulated}))


def _describe_jail_layers(parsed: ParsedReceipt, wording: Wording) -> str:
    """Return the sentence for a receipt that names the sandbox protections which all agreeing providers report.

    It is empty if none agreed. `wording` is the table of sentence templates to use.
    """
    agreed = {member for ended in parsed.receipt.verdict.rounds for member in ended.agreed}
    claims = [
        set(opening.body.isolation)
        for record in parsed.receipt.rounds
        for opening in record.openings
        if opening.member in agreed
    ]
    if not claims:
        return ""
    held = ", ".join(sorted(set.intersection(*claims))) or wording["jail_none"]
    return wording.say("jail", layers=held[:256])


def describe_ray_trust(offers: Iterable[Offer], wording: Wording = SHOWN) -> str:
    """Return the caveat about providers that run programs on a Ray cluster. It is empty if no offer says so.

    `wording` is the table of sentence templates to use.
    """
    count = sum(ON_RAY in offer.capabilities for offer in offers)
    return wording.say("ray", count=count) if count else ""


def _describe_signature_suites(parsed: ParsedReceipt, wording: Wording) -> str:
    """Return the sentence that names a receipt's signature algorithms, with a warning if one is not post-quantum.

    `wording` is the table of sentence templates to use.
    """
    suites = sorted({str(bundle.suite) for bundle in parsed.receipt.bundles})
    classical = any(not bundle.suite.post_quantum for bundle in parsed.receipt.bundles)
    return wording.say("suites", suites=", ".join(suites)) + wording["suites_classical"] * classical
