"""Adds to a job's input what its draft keeps outside: the arguments of a sealed job, and the seed of a WASI program."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import msgspec

from quorate.client.draft import Draft
from quorate.client.results.array_elements import packed, with_workspace
from quorate.crypto.digests import KEY_BYTES
from quorate.execute.native.array_elements import named_seed
from quorate.model.runs.output import ArrayInput
from quorate.model.runs.workspace import NO_WORKSPACE, RUN_INPUT, RunInput
from quorate.model.serialization.codec import decode


def with_sealed_arguments(draft: Draft) -> Draft:
    """Return the draft as it is sent: if it is private, only its input has the arguments. Raises TooLarge.

    This is no step of the builder, because stored keys and batches have the fingerprint of the unchanged draft, and
    because stored and copied drafts do not pass the builder again.
    """
    if not (draft.private and draft.arguments):
        return draft
    if draft.model or draft.tier.is_joint:  # they take no arguments, and the error must say so
        return draft
    given = read_run_input(draft)
    content = with_workspace(packed(True, given.inputs), given.workspace, (*draft.arguments, *given.arguments))
    return replace(draft, arguments=(), input=content, input_media=RUN_INPUT)


def with_seed(draft: Draft, draw: Callable[[int], bytes]) -> Draft:
    """Return the draft with its seed in the input. Raises TooLarge.

    This is no step of the builder either, so that a draft which is submitted twice gives two samples.
    """
    if draft.seed is None:
        return draft
    given = read_run_input(draft)
    seed = draw(KEY_BYTES) if draft.seed == "fresh" else named_seed(draft.seed)
    workspace = msgspec.structs.replace(given.workspace, seed=seed)
    content = with_workspace(packed(draft.private, given.inputs), workspace, given.arguments)
    return replace(draft, seed=None, input=content, input_media=RUN_INPUT)


def read_run_input(draft: Draft) -> RunInput:
    """Return the draft's input with its files and sealed arguments. Both are empty if it has only standard input."""
    if draft.input_media == RUN_INPUT:
        return decode(draft.input, RunInput)
    inputs = decode(draft.input, ArrayInput).items if draft.elements > 1 else (draft.input,)
    return RunInput(workspace=NO_WORKSPACE, arguments=(), inputs=inputs)
