"""The tags with which votes link the segments of a chain (docs/spec/segments.md)."""

from __future__ import annotations

from quorate.crypto.digests import keyed, value_digest
from quorate.model.runs.workspace import RunInput
from quorate.model.units import Digest


def tag_input(given: RunInput) -> Digest:
    """Return the tag of a segment's input. It is keyed with the chain's key, so it cannot confirm a guessed file."""
    segment = given.workspace.segment
    assert segment is not None, "only the input of a segment has a tag"
    return keyed(segment.key, "segment input", value_digest(given))
