"""Checks whether a provider's offer meets a job's requirements.

The requester's node runs these checks during matching. The client repeats them before it hands out keys, a provider
before it works, and the verifier of a receipt at the end, because none of them trusts that node.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.errors import TooLarge, UserError
from quorate.model.agreement import Agreement, Roster
from quorate.model.checks import SLEEP_MS_MAX
from quorate.model.contracts.contract import BYTECODE_BYTES_MAX
from quorate.model.demands import RAY, Demands
from quorate.model.dispute import JOB_BYTES_MAX
from quorate.model.job import Job, JobCore
from quorate.model.job_parts.mpc_plan import ENTRY_NEEDS
from quorate.model.offer import GPU_JAIL, ON_RAY, TIER_CLASSES, Offer, tiers_of
from quorate.model.program import Program
from quorate.model.runs.workspace import SEGMENT_PROTOCOL
from quorate.model.serialization.codec import encode
from quorate.model.transaction import PROVED_INPUT_BYTES_MAX
from quorate.model.units import COHORT_MAX
from quorate.privacy.tiers import tier_of
from quorate.verify.check.requirements import COPIES_MIN, find_obstacle
from quorate.verify.methods import method_of, uses_check


class Misfit(NamedTuple):
    """A failed `rule`, the job's `field` that it concerns, and the reason, which completes "the provider ..."."""

    rule: str
    field: str
    sentence: str


def misfit(core: JobCore, offer: Offer) -> Misfit | None:
    """Return the first rule that the offer fails, or None. Raise PolicyRefused for an unsupported privacy tier."""
    for rule, field, why in RULES:
        if sentence := why(core, offer):
            return Misfit(rule, field, sentence)
    return None


def compute_usable_until_ms(offer: Offer, terms: Agreement) -> int:
    """Return until when an escrow with these terms can be opened on the offer. A check may ask sleepers."""
    return offer.expires_ms + SLEEP_MS_MAX * uses_check(terms.proof)


def unwanted(demands: Demands, operator: str) -> str:
    """Return why the job excludes this operator, or "". The text completes the phrase "the provider ..."."""
    if operator in demands.shunned:
        return f"belongs to {operator}, whom the job shuns"
    is_other = demands.operators and operator not in demands.operators
    return f"belongs to {operator}, whom the job does not name" if is_other else ""


def broken_terms(job: Job, terms: Agreement, roster: Roster) -> Misfit | None:
    """Return how the agreement or the roster (the list of candidates) violates the job's options, or None.

    The ledger runs this check too. The reason is a whole sentence here. Raise PolicyRefused for an unsupported privacy
    tier. If a tier `is_joint`, the members compute together on secret shares, and must be from different neighbourhoods
    (groups of related operators).
    """
    tier, demands = tier_of(job.core), job.core.demands
    if (terms.results, terms.by_neighbourhood, terms.attested) != (tier.results, tier.is_joint, bool(tier.enclave)):
        return Misfit("terms", "privacy", "the agreement draws or delivers otherwise than the privacy tier")
    if method_of(terms.proof).needs_enclave and not terms.attested:
        return Misfit("terms", "proof", "the proof needs an enclave, and the job has none")
    if not method_of(terms.proof).is_bought:
        return Misfit("terms", "proof", "the job is for the requester's own node")
    if method_of(terms.proof).is_proved and (why := _unprovable(job, terms)):
        return Misfit("terms", "proof", why)
    if why := _find_check_violation(job, terms, roster):
        return Misfit("terms", "proof", why)
    if demands.bond_micro and terms.channel:
        return Misfit("terms", "bond", "a channel binds no stake")
    if len(job.parts) != (terms.proof.replicas if tier.is_joint else 0):
        return Misfit("terms", "parts", f"the input has {len(job.parts)} parts")
    for entry in roster.entries if demands.operators or demands.shunned else ():
        if why := unwanted(demands, entry.operator):
            return Misfit("operators", "operators", f"provider {entry.provider.hex()[:8]} {why}")
    if not tier.is_joint:
        return None
    if (terms.rounds, terms.reserves) != (1, 0):
        return Misfit("terms", "rounds", "members that compute together have one round and no reserves")
    homes = {(entry.operator, entry.neighbourhood) for entry in roster.entries}
    if len(dict(homes)) < len(homes):
        return Misfit("terms", "roster", "the roster puts an operator into two neighbourhoods")
    if len({home for _, home in homes}) < terms.proof.replicas:
        return Misfit("terms", "roster", f"the roster has fewer than {terms.proof.replicas} neighbourhoods")
    return None


