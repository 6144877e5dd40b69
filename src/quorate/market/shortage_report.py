"""Builds the error message for a job with too few providers: the cause, the offers removed by each rule, and a fix."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from quorate.execute.kinds import kind_of
from quorate.market.offer_book import Listing
from quorate.market.outlier_filter import TOO_DEAR
from quorate.model.attestation import VM_FAMILIES
from quorate.model.job import JobCore
from quorate.model.offer import Offer
from quorate.model.program import RUNS_SECOND_ENGINE
from quorate.model.responses.voting_capacity import OPERATORS_MIN, advise_on_operators
from quorate.model.sentences.unreachable_advice import UNREACHABLE, out_of_reach
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of, uses_check

FEWER_OPERATORS = "add operators, ask for fewer replicas, or choose the proof trust for one run that nobody checks"
NO_PROVER = "no provider sells proof stark"


def too_few(core: JobCore, found: int, listings: Sequence[Listing], rules: Sequence[str]) -> str:
    """Return the message for a job whose offers fill only `found` positions. `rules` has each removed offer's rule."""
    counts = Counter(rules)
    cause, fix = _describe_cause(core, found, listings)
    if counts["engine"] and not fix:
        fix = "request fewer replicas, or wait until all providers run the same engine"
    if counts["bond"] and not fix:
        fix = _bond_fix(core, listings)
    providers, operators = len({one.offer.provider for one in listings}), len({one.operator for one in listings})
    if not fix and 0 < found == operators < min(providers, OPERATORS_MIN):
        fix = advise_on_operators(providers, operators)
    costly = counts.pop("price", 0)
    cause += (f", and {costly} for {TOO_DEAR}" if costly else "") + out_of_reach(counts.pop(UNREACHABLE, 0))
    each = ", ".join(f"rule {rule} removed {count}" for rule, count in counts.most_common())
    return cause + (f" ({each})" if each else "") + (f"; fix: {fix}" if fix else "")


def _bond_fix(core: JobCore, listings: Sequence[Listing]) -> str:
    needed, known = 3 * core.proof.replicas + 1, len({one.operator for one in listings})
    if known < needed:
        return (
            f"use fewer replicas, or omit --bond: the job and its jury need {needed} operators, and this node knows "
            f"{known}"
        )
    return "have providers add their own stake with quorate stake add, or lower --bond"


def absent_operator(core: JobCore, listings: Sequence[Listing]) -> str:
    """Return an error message if an operator that the job names has no offer, which suggests a typo, or else "".

    A job started by a clause (it has a `cause`) is exempt. Its list of operators is part of the signed clause, so one
    operator could otherwise block all of the clause's jobs and payments by leaving.
    """
    if core.cause:
        return ""
    present = {listing.operator for listing in listings}
    absent = [name for name in core.demands.operators if name not in present]
    return (
        f"operator {absent[0]} has no offer on this network; fix: choose among {', '.join(sorted(present)[:8])}"
        if absent
        else ""
    )


def _describe_cause(core: JobCore, found: int, listings: Sequence[Listing]) -> tuple[str, str]:
    """Return the cause of the shortage and its fix, which may be empty."""
    wanted, regions = core.regions, sorted({listing.offer.region for listing in listings})
    if wanted and regions and not set(wanted) & set(regions):
        return f"no provider is in region {' or '.join(wanted)}; the available regions are: {', '.join(regions)}", ""
    program, offered = core.program, {word for one in listings for word in one.offer.capabilities}
    if (
        offered
        and program.capabilities[0] not in offered
        and (advice := kind_of(program).how_to_offer(program, offered))
    ):
        return advice
    everybody = {one.operator for one in listings}
    able = {one.operator for one in listings if RUNS_SECOND_ENGINE in one.offer.capabilities}
    if offered and program.needs_second_engine and len(able) < min(len(everybody), method_of(core.proof).places):
        return (
            f"the program is a component or uses newer features of WebAssembly, which only {len(able)} of "
            f"{len(everybody)} operators offer",
            "have the others look for a failed self-test in their log.txt, or pass --here",
        )
    if offered and (lack := _describe_enclave_gap(core, [one.offer for one in listings])):
        return lack
    if offered and method_of(core.proof).is_proved and not any(one.offer.prices.prove_micro for one in listings):
        fix = "pass --proof confirm, or wait a minute if the providers are new, because they test their prover first"
        return NO_PROVER, fix
    code = core.demands.enclave_code
    codes = {o.offer.enclave.measurement for o in listings if o.offer.enclave}
    if code and codes and code not in codes:
        fix = "install the providers' version of Quorate"
        return f"no enclave runs the code {code.hex()[:8]} that your installation expects", fix
    proof, width = core.proof, method_of(core.proof).places
    what = f"{width} replicas need {width}" if width == proof.replicas else f"proof {proof.method} needs {width}"
    demands = core.demands
    among = " among the named operators" if demands.operators else ""
    among += (
        f" without {', '.join(demands.shunned)} (shunned; pass --operators to allow them)" if demands.shunned else ""
    )
    if tier_of(core).is_joint:
        fix = "name or invite other operators; quorate network members lists them"
        return f"the job needs operators of {width} neighbourhoods, but only {found} can run it{among}", fix
    fix = FEWER_OPERATORS if uses_check(proof) and found else ""
    return f"{what} independent operators, but only {found} can run this job{among}", fix


def _describe_enclave_gap(core: JobCore, offers: list[Offer]) -> tuple[str, str] | None:
    for family in tier_of(core).simulated:
        if not any(family in offer.capabilities for offer in offers):
            return f"no provider offers {family}", f"start providers with --{family}"
    if not core.demands.launch_measurements:
        return None
    launched = {offer.enclave.measurement for offer in offers if offer.enclave and offer.enclave.family in VM_FAMILIES}
    if launched.isdisjoint(core.demands.launch_measurements):
        return "no provider has enclave hardware with such a launch measurement", "have a provider start that image"
    return None
