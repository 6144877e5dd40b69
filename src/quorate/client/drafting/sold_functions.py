"""Fits the call of a function to what providers sell. Only their offers say whether it is exact."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

import msgspec

from quorate.client.draft import Draft, ResourceLimits
from quorate.client.drafting.defaults import AskedLimits
from quorate.errors import InexactFunction, NoSuchFunction
from quorate.model.program import REPEATABLE, Program
from quorate.model.units import MIB
from quorate.model.views import OfferLine
from quorate.verify.methods import DEFAULT_IF_RESULTS_DIFFER, chosen, method_of

USUAL_LIMITS = ResourceLimits(memory_bytes=256 * MIB, **AskedLimits().of_model().named)
"""The time is short, as for a model: it bounds what a provider can charge."""
OUTPUT_PER_INPUT = 4


def voted_on(program: Program) -> Program:
    """Only providers with one exact build fit it."""
    return msgspec.structs.replace(program, profile=REPEATABLE)


def _with_usual_output(draft: Draft) -> Draft:
    """A provider that sells by the byte can fill the limit of the output, so an open limit follows the input."""
    if "output_bytes" not in draft.left_open:
        return draft
    most = min(draft.limits.output_bytes, MIB * (1 + OUTPUT_PER_INPUT * len(draft.input) // MIB))
    return dataclasses.replace(draft, limits=msgspec.structs.replace(draft.limits, output_bytes=most))


def as_sold(draft: Draft, offers: Sequence[OfferLine], removed: Sequence[str]) -> Draft:
    """`offers` are those of any build. The function counts as exact if most of their operators say so: one provider
    must not take the vote away from all jobs. Raises NoSuchFunction or InexactFunction."""
    name = draft.program.function
    if not offers:
        if all(line.startswith("rule capability ") for line in removed):
            fix = f"name a file, or let a provider run quorate function add {name}"
            raise NoSuchFunction(f"{name} is no file here, and no provider sells it", field="function", fix=fix)
        return draft  # its own quote says why nobody fits
    draft = _with_usual_output(draft)
    operators = {offer.operator for offer in offers}
    is_exact = 2 * len({offer.operator for offer in offers if offer.is_exact}) > len(operators)
    if method_of(draft.proof).places == 1 and "proof" not in draft.left_open:
        return draft
    if is_exact:
        return dataclasses.replace(draft, program=voted_on(draft.program))
    if "profile" not in draft.left_open:
        raise InexactFunction(
            f"{draft.proof.method} compares providers, but the results of {name} differ between machines",
            field="proof",
            limit="one provider",
            fix=f"--proof {DEFAULT_IF_RESULTS_DIFFER}",
        )
    return dataclasses.replace(draft, proof=chosen(DEFAULT_IF_RESULTS_DIFFER, None, 0, None))
