"""Fits a call of a function that providers sell to their offers, which state whether it is exact (deterministic). A
*build* is one version of its code and weights. The *catalogue* lists the models that this release knows."""

from __future__ import annotations

import dataclasses
import functools
import logging
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from quorate.client.draft import Draft, ResourceLimits
from quorate.client.drafting.defaults import AskedLimits, least_demanding
from quorate.errors import ContradictoryOptions, InexactFunction, NoSuchFunction
from quorate.model.demands import OTHER_BUILD
from quorate.model.offer import build_engine
from quorate.model.program import REPEATABLE, Program
from quorate.model.responses.views import OfferLine, Quote
from quorate.model.units import MIB
from quorate.verify.methods import DEFAULT_IF_RESULTS_DIFFER, choose_proof, method_of

USUAL_LIMITS = ResourceLimits(memory_bytes=256 * MIB, **AskedLimits().of_model().named)
"""The default limits. As for a model, the time is short because it bounds what a provider can charge."""
OUTPUT_PER_INPUT = 4


def voted_on(program: Program) -> Program:
    """Return the program with the profile that requires all providers to have the same exact build."""
    return msgspec.structs.replace(program, profile=REPEATABLE)


def _with_usual_output(draft: Draft) -> Draft:
    """Cap the default output limit by the input's size, because a provider that charges per byte could fill it."""
    if "output_bytes" not in draft.left_open:
        return draft
    limit = min(draft.limits.output_bytes, MIB * (1 + OUTPUT_PER_INPUT * len(draft.input) // MIB))
    return dataclasses.replace(draft, limits=msgspec.structs.replace(draft.limits, output_bytes=limit))


def _is_exact(offers: Sequence[OfferLine]) -> bool:
    """Return whether most operators declare the function exact. A single provider must not be able to prevent votes."""
    return 2 * len({offer.operator for offer in offers if offer.is_exact}) > len({offer.operator for offer in offers})


def as_sold(draft: Draft, offers: Sequence[OfferLine], removed: Sequence[str]) -> Draft:
    """Fit the program and proof to the `offers` of all builds. Raises NoSuchFunction or InexactFunction."""
    name = draft.program.function
    if not offers:
        if draft.resources.gpu_units and all(line.startswith("rule capability ") or "GPUs" in line for line in removed):
            fix = "do not request a GPU, or let a provider add an installed function with --gpu"
            raise ContradictoryOptions(f"no provider sells {name} on a GPU", field="gpu_units", fix=fix)
        if all(line.startswith("rule capability ") for line in removed):
            from quorate.execute.functions.added.names import find_model
            from quorate.execute.functions.installed import typo_fix

            if (model := find_model(name)) and model.is_added:
                fix = "let providers add the same revision or directory with quorate function add"
                raise NoSuchFunction(f"no provider sells {name}, the model with these files", field="function", fix=fix)
            fix = typo_fix(name) or f"pass a file, or let a provider run quorate function add {name}"
            raise NoSuchFunction(
                f"{name} is not a file here, and no provider sells a function of that name", field="function", fix=fix
            )
        return draft  # the draft's quote will explain why no provider fits
    draft = _with_usual_output(draft)
    method = method_of(draft.proof)
    is_voted = method.places > 1 or "proof" in draft.left_open
    if (is_voted or method.is_checked_by_owner) and _is_exact(offers):
        return dataclasses.replace(draft, program=voted_on(draft.program))
    if not is_voted:
        return draft
    if "profile" not in draft.left_open:
        raise InexactFunction(
            f"proof {draft.proof.method} compares providers, but the results of {name} differ between machines",
            field="proof",
            limit="one provider",
            fix=f"use --proof {DEFAULT_IF_RESULTS_DIFFER}",
        )
    one_in = draft.proof.one_in if "one_in" in method.options else None
    proof = choose_proof(DEFAULT_IF_RESULTS_DIFFER, None, 0, one_in)
    if "proof" in draft.left_open:
        _warn_once(
            f"the results of {name} differ between machines, so one provider runs it, and this machine checks only one "
            f"job in {proof.one_in}; the proof {proof.method} accepts that without this warning"
        )
    return dataclasses.replace(draft, proof=proof)


def depends_on_build(draft: Draft) -> bool:
    if not draft.program.function:
        return False
    is_open = method_of(draft.proof).is_checked_by_owner and not draft.program.needs_one_build
    return is_open or bool(_catalogue_engine(draft))


async def with_one_build(draft: Draft, quote: Callable[[Draft], Awaitable[Quote]]) -> Draft:
    """Bind a job to the build that most operators sell, so that none can evade a spot check with its own build.

    If that differs from the catalogue's build, warn, or raise NoSuchFunction if the draft requires the catalogue's.
    """
    bound = dataclasses.replace(draft, program=voted_on(draft.program))
    engine = _catalogue_engine(draft)
    if engine and draft.needs_catalogue_build:
        sold = await quote(bound)
        if sold.engine != engine and (offers := sold.offers or await _inexact_offers(draft, quote)):
            fix = f"use the providers' release, choose others with --operators, or accept it with --allow {OTHER_BUILD}"
            raise NoSuchFunction(_other_build_line(draft, offers), field="function", fix=fix)
        return bound
    offers = (await quote(least_demanding(draft))).offers
    if engine and offers:
        chosen_engine = (await quote(bound)).engine or (await quote(least_demanding(bound))).engine
        if _is_exact(offers) and chosen_engine == engine:
            return bound
        _warn_once(f"{_other_build_line(draft, offers)}; it runs as the operators' own function")
    return bound if method_of(draft.proof).is_checked_by_owner and _is_exact(offers) else draft


def _other_build_line(draft: Draft, offers: Sequence[OfferLine]) -> str:
    who = ", ".join(sorted({offer.operator for offer in offers}))[:120]
    return f"{draft.program.function} at {who} has other weights or code than in the catalogue of your release"


@functools.lru_cache(64)
def _warn_once(line: str) -> None:
    logging.getLogger(__name__).warning("warning  %s", line)


async def _inexact_offers(draft: Draft, quote: Callable[[Draft], Awaitable[Quote]]) -> Sequence[OfferLine]:
    offers = (await quote(draft)).offers
    return () if _is_exact(offers) else offers


def _catalogue_engine(draft: Draft) -> str:
    from quorate.execute.functions.added.names import find_model

    if OTHER_BUILD in draft.demands.allow or (model := find_model(draft.program.function)) is None:
        return ""
    from quorate.execute.functions.model_build import catalogue_build

    return build_engine(catalogue_build(model))
