"""Raises the default memory and output limits of a native script or a container to what the machines offer, if its
program allows large limits. Neither has a price, so this changes no payment and no escrow."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import enough_operators, select_usable_offers
from quorate.execute.kinds import kind_of
from quorate.jobs.large_files import supports_large_results
from quorate.model.job import JobLimits
from quorate.model.responses.views import OfferLine
from quorate.verify.methods import method_of


def raise_to_offers(draft: Draft, offers: Sequence[OfferLine], caps: JobLimits) -> Draft:
    """Raise the draft's limits to the memory and storage that enough operators offer. Enough is a majority, and if
    possible one more than the job needs, so that a failed member can still be replaced."""
    if not kind_of(draft.program).allows_large(draft.program) or not (offers := select_usable_offers(draft, offers)):
        return draft
    operators = len({offer.operator for offer in offers})
    count = min(operators, enough_operators(method_of(draft.proof).places + 1, operators))
    by_memory = sorted(offers, key=lambda offer: offer.memory_bytes_max)
    memory_bytes = _offered_by(count, {offer.operator: offer.memory_bytes_max for offer in by_memory})
    large_enough = sorted(
        (offer for offer in offers if offer.memory_bytes_max >= memory_bytes), key=lambda offer: offer.storage_bytes
    )
    storage_bytes = _offered_by(count, {offer.operator: offer.storage_bytes for offer in large_enough})
    return raise_limits(draft, caps, memory_bytes, storage_bytes)


def raise_limits(draft: Draft, caps: JobLimits, memory_bytes: int, storage_bytes: int) -> Draft:
    """Raise the memory and output limits that the user did not set to these amounts, within the network's `caps`."""
    if not kind_of(draft.program).allows_large(draft.program):
        return draft
    offered = {"memory_bytes": min(memory_bytes, caps.memory_bytes)}
    # A job that requests an amount of storage must fit its whole output limit into that amount.
    if supports_large_results(draft.program, draft.elements, draft.tier) and not draft.resources.storage_bytes:
        offered["output_bytes"] = min(storage_bytes, caps.output_bytes)
    raised = {name: max(offered[name], getattr(draft.limits, name)) for name in offered.keys() & draft.left_open}
    return dataclasses.replace(draft, limits=msgspec.structs.replace(draft.limits, **raised))


def _offered_by(count: int, amounts: Mapping[str, int]) -> int:
    """Return the largest amount that `count` of the operators offer."""
    return sorted(amounts.values())[-count]
