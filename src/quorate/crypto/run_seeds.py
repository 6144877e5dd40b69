"""Derives the seeds of runs from the seed of their job (docs/spec/segments.md). Any change here changes job results."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.model.runs.workspace import Workspace


def derive_run_seed(seed: bytes, workspace: Workspace) -> bytes:
    """Return the seed of a run's random numbers, given the `seed` that follows from its program and its files.

    A later segment must not repeat the numbers of an earlier one.
    """
    if workspace.seed:
        seed = digest("job seed", seed, workspace.seed)
    if workspace.segment is None or workspace.segment.number == 1:
        return seed
    return digest("segment seed", seed, workspace.segment.number.to_bytes(8))


def has_own_seed(workspace: Workspace) -> bool:
    """Return whether the job is from protocol 16 or later, and so has a seed. A script has it among its files."""
    return bool(workspace.seed or workspace.tree)


def branch_seed(workspace: Workspace, branch: bytes) -> Workspace:
    """Return the workspace for runs that must draw other numbers than those with the same input."""
    return replace(workspace, seed=digest("job seed", workspace.seed, branch))