def _find_check_violation(job: Job, terms: Agreement, roster: Roster) -> str:
    """Return why these are not the terms of a check, or of a job that is none, or ""."""
    if not uses_check(terms.proof):
        return "" if all(entry.can_be_asked for entry in roster.entries) else "the roster has an entry without an offer"
    if what := find_obstacle(job.core):
        return f"a check cannot have {what}"
    if (terms.rounds, terms.reserves, terms.channel, terms.proof.threshold) != (1, 0, b"", 0):
        return "a check has one round, and no reserves, channel or threshold"
    if terms.proof.replicas < COPIES_MIN or len(roster.entries) > COHORT_MAX:
        return f"a check needs at least {COPIES_MIN} runs, and has at most {COHORT_MAX} providers"
    return ""


def _unprovable(job: Job, terms: Agreement) -> str:
    """Return why the ledger could not verify this job's proof and penalise a false one, or "" if it can."""
    try:
        method_of(terms.proof).require_options(job.core)
        require_showable(job)
    except UserError as error:
        return f"{error.field} does not fit the proof"
    return "a channel cannot pay for a proof" if terms.channel else ""


def require_showable(job: Job) -> None:
    """Raise TooLarge unless the job, its program and its input fit into the ledger's `CheckProof` transaction."""
    for name, size, limit in (
        ("program", job.core.program.size_bytes, BYTECODE_BYTES_MAX),
        ("input", job.input_bytes, PROVED_INPUT_BYTES_MAX),
        ("job", len(encode(job)), JOB_BYTES_MAX),
    ):
        if size > limit:
            raise TooLarge(
                f"the {name} has {size} bytes, which is too large for a STARK proof",
                field=name,
                limit=f"{limit} bytes with --proof stark",
                fix="pass --proof confirm",
            )


def unfit_for(offer: Offer, program: Program) -> str:
    """Return why the provider cannot run `program`, or "". A WebAssembly tier that the provider advertises counts only
    if its device class supports that tier."""
    tier = program.wasm_tier
    if tier in TIER_CLASSES and tier not in tiers_of(offer.device_class):
        return f"is of class {offer.device_class}, tier {tier} needs {TIER_CLASSES[tier]} or above"
    lacking = [word for word in program.capabilities if word not in offer.capabilities]
    return f"does not offer {', '.join(lacking)}" if lacking else ""


def lacks_function(core: JobCore, offer: Offer) -> str:
    """Return why the offer does not cover the function that the job calls, or "". The ledger runs this check too."""
    program, function = core.program, offer.function_for(core.program)
    if function is None:
        return f"does not offer function {program.function}" if program.function else ""
    is_unfit = program.needs_one_build and not function.exact
    return f"says that results of {function.name} differ between machines" if is_unfit else ""


def _check_proof(core: JobCore, offer: Offer) -> str:
    is_lacking = method_of(core.proof).is_proved and not offer.prices.prove_micro
    return f"does not offer proof {core.proof.method}" if is_lacking else ""


def _check_size(core: JobCore, offer: Offer) -> str:
    limits = core.limits
    if limits.memory_bytes > offer.memory_bytes_max:
        return f"offers {offer.memory_bytes_max} bytes of memory, the job may use {limits.memory_bytes}"
    return f"offers {offer.fuel_max} fuel, the job may use {limits.fuel}" if limits.fuel > offer.fuel_max else ""


