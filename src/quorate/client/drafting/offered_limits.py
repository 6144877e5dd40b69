"""Raises the default memory and output limits of a native script or a container to what the machines offer, if its
program allows large limits. It also puts the files on their disks. None of this changes a price or an escrow."""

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
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX
from quorate.model.units import MIB
from quorate.verify.methods import method_of

AMPLE_STORAGE_BYTES = 4096 * MIB
"""Providers with this much storage keep files on disk even if they offer more memory, which their runs share."""


def raise_to_offers(draft: Draft, offers: Sequence[OfferLine], caps: JobLimits) -> Draft:
    """Raise the draft's limits to the memory and storage that enough operators offer. Enough is most of them, and if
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
    draft = raise_limits(draft, caps, memory_bytes, storage_bytes)
    return choose_scratch(draft, offers)


def choose_scratch(draft: Draft, offers: Sequence[OfferLine]) -> Draft:
    """Put the job's files on disk if enough operators offer that, as `raise_to_offers` counts them."""
    operators = len({offer.operator for offer in offers})
    count = min(operators, enough_operators(method_of(draft.proof).places + 1, operators))
    able = [one for one in offers if one.keeps_files_on_disk and one.memory_bytes_max >= draft.limits.memory_bytes]
    amounts = {offer.operator: offer.storage_bytes for offer in sorted(able, key=lambda offer: offer.storage_bytes)}
    return with_scratch(draft, _offered_by(count, amounts) if 0 < count <= len(amounts) else 0)


def with_scratch(draft: Draft, offered_bytes: int) -> Draft:
    """Put the job's files on disk, where providers offer `offered_bytes`, unless they are better off in memory."""
    memory_bytes = draft.limits.memory_bytes
    if asked_bytes := draft.resources.storage_bytes:
        # A limit that fits into memory stays there, where it is exact.
        scratch_bytes = asked_bytes if asked_bytes > memory_bytes else 0
    elif offered_bytes >= min(memory_bytes, AMPLE_STORAGE_BYTES) and not _needs_order_of_memory(draft):
        scratch_bytes = max(offered_bytes, memory_bytes)  # never less than the files could take in memory
    else:
        scratch_bytes = 0
    return dataclasses.replace(draft, scratch_bytes=scratch_bytes if offered_bytes and draft.can_use_disk else 0)


def _needs_order_of_memory(draft: Draft) -> bool:
    """Return whether members vote on everything that a container without pins writes. Each disk lists a directory in an
    order of its own, which would split votes that agree with files in memory."""
    kind = kind_of(draft.program)
    return not kind.has_pins and kind.is_repeatable(draft.program) and not draft.votes_on_files


def raise_limits(draft: Draft, caps: JobLimits, memory_bytes: int, storage_bytes: int) -> Draft:
    """Raise the memory and output limits that the user did not set to these amounts, within the network's `caps`."""
    if not kind_of(draft.program).allows_large(draft.program):
        return draft
    offered = {"memory_bytes": min(memory_bytes, caps.memory_bytes)}
    if supports_large_results(draft.program, draft.elements, draft.tier):
        offered["output_bytes"] = min(limit_output(draft, storage_bytes), caps.output_bytes)
    raised = {name: max(offered[name], getattr(draft.limits, name)) for name in offered.keys() & draft.left_open}
    return dataclasses.replace(draft, limits=msgspec.structs.replace(draft.limits, **raised))


def limit_output(draft: Draft, offered_bytes: int) -> int:
    """Return the largest default output limit. Program, input and output must fit into any requested storage, so the
    output gets half of what the others leave."""
    if not draft.resources.storage_bytes:
        return offered_bytes
    left_bytes = draft.resources.storage_bytes - draft.program.size_bytes - len(draft.input)
    return min(offered_bytes, left_bytes // 2) if left_bytes // 2 > INLINE_TOTAL_BYTES_MAX else 0


def _offered_by(count: int, amounts: Mapping[str, int]) -> int:
    """Return the largest amount that `count` of the operators offer."""
    return sorted(amounts.values())[-count]