def _is_on_gpu(core: JobCore, offer: Offer) -> bool:
    function = offer.function_for(core.program)
    return function is not None and bool(function.gpu)


def _check_resources(core: JobCore, offer: Offer) -> str:
    requested = core.resources
    for unit, has, wanted in (
        ("cores", offer.cpu_cores, requested.cpu_cores),
        ("bytes of storage", offer.storage_bytes, max(requested.storage_bytes, core.data_stored_bytes)),
        ("bytes per second", offer.bandwidth_bytes_per_s, requested.bandwidth_bytes_per_s),
        ("GPUs", int(_is_on_gpu(core, offer)) if core.program.function else offer.gpu_units, requested.gpu_units),
    ):
        if has < wanted:
            return f"has {has} {unit}, the job asks for {wanted}"
    if core.scratch_bytes and core.program.disk_capability not in offer.capabilities:
        return "cannot keep the files of a run on disk"
    return ""


def _check_region(core: JobCore, offer: Offer) -> str:
    wanted, region = core.regions, offer.region
    return f"is in {region}, the job allows {', '.join(wanted)}" if wanted and region not in wanted else ""


def _check_privacy(core: JobCore, offer: Offer) -> str:
    lacking = [word for word in core.privacy if word not in {tier.name for tier in offer.tiers}]
    return f"does not offer privacy tier {', '.join(lacking)}" if lacking else tier_of(core).public.unfit(offer)


def _check_enclave_code(core: JobCore, offer: Offer) -> str:
    wanted, has = core.demands.enclave_code, offer.enclave.measurement if offer.enclave else b""
    if core.demands.launch_measurements and has not in core.demands.launch_measurements:
        return f"has the launch measurement {has.hex()[:8]}, which the job does not name"
    if not wanted or has == wanted:
        return ""
    return f"has the enclave code {has.hex()[:8]}, the job demands {wanted.hex()[:8]}: use one version of Quorate"


def _check_jail(core: JobCore, offer: Offer) -> str:
    held = GPU_JAIL if _is_on_gpu(core, offer) else offer.isolation
    lacking = [layer for layer in core.demands.jail_layers_min if layer not in held]
    return f"lacks jail layers {', '.join(lacking)}" if lacking else ""


def _check_ray(core: JobCore, offer: Offer) -> str:
    is_excluded = core.demands.no_ray and ON_RAY in offer.capabilities
    why = f"runs its guests on a Ray cluster, which the job excludes; a sealed job needs --allow {RAY} for that"
    return why if is_excluded else ""


def _check_simulated(core: JobCore, offer: Offer) -> str:
    refused = sorted(set(offer.simulated) - set(core.demands.allow))
    return f"has simulated parts that the job does not allow by name: {', '.join(refused)}" if refused else ""


def _check_segment(core: JobCore, offer: Offer) -> str:
    is_too_old = core.segment and offer.protocol < SEGMENT_PROTOCOL
    return f"speaks protocol {offer.protocol}, which has no segments" if is_too_old else ""


def _check_plan_entry(core: JobCore, offer: Offer) -> str:
    if offer.protocol >= core.program.plan_protocol:
        return ""
    return f"speaks protocol {offer.protocol}, which is too old for a job that {ENTRY_NEEDS[core.program.entry].does}"


RULES: tuple[tuple[str, str, Callable[[JobCore, Offer], str]], ...] = (
    ("capability", "program", lambda core, offer: unfit_for(offer, core.program)),
    ("function", "program", lacks_function),
    ("proof", "proof", _check_proof),
    ("size", "limits", _check_size),
    ("resources", "resources", _check_resources),
    ("region", "regions", _check_region),
    ("privacy", "privacy", _check_privacy),
    ("enclave code", "enclave_code", _check_enclave_code),
    ("jail", "jail_layers_min", _check_jail),
    ("ray", "no_ray", _check_ray),
    ("simulated", "allow", _check_simulated),
    ("segment", "segment", _check_segment),
    ("plan entry", "program", _check_plan_entry),
)
